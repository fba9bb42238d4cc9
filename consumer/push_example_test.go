package consumer_test

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The group billing gets the paid orders, and no others.
func ExampleNewPush() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 4))) // or an Apache RocketMQ cluster
	defer func() { _ = cluster.Close(ctx) }()
	client := must(rocketmq.NewClient(cluster.ClientOptions()...))
	defer func() { _ = client.Close(ctx) }()
	p := must(producer.New(client))
	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Tag: "placed", Body: []byte("order 1002")}))
	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Tag: "paid", Body: []byte("order 1001")}))

	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		fmt.Printf("billing %s\n", m.Body)
		stop()     // a service would go on
		return nil // after an error the message is redelivered
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.Tags("paid"), handler)))
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	// Output: billing order 1001
}
