package main

import (
	"context"
	"errors"

	official "github.com/apache/rocketmq-client-go/v2"
	officialconsumer "github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// sellerProperty has the seller of a webhook.
const sellerProperty = "seller"

// A job is one member of a new group.
type job struct {
	cluster *cluster
	topic   string
	group   string // also the name of its overflow topic
	handle  func(seller string)
}

// A client runs a job until ctx ends.
type client struct {
	name     string
	isolates bool // it has PerKey and Overflow
	pops     bool
	official bool
}

var (
	isolatingPush = client{name: "Push with PerKey and Overflow", isolates: true}
	plainPush     = client{name: "plain Push"}

	clients = []client{
		isolatingPush,
		{name: "Pop with PerKey and Overflow", isolates: true, pops: true},
		plainPush,
		{name: "official Go client", official: true},
	}
)

func sellerOf(m *rocketmq.MessageView) string { return m.Properties.Get(sellerProperty) }

func (k client) run(ctx context.Context, j job) error {
	if k.official {
		return runOfficial(ctx, j)
	}
	cl, err := j.cluster.newClient()
	if err != nil {
		return err
	}
	var options []consumer.SubscribeOption
	if k.isolates {
		options = append(options, consumer.PerKeyFunc(1, sellerOf), consumer.Overflow(j.group))
	}
	subscription := consumer.Subscribe(j.topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		j.handle(sellerOf(m))
		return nil
	}), options...)
	var c consumer.Runner
	if k.pops {
		c, err = consumer.NewPop(cl, j.group, subscription)
	} else {
		c, err = consumer.NewPush(cl, j.group, subscription)
	}
	if err == nil {
		err = c.Run(ctx)
	}
	return errors.Join(err, cl.Close(context.WithoutCancel(ctx)))
}

func runOfficial(ctx context.Context, j job) error {
	rlog.SetLogLevel("fatal")
	c, err := official.NewPushConsumer(
		officialconsumer.WithNameServer([]string{j.cluster.nameServer}),
		officialconsumer.WithGroupName(j.group),
		officialconsumer.WithInstance(j.cluster.release+j.group), // It shares its connections by this name.
		officialconsumer.WithConsumeFromWhere(officialconsumer.ConsumeFromFirstOffset),
	)
	if err != nil {
		return err
	}
	err = c.Subscribe(j.topic, officialconsumer.MessageSelector{}, func(_ context.Context, ms ...*primitive.MessageExt) (officialconsumer.ConsumeResult, error) {
		for _, m := range ms {
			j.handle(m.GetProperty(sellerProperty))
		}
		return officialconsumer.ConsumeSuccess, nil
	})
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		return err
	}
	<-ctx.Done()
	return c.Shutdown()
}
