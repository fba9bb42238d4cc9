package producer_test

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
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

// exampleCluster starts a cluster with the topic orders, and a client.
func exampleCluster(opts ...testbroker.Option) (ctx context.Context, cluster *testbroker.Cluster, client *rocketmq.Client, stop func()) {
	ctx = context.Background()
	cluster = must(testbroker.Start(ctx, append(opts, testbroker.Topic("orders", 4))...))
	client = must(rocketmq.NewClient(cluster.ClientOptions()...))
	return ctx, cluster, client, func() {
		if err := errors.Join(client.Close(ctx), cluster.Close(ctx)); err != nil {
			log.Panic(err)
		}
	}
}

// The first attempt finds a busy broker, and the second goes to another one.
func ExampleWithRetries() {
	ctx, cluster, client, stop := exampleCluster(testbroker.Brokers(2))
	defer stop()
	busy := cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeSystemBusy, "busy")

	p := must(producer.New(client, producer.WithRetries(4)))
	_, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	fmt.Println(err, "after", busy.Hits(), "refusal")
	// Output: <nil> after 1 refusal
}

// This producer waits for brokers that take seconds to answer, and prefers faster ones.
func ExampleWithTimeout() {
	ctx, _, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client,
		producer.WithTimeout(15*time.Second),
		producer.WithAttemptTimeout(5*time.Second),
		producer.WithFaultAvoidance(producer.Avoidance{{Latency: 2 * time.Second, For: 30 * time.Second}})))
	res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	fmt.Println(res.Status, err)
	// Output: SEND_OK <nil>
}

func ExampleWithAutoCreate() {
	ctx, cluster, client, stop := exampleCluster(testbroker.AutoCreate(true))
	defer stop()

	p := must(producer.New(client, producer.WithAutoCreate(2), producer.WithGroup("shop"), producer.WithKeepQueues(time.Minute)))
	must(p.Send(ctx, &rocketmq.Message{Topic: "refunds", Body: []byte("order 1001")}))
	fmt.Println(len(cluster.Messages("refunds")))
	// Output: 1
}

// Compression is invisible to consumers.
func ExampleWithCompression() {
	ctx, cluster, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client,
		producer.WithCompression(producer.ZSTD),
		producer.WithCompressionLevel(1),
		producer.WithCompressionThreshold(1024)))
	body := bytes.Repeat([]byte("order 1001\n"), 200)
	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: body}))
	fmt.Println(bytes.Equal(cluster.Messages("orders")[0].Body, body))
	// Output: true
}

// The brokers of this producer have maxMessageSize=1048576.
func ExampleWithMaxBody() {
	ctx, _, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client, producer.WithMaxBody(1<<20)))
	_, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: make([]byte, 2<<20)})
	fmt.Println(errors.Is(err, rocketmq.ErrTooLarge))
	// Output: true
}

// Asynchronous sends wait up to 5 ms for others, and travel in batches of up to 64 KiB.
// SendAsync blocks while 4096 messages or 8 MiB are in progress.
func ExampleWithLinger() {
	ctx, _, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client,
		producer.WithLinger(5*time.Millisecond, 64<<10),
		producer.WithMaxInFlight(4096),
		producer.WithMaxInFlightBytes(8<<20)))
	stored := 0 // callbacks run one after another
	for i := range 100 {
		m := &rocketmq.Message{Topic: "orders", Body: fmt.Appendf(nil, "order %d", i)}
		p.SendAsync(ctx, m, func(_ rocketmq.SendResult, err error) {
			if err == nil {
				stored++
			}
		})
	}
	err := p.Flush(ctx)
	fmt.Println(stored, err)
	// Output: 100 <nil>
}

// Each message gets a request of its own, for example for a gateway that limits the size of requests.
func ExampleWithAutoBatch() {
	ctx, cluster, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client, producer.WithAutoBatch(false)))
	for i := range 100 {
		p.SendAsync(ctx, &rocketmq.Message{Topic: "orders", Body: fmt.Appendf(nil, "order %d", i)}, func(rocketmq.SendResult, error) {})
	}
	err := p.Flush(ctx)
	fmt.Println(len(cluster.Messages("orders")), err)
	// Output: 100 <nil>
}

func ExampleWithMarshal() {
	ctx, cluster, client, stop := exampleCluster()
	defer stop()

	type Order struct{ ID int }
	p := must(producer.New(client, producer.WithMarshal(xml.Marshal)))
	must(p.SendValue(ctx, &rocketmq.Message{Topic: "orders"}, Order{ID: 1001}))
	fmt.Println(string(cluster.Messages("orders")[0].Body))
	// Output: <Order><ID>1001</ID></Order>
}

// This middleware adds a property to every message.
func ExampleWithMiddleware() {
	ctx, cluster, client, stop := exampleCluster()
	defer stop()

	region := func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			m = m.Clone() // the original belongs to the caller
			if m.Properties == nil {
				m.Properties = map[string]string{}
			}
			m.Properties["region"] = "eu"
			return next(ctx, m)
		}
	}
	p := must(producer.New(client, producer.WithMiddleware(region)))
	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")}))
	fmt.Println(cluster.Messages("orders")[0].Properties.Get("region"))
	// Output: eu
}

// The producer has a selector. Via and To override it for one message.
func ExampleWithSelector() {
	ctx, _, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client, producer.WithSelector(selector.HashFNV())))
	m := &rocketmq.Message{Topic: "orders", ShardingKey: "order-1002", Body: []byte("paid")}
	fmt.Println(must(p.Send(ctx, m)).Queue)

	last := selector.QueueFunc(func(_ *rocketmq.Message, queues []rocketmq.Queue, _ string) (int, error) {
		return len(queues) - 1, nil
	})
	fmt.Println(must(p.Send(ctx, m, producer.Via(last))).Queue)

	queues := must(p.Queues(ctx, "orders"))
	fmt.Println(must(p.Send(ctx, m, producer.To(queues[0]))).Queue)
	// Output:
	// orders/broker-a/1
	// orders/broker-a/3
	// orders/broker-a/0
}

// A message that the master has stored is no error, even if it was not flushed or replicated
// in time. The status tells.
func ExampleWithWeakAck() {
	ctx, _, client, stop := exampleCluster()
	defer stop()

	p := must(producer.New(client, producer.WithWeakAck()))
	res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	fmt.Println(err, "durable:", res.Status == rocketmq.SendOK)
	// Output: <nil> durable: true
}
