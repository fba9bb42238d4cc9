//go:build unix

package main

import (
	"context"
	"fmt"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func officialProducer(ctx context.Context, s settings) error {
	rlog.SetLogLevel("fatal")
	options := []producer.Option{producer.WithNameServer([]string{s.addr})}
	if s.ordered {
		options = append(options, producer.WithQueueSelector(producer.NewHashQueueSelector()))
	}
	p, err := rocketmq.NewProducer(options...)
	if err != nil {
		return err
	}
	if err := p.Start(); err != nil {
		return err
	}
	return sendInput(s, func(topic, key, body string) error {
		m := primitive.NewMessage(topic, []byte(body))
		if s.ordered {
			m.WithShardingKey(key)
		}
		_, err := p.SendSync(ctx, m)
		return err
	})
}

func officialMember(ctx context.Context, s settings) error {
	rlog.SetLogLevel("fatal")
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{s.addr}), consumer.WithGroupName(s.group()), consumer.WithConsumerOrder(s.ordered))
	if err != nil {
		return err
	}
	handler := func(ctx context.Context, ms ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range ms {
			if err := handle(ctx, m.Body, m.Queue.BrokerName, m.Queue.QueueId); err != nil {
				return consumer.ConsumeRetryLater, err
			}
		}
		return consumer.ConsumeSuccess, nil
	}
	for _, topic := range s.topics {
		if err := c.Subscribe(topic, consumer.MessageSelector{}, handler); err != nil {
			return err
		}
	}
	if err := c.Start(); err != nil {
		return err
	}
	fmt.Println("ready")
	<-ctx.Done()
	return c.Shutdown()
}
