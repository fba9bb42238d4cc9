//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

func ourProducer(ctx context.Context, s settings) error {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(s.addr))
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	p, err := producer.New(client)
	if err != nil {
		return err
	}
	return sendInput(s, func(topic, key, body string) error {
		_, err := p.Send(ctx, &rocketmq.Message{Topic: topic, ShardingKey: key, Body: []byte(body)})
		return err
	})
}

func ourMember(ctx context.Context, s settings) error {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(s.addr))
	if err != nil {
		return err
	}
	defer client.Close(ctx)
	handler := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		err := handle(ctx, m.Body, m.Queue.Broker, m.Queue.ID)
		if errors.Is(err, errProviderDown) {
			return consumer.Postpone(time.Second, err)
		}
		return err
	})
	var inOrder []consumer.OrderedOption
	var anyOrder []consumer.PushOption
	for _, topic := range s.topics {
		subscription := consumer.Subscribe(topic, selector.All(), handler)
		inOrder, anyOrder = append(inOrder, subscription), append(anyOrder, subscription)
	}
	var c consumer.Runner
	if s.ordered {
		c, err = consumer.NewOrdered(client, s.group(), inOrder...)
	} else {
		c, err = consumer.NewPush(client, s.group(), anyOrder...)
	}
	if err != nil {
		return err
	}
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() {
		if c.Ready(ctx) == nil {
			fmt.Println("ready")
		}
	})
	return c.Run(ctx)
}
