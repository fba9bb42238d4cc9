package consumer_test

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// A chat moves from one gateway to another, which resumes after the last piece that the user has seen.
func ExampleNewStreams() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.TypedTopic("answers", 4, testbroker.TypeLite),
		testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "gateways", LiteParent: "answers", Exclusive: true}}})))
	defer cluster.Close(ctx)
	events := make(chan string, 10)
	lost := make(chan string, 1)

	gateway := func(id string) (*rocketmq.Client, *consumer.Streams) {
		client := must(rocketmq.NewClient(cluster.ClientOptions()...))
		s := must(consumer.NewStreams(client, "gateways",
			consumer.Subscribe("answers", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				events <- fmt.Sprint(id, ": ", m.LiteTopic, " ", m.Offset, " ", string(m.Body))
				return nil
			})),
			consumer.OnNameLost(func(_ context.Context, name string) { lost <- id + " has lost " + name })))
		go s.Run(ctx)
		return client, s
	}
	clientA, a := gateway("a")
	defer clientA.Close(ctx)
	clientB, b := gateway("b")
	defer clientB.Close(ctx)

	p := must(producer.New(clientA))
	for _, word := range []string{"Hello,", "world"} {
		must(p.Send(ctx, &rocketmq.Message{Topic: "answers", LiteTopic: "chat-42", Body: []byte(word)}))
	}
	fmt.Println(a.Follow(ctx, "chat-42"))
	fmt.Println(<-events)
	fmt.Println(<-events)
	fmt.Println(b.FollowFrom(ctx, rocketmq.AtOffset(1), "chat-42"))
	fmt.Println(<-lost)
	fmt.Println(<-events)
	// Output:
	// <nil>
	// a: chat-42 0 Hello,
	// a: chat-42 1 world
	// <nil>
	// a has lost chat-42
	// b: chat-42 1 world
}
