package consumer_test

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// The slow seller gets only one of the two calls, so the other seller need not wait.
func ExamplePerKey() {
	_, client, stop := exampleCluster()
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	p := must(producer.New(client))
	for _, seller := range []string{"slow", "slow", "slow", "healthy"} {
		must(p.Send(ctx, &rocketmq.Message{Topic: "orders", ShardingKey: seller, Body: []byte("paid")}))
	}

	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if m.ShardingKey == "slow" {
			<-ctx.Done() // its server takes long
			return nil
		}
		fmt.Println("served:", m.ShardingKey)
		cancel()
		return nil
	})
	c := must(consumer.NewPush(client, "senders",
		consumer.Subscribe("orders", selector.All(), handler, consumer.Concurrency(2), consumer.PerKey(1))))
	fmt.Println(c.Run(ctx))
	// Output:
	// served: healthy
	// <nil>
}

// The backlog of the slow seller is longer than a queue's span, so it has to be moved.
func ExampleOverflow() {
	cluster, client, stop := exampleCluster()
	defer stop()
	cluster.CreateTopic("orders-overflow", 16)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var webhooks []*rocketmq.Message
	for i := range 3001 {
		seller := "slow"
		if i == 3000 {
			seller = "healthy"
		}
		webhooks = append(webhooks, &rocketmq.Message{Topic: "orders", Body: []byte("paid"), Properties: map[string]string{"seller": seller}})
	}
	must(must(producer.New(client)).SendBatch(ctx, webhooks))

	sellerOf := func(m *rocketmq.MessageView) string { return m.Properties.Get("seller") }
	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if sellerOf(m) == "slow" {
			<-ctx.Done() // its server takes long
			return nil
		}
		fmt.Println("served:", sellerOf(m))
		cancel()
		return nil
	})
	c := must(consumer.NewPush(client, "senders",
		consumer.Subscribe("orders", selector.All(), handler, consumer.PerKeyFunc(2, sellerOf), consumer.Overflow("orders-overflow"))))
	fmt.Println(c.Run(ctx))
	// Output:
	// served: healthy
	// <nil>
}
