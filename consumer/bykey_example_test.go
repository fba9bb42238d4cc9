package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// Both orders are in one queue. The second does not wait for the first.
func ExampleByKey() {
	_, client, stop := exampleCluster()
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	p := must(producer.New(client))
	for _, order := range []string{"order 7", "order 8"} {
		must(p.Send(ctx, &rocketmq.Message{Topic: "orders", ShardingKey: order, Body: []byte("paid")}))
	}

	overtaken := make(chan struct{})
	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if m.ShardingKey == "order 7" {
			<-overtaken // it takes long
			defer cancel()
		} else {
			defer close(overtaken)
		}
		fmt.Println(m.ShardingKey, string(m.Body))
		return nil
	})
	c := must(consumer.NewOrdered(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler, consumer.ByKey(), consumer.Concurrency(64))))
	fmt.Println(c.Run(ctx))
	// Output:
	// order 8 paid
	// order 7 paid
	// <nil>
}

// The key is a part of the body. A failure holds back the later steps of its order, with growing pauses.
func ExampleByKeyFunc() {
	_, client, stop := exampleCluster("7: placed", "7: paid")
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	order := func(m *rocketmq.MessageView) string {
		id, _, _ := strings.Cut(string(m.Body), ":")
		return id
	}
	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if m.Offset == 0 && m.Attempt < 3 {
			return errors.New("the database is down")
		}
		if fmt.Println(string(m.Body), "at attempt", m.Attempt); m.Offset == 1 {
			cancel()
		}
		return nil
	})
	c := must(consumer.NewOrdered(client, "billing",
		consumer.WithBackoff(time.Millisecond, time.Minute),
		consumer.Subscribe("orders", selector.All(), handler, consumer.ByKeyFunc(order))))
	fmt.Println(c.Run(ctx))
	// Output:
	// 7: placed at attempt 3
	// 7: paid at attempt 1
	// <nil>
}
