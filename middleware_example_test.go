package rocketmq_test

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type tenantKey struct{}

func ExampleWithMiddleware() {
	if err := carryTenant(context.Background()); err != nil {
		fmt.Println(err)
	}
	// Output: billing handles order 1 for acme
}

func carryTenant(ctx context.Context) error {
	cluster, err := testbroker.Start(ctx, testbroker.Topic("orders", 1))
	if err != nil {
		return err
	}
	defer func() { _ = cluster.Close(ctx) }()
	tenants := rocketmq.WithMiddleware(rocketmq.ContextProperty("tenant", tenantKey{}))
	client, err := rocketmq.NewClient(append(cluster.ClientOptions(), tenants)...)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close(ctx) }()

	p, err := producer.New(client)
	if err != nil {
		return err
	}
	request := context.WithValue(ctx, tenantKey{}, "acme")
	if _, err := p.Send(request, &rocketmq.Message{Topic: "orders", Body: []byte("order 1")}); err != nil {
		return err
	}

	running, stop := context.WithCancel(ctx)
	defer stop()
	bill := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		fmt.Printf("%s handles %s for %s\n", consumer.InfoOf(ctx).Group, m.Body, ctx.Value(tenantKey{}))
		stop()
		return nil
	})
	c, err := consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), bill))
	if err != nil {
		return err
	}
	return c.Run(running)
}
