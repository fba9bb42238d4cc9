package rocketmq_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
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

// sendOrder sends a message to the topic orders.
func sendOrder(ctx context.Context, client *rocketmq.Client) error {
	_, err := must(producer.New(client)).Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	return err
}

// One client sends a message and receives it.
func ExampleNewClient() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 4))) // or an Apache RocketMQ cluster
	defer func() { _ = cluster.Close(ctx) }()

	client := must(rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...)))
	defer func() { _ = client.Close(ctx) }()

	p := must(producer.New(client))
	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")}))

	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		fmt.Printf("received %s\n", m.Body)
		stop() // a service would go on
		return nil
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler)))
	if err := c.Run(ctx); err != nil {
		fmt.Println(err)
	}
	// Output: received order 1001
}

// Only the topic and the body are required.
func ExampleMessage() {
	m := &rocketmq.Message{
		Topic:       "orders",
		Body:        []byte("2 books"),
		Tag:         "paid",                            // consumers can filter by it
		ShardingKey: "customer-7",                      // messages with the same one stay in order
		Keys:        []string{"order-1001"},            // operators can search for them
		Properties:  map[string]string{"region": "eu"}, // your own headers
	}
	fmt.Println(m.Validate())

	m.Body = nil
	fmt.Println(errors.Is(m.Validate(), rocketmq.ErrInvalidMessage))
	// Output:
	// <nil>
	// true
}

// NewClient does no I/O. Ping checks that a name server answers.
func ExampleWithNameServers() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.NameServers(2))) // or an Apache RocketMQ cluster
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...)))
	defer client.Close(ctx)
	fmt.Println(client.Ping(ctx))
	// Output: <nil>
}

// The addresses of the name servers come from a service registry.
func ExampleWithResolver() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx))
	defer cluster.Close(ctx)

	registry := rocketmq.ResolverFunc(func(context.Context) ([]string, error) {
		return cluster.NameServers(), nil
	})
	client := must(rocketmq.NewClient(rocketmq.WithResolver(registry)))
	defer client.Close(ctx)
	fmt.Println(client.Ping(ctx))
	// Output: <nil>
}

func ExampleWithCredentials() {
	ctx := context.Background()
	shop := testbroker.User{Name: "shop", Password: "correct horse", Allow: map[string]string{"Topic:orders": "Pub"}}
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1), testbroker.Users(shop)))
	defer cluster.Close(ctx)

	for _, secret := range []string{"correct horse", "wrong horse"} {
		client := must(rocketmq.NewClient(
			rocketmq.WithNameServers(cluster.NameServers()...),
			rocketmq.WithCredentials(rocketmq.StaticCredentials("shop", secret))))
		defer client.Close(ctx)
		err := sendOrder(ctx, client)
		fmt.Println("sent:", err == nil, "unauthorized:", errors.Is(err, rocketmq.ErrUnauthorized))
	}
	// Output:
	// sent: true unauthorized: false
	// sent: false unauthorized: true
}

// The servers have certificates of a private authority. For a public one, pass nil.
func ExampleWithTLS() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1), testbroker.TLS()))
	defer cluster.Close(ctx)
	roots := cluster.TLSConfig().RootCAs // a service reads them with x509.CertPool.AppendCertsFromPEM

	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers(cluster.NameServers()...),
		rocketmq.WithTLS(&tls.Config{RootCAs: roots})))
	defer client.Close(ctx)
	fmt.Println(sendOrder(ctx, client))
	// Output: <nil>
}

// A dialer can translate addresses, for example those of a private network to a tunnel.
func ExampleWithDialer() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx))
	defer cluster.Close(ctx)

	tunnels := map[string]string{"namesrv.example:9876": cluster.NameServers()[0]}
	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers("namesrv.example:9876"),
		rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			if tunnel, ok := tunnels[addr]; ok {
				addr = tunnel
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		})))
	defer client.Close(ctx)
	fmt.Println(client.Ping(ctx))
	// Output: <nil>
}

// The program says "orders", and the brokers have "staging%orders".
func ExampleWithNamespace() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("staging%orders", 1)))
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers(cluster.NameServers()...),
		rocketmq.WithNamespace("staging")))
	defer client.Close(ctx)
	fmt.Println(sendOrder(ctx, client), len(cluster.Messages("staging%orders")))
	// Output: <nil> 1
}

// The gateway of a cloud service finds the instance by its namespace, and reads only JSON.
// Topics keep their names.
func ExampleWithNamespaceV2() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers(cluster.NameServers()...),
		rocketmq.WithNamespaceV2("rmq-cn-abc123"),
		rocketmq.WithJSONHeaders()))
	defer client.Close(ctx)
	fmt.Println(sendOrder(ctx, client), len(cluster.Messages("orders")))
	// Output: <nil> 1
}

// The name shows in admin tools. It must be unique on its host.
func ExampleWithInstanceName() {
	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers("127.0.0.1:9876"),
		rocketmq.WithInstanceName("billing-0")))
	defer client.Close(context.Background())
	_, instance, _ := strings.Cut(client.ID(), "@")
	fmt.Println(instance)
	// Output: billing-0
}

// This logger prints only the level and the text of errors.
func ExampleWithLogger() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)

	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		Level: slog.LevelError,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.LevelKey || a.Key == slog.MessageKey {
				return a
			}
			return slog.Attr{}
		},
	}))
	client := must(rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...), rocketmq.WithLogger(logger)))
	defer client.Close(ctx)

	running, stop := context.WithCancel(ctx)
	defer stop()
	faulty := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		stop()
		panic("a bug")
	})
	c := must(consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), faulty)))
	if err := errors.Join(sendOrder(ctx, client), c.Run(running)); err != nil {
		fmt.Println(err)
	}
	// Output: level=ERROR msg="handler panicked"
}

// sentBytes is a hook that counts the bytes of successful sends.
type sentBytes struct{ atomic.Int64 }

func (n *sentBytes) OnSend(_ context.Context, s rocketmq.SendInfo) {
	if s.Err == nil {
		n.Add(int64(s.Bytes))
	}
}

func ExampleWithHooks() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)

	var sent sentBytes
	client := must(rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...), rocketmq.WithHooks(&sent)))
	defer client.Close(ctx)
	fmt.Println(sendOrder(ctx, client), sent.Load())
	// Output: <nil> 10
}

// This client is patient with distant servers, and notices changes of the cluster early.
func ExampleWithRequestTimeout() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx))
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers(cluster.NameServers()...),
		rocketmq.WithRequestTimeout(10*time.Second),
		rocketmq.WithRouteRefresh(5*time.Second),
		rocketmq.WithHeartbeat(10*time.Second)))
	defer client.Close(ctx)
	fmt.Println(client.Ping(ctx))
	// Output: <nil>
}

// The consumers of this client accept large responses, and hold about 128 MiB of messages
// together, however many queues they have.
func ExampleWithCacheLimit() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(
		rocketmq.WithNameServers(cluster.NameServers()...),
		rocketmq.WithCacheLimit(128<<20),
		rocketmq.WithMaxFrame(32<<20)))
	defer client.Close(ctx)
	c := must(consumer.NewLitePull(client, "billing",
		consumer.FromTopic("orders", selector.All())))
	fmt.Println(sendOrder(ctx, client))
	fmt.Println(string(must(c.Poll(ctx))[0].Body))
	// Output:
	// <nil>
	// order 1001
}

// A delayed message can be recalled until it is delivered.
func ExampleDelayFor() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("reminders", 1), testbroker.ManualClock(time.Time{})))
	defer cluster.Close(ctx)
	client := must(rocketmq.NewClient(cluster.ClientOptions()...))
	defer client.Close(ctx)
	p := must(producer.New(client))

	later := rocketmq.DelayFor(30 * time.Minute)
	paid := must(p.Send(ctx, &rocketmq.Message{Topic: "reminders", Delay: later, Body: []byte("pay order 1001")}))
	must(p.Send(ctx, &rocketmq.Message{Topic: "reminders", Delay: later, Body: []byte("pay order 1002")}))
	must(p.Recall(ctx, "reminders", paid.RecallHandle))

	cluster.Advance(31 * time.Minute)
	for _, m := range cluster.Messages("reminders") {
		fmt.Println(string(m.Body))
	}
	// Output: pay order 1002
}

// A POP consumer gets the urgent job first, although it was sent last.
func ExamplePriorityLevel() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.TypedTopic("jobs", 4, testbroker.TypePriority)))
	defer cluster.Close(ctx)
	client := must(rocketmq.NewClient(cluster.ClientOptions()...))
	defer client.Close(ctx)

	p := must(producer.New(client))
	must(p.Send(ctx, &rocketmq.Message{Topic: "jobs", Body: []byte("newsletter"), Priority: rocketmq.PriorityLevel(0)}))
	must(p.Send(ctx, &rocketmq.Message{Topic: "jobs", Body: []byte("refund"), Priority: rocketmq.PriorityLevel(3)}))
	fmt.Println(len(cluster.Messages("jobs")), "jobs wait")

	c := must(consumer.NewSimple(client, "workers", consumer.FromTopic("jobs", selector.All())))
	m := must(c.Receive(ctx, 1, time.Minute))[0]
	fmt.Println(string(m.Body), m.Priority(), m.Ack(ctx))
	// Output:
	// 2 jobs wait
	// refund 3 <nil>
}

// Each producer and consumer of the client records what happens to its messages.
func ExampleWithTrace() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1), testbroker.Topic("traces", 1)))
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(append(cluster.ClientOptions(), rocketmq.WithTrace("traces"))...))
	fmt.Println(sendOrder(ctx, client))
	fmt.Println(client.Close(ctx)) // sends the remaining records
	fmt.Println(len(cluster.Messages("traces")), "trace message")
	// Output:
	// <nil>
	// <nil>
	// 1 trace message
}

// A service that was written for the official Go client keeps the name of its producer group.
func ExampleWithRelaxedValidation() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)

	client := must(rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...), rocketmq.WithRelaxedValidation()))
	defer client.Close(ctx)
	p := must(producer.New(client, producer.WithGroup("order.rpc")))
	_, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	fmt.Println(err)
	// Output: <nil>
}

// The deployment decides which cluster the program uses, and how it connects.
func ExampleFromEnvironment() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("staging%orders", 1)))
	defer cluster.Close(ctx)
	for name, value := range map[string]string{"NAMESRV_ADDR": cluster.NameServers()[0], "RMQ_NAMESPACE": "staging"} {
		defer os.Setenv(name, os.Getenv(name))
		os.Setenv(name, value)
	}

	client := must(rocketmq.NewClient(rocketmq.FromEnvironment()))
	defer client.Close(ctx)
	fmt.Println(sendOrder(ctx, client))
	// Output: <nil>
}
