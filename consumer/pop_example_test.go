package consumer_test

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// Any number of processes can run this, although the topic has one queue. If one dies, another
// continues after 10 s.
func ExampleNewPop() {
	_, client, stop := exampleCluster("tea", "coffee")
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if fmt.Println(string(m.Body)); m.Offset == 1 {
			cancel() // a service would go on
		}
		return nil
	})
	c := must(consumer.NewPop(client, "kitchen",
		consumer.InOrder(), consumer.WithInvisible(10*time.Second),
		consumer.Subscribe("orders", selector.All(), handler)))
	fmt.Println(c.Run(ctx))
	// Output:
	// tea
	// coffee
	// <nil>
}
