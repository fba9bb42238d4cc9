package selector_test

import (
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/selector"
)

// This selector reserves the first queue for refunds, and leaves other messages to the default.
// Pass it to producer.WithSelector.
func ExampleQueueSelector() {
	hash := selector.Hash()
	var s selector.QueueSelector = selector.QueueFunc(func(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
		if m.Tag == "refund" || len(queues) == 1 {
			return 0, nil
		}
		i, err := hash.Select(m, queues[1:], avoid)
		return i + 1, err
	})

	queues := []rocketmq.Queue{{Topic: "orders", Broker: "broker-a", ID: 0}, {Topic: "orders", Broker: "broker-a", ID: 1}}
	fmt.Println(s.Select(&rocketmq.Message{Topic: "orders", Tag: "refund"}, queues, ""))
	fmt.Println(s.Select(&rocketmq.Message{Topic: "orders", Tag: "paid"}, queues, ""))
	// Output:
	// 0 <nil>
	// 1 <nil>
}
