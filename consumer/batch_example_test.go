package consumer_test

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func ExampleBatchWait() {
	err := withBodies(4, []string{"1", "2", "3", "4", "5", "6"}, func(ctx context.Context, client *rocketmq.Client, stop func()) error {
		index := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
			fmt.Println("one call with", len(msgs), "messages")
			stop()
			return nil
		})
		c, err := consumer.NewPush(client, "search",
			consumer.Subscribe("orders", selector.All(), index, consumer.Batch(6), consumer.BatchWait(time.Minute)))
		if err != nil {
			return err
		}
		return c.Run(ctx)
	})
	if err != nil {
		fmt.Println(err)
	}
	// Output: one call with 6 messages
}

func ExampleRetryUndecodable() {
	err := withBodies(1, []string{"<payment/>"}, func(ctx context.Context, client *rocketmq.Client, stop func()) error {
		logAttempts := consumer.PerMessage(func(ctx context.Context, m *rocketmq.MessageView, next func(context.Context) error) error {
			err := next(ctx)
			fmt.Printf("%s, attempt %d, failed: %t\n", m.Body, m.Attempt, err != nil)
			if m.Attempt == 2 {
				stop()
			}
			return err
		})
		book := consumer.Typed(func(context.Context, *int, *rocketmq.MessageView) error { return nil })
		c, err := consumer.NewPush(client, "billing", consumer.RetryUndecodable(), consumer.WithBackoff(time.Second, time.Minute),
			consumer.WithMiddleware(logAttempts), consumer.Subscribe("orders", selector.All(), book))
		if err != nil {
			return err
		}
		return c.Run(ctx)
	})
	if err != nil {
		fmt.Println(err)
	}
	// Output:
	// <payment/>, attempt 1, failed: true
	// <payment/>, attempt 2, failed: true
}

// withBodies calls f with a client of a cluster whose topic "orders" has some messages. stop ends the context of f.
func withBodies(queues int, bodies []string, f func(ctx context.Context, client *rocketmq.Client, stop func()) error) error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster, err := testbroker.Start(context.Background(), testbroker.Topic("orders", queues))
	if err != nil {
		return err
	}
	defer func() { _ = cluster.Close(context.Background()) }()
	client, err := rocketmq.NewClient(cluster.ClientOptions()...)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close(ctx) }()
	p, err := producer.New(client)
	if err != nil {
		return err
	}
	for _, body := range bodies {
		if _, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte(body)}); err != nil {
			return err
		}
	}
	return f(ctx, client, stop)
}
