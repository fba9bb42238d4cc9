package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// must keeps the examples short. A service would return the error.
func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

// exampleCluster starts a cluster that has the given messages in the only queue of the topic
// orders, and a client.
func exampleCluster(orders ...string) (cluster *testbroker.Cluster, client *rocketmq.Client, stop func()) {
	ctx := context.Background()
	cluster = must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	client = must(rocketmq.NewClient(cluster.ClientOptions()...))
	p := must(producer.New(client))
	for _, order := range orders {
		must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte(order)}))
	}
	return cluster, client, func() {
		if err := errors.Join(client.Close(ctx), cluster.Close(ctx)); err != nil {
			log.Panic(err)
		}
	}
}

// One new group gets the stored message, the other only what is sent after its start.
func ExampleStartFrom() {
	_, client, stop := exampleCluster("tea")
	defer stop()
	ctx := context.Background()
	orders := consumer.FromTopic("orders", selector.All())

	archive := must(consumer.NewLitePull(client, "archive", orders))
	fmt.Println("archive:", string(must(archive.Poll(ctx))[0].Body))

	ticker := must(consumer.NewLitePull(client, "ticker", orders, consumer.StartFrom(rocketmq.StrictLatest())))
	if err := ticker.Ready(ctx); err != nil {
		log.Panic(err)
	}
	must(must(producer.New(client)).Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("coffee")}))
	fmt.Println("ticker:", string(must(ticker.Poll(ctx))[0].Body))
	// Output:
	// archive: tea
	// ticker: coffee
}

// The handler writes to a database that prefers few large requests.
func ExampleBatch() {
	_, client, stop := exampleCluster("tea", "coffee", "cocoa")
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	insert := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
		for _, m := range msgs {
			fmt.Println(string(m.Body))
		}
		if msgs[len(msgs)-1].Offset == 2 {
			cancel() // a service would go on
		}
		return nil
	})
	c := must(consumer.NewPush(client, "archive",
		consumer.Subscribe("orders", selector.All(), insert,
			consumer.Batch(32), consumer.Concurrency(1), consumer.Rate(5000))))
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	// Output:
	// tea
	// coffee
	// cocoa
}

// For large messages, this consumer reads little ahead in each queue.
func ExampleCacheBytes() {
	_, client, stop := exampleCluster("tea")
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		fmt.Println(string(m.Body))
		cancel()
		return nil
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler,
			consumer.CacheBytes(8<<20), consumer.CacheMessages(64), consumer.Span(128))))
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	// Output: tea
}

// After its last attempt, a message goes to the dead-letter topic.
func ExampleWithMaxAttempts() {
	cluster, client, stop := exampleCluster("tea")
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		fmt.Println("attempt", m.Attempt)
		return consumer.RetryAfter(10*time.Millisecond, errors.New("out of stock"))
	})
	c := must(consumer.NewOrdered(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler),
		consumer.WithMaxAttempts(2)))
	go func() {
		defer cancel()
		_ = cluster.WaitConsumed(ctx, "billing", "orders", 1)
	}()
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	fmt.Println("dead letter:", string(cluster.DeadLetters("billing")[0].Body))
	// Output:
	// attempt 1
	// attempt 2
	// dead letter: tea
}

// The timeout ends the context of a handler that waits too long. A queue that makes no
// progress for another reason is logged after a minute.
func ExampleWithHandlerTimeout() {
	_, client, stop := exampleCluster("tea")
	defer stop()
	running, cancel := context.WithCancel(context.Background())
	defer cancel()

	handler := consumer.Each(func(ctx context.Context, _ *rocketmq.MessageView) error {
		<-ctx.Done() // a call that gets no answer
		fmt.Println("timed out:", errors.Is(context.Cause(ctx), consumer.ErrHandlerTimeout))
		cancel()
		return ctx.Err()
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler),
		consumer.WithHandlerTimeout(10*time.Millisecond),
		consumer.WithStuckAfter(time.Minute)))
	if err := c.Run(running); err != nil {
		fmt.Println(err)
	}
	// Output: timed out: true
}

// Run reports the messages whose handlers did not finish in time. The next owner of the
// queue gets them again.
func ExampleWithDrainTimeout() {
	_, client, stop := exampleCluster("tea")
	defer stop()
	running, shutdown := context.WithCancel(context.Background())
	defer shutdown()
	release := make(chan struct{})
	defer close(release)

	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		shutdown() // as by SIGTERM
		<-release
		return nil
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler),
		consumer.WithDrainTimeout(10*time.Millisecond)))
	if drain, ok := errors.AsType[*consumer.DrainError](c.Run(running)); ok {
		fmt.Println("unfinished:", drain.Queues[0].Queue, drain.Queues[0].Offsets)
	}
	// Output: unfinished: orders/broker-a/0 [0]
}

// With a hash ring, few queues move when a member joins. OnRebalance reports them.
func ExampleWithStrategy() {
	_, client, stop := exampleCluster()
	defer stop()
	ctx := context.Background()

	c := must(consumer.NewLitePull(client, "billing", consumer.FromTopic("orders", selector.All()),
		consumer.WithStrategy(rebalance.ConsistentHash(0)),
		consumer.OnRebalance(func(_ context.Context, r consumer.Rebalance) {
			fmt.Println(r.Kind, r.Queues)
		})))
	if err := errors.Join(c.Ready(ctx), c.Close(ctx)); err != nil {
		fmt.Println(err)
	}
	// Output:
	// assigned [orders/broker-a/0]
	// revoked [orders/broker-a/0]
}

// This consumer reads one queue without joining its group, and commits only when it is told to.
func ExampleFromQueues() {
	_, client, stop := exampleCluster("tea", "coffee")
	defer stop()
	ctx := context.Background()

	q := rocketmq.Queue{Topic: "orders", Broker: "broker-a", ID: 0}
	c := must(consumer.NewLitePull(client, "export",
		consumer.FromQueues(q), consumer.WithPollSize(1), consumer.WithManualCommit()))
	fmt.Println(string(must(c.Poll(ctx))[0].Body))
	fmt.Println(c.Commit(ctx))
	fmt.Println(c.Committed(ctx, q))
	// Output:
	// tea
	// <nil>
	// 1 true <nil>
}

func ExampleTyped() {
	_, client, stop := exampleCluster(`{"ID": 1001, "Cents": 4200}`)
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	type Order struct{ ID, Cents int }
	handler := consumer.Typed(func(_ context.Context, o *Order, _ *rocketmq.MessageView) error {
		fmt.Println("order", o.ID, "costs", o.Cents)
		cancel()
		return nil
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler)))
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	// Output: order 1001 costs 4200
}

// The errors of this handler name customers, so they are kept out of the dead letters.
func ExampleWithDeadLetterReason() {
	cluster, client, stop := exampleCluster("tea")
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		cancel() // a service would go on
		return consumer.DeadLetter(errors.New("the card of customer 7 has expired"))
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler), consumer.WithDeadLetterReason(false)))
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	fmt.Printf("%q\n", cluster.DeadLetters("billing")[0].DeadLetterReason())
	// Output:
	// ""
}
