package engine

import (
	"fmt"
	"os"

	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
)

// Order is that of the brokers in the list from which selectors choose.
type Order string

// The values of ROCKETMQ_GO_QUEUE_ORDER.
const (
	Sorted  Order = "sorted"  // by name
	Route   Order = "route"   // as the name server lists them
	Reverse Order = "reverse" // the reverse of Route
)

// orderOf returns the order of a process with one producer. The versions that do not sort reverse the name
// server's list each time they use it, and use it once less if a consumer has asked for the topic first.
func orderOf(v replaced.Version, consumed bool) Order {
	switch {
	case v >= "20230925090819":
		return Sorted
	case !consumed && (v >= "20230803074138" || v >= "20210818025840" && v < "20220315072839"):
		return Route
	}
	return Reverse
}

// ChosenOrder returns the order that the environment sets, or "".
func ChosenOrder() (Order, error) {
	switch o := Order(os.Getenv("ROCKETMQ_GO_QUEUE_ORDER")); o {
	case "", Sorted, Route, Reverse:
		return o, nil
	default:
		return "", fmt.Errorf("ROCKETMQ_GO_QUEUE_ORDER is %q; it must be sorted, route or reverse", o)
	}
}

// NoteConsumed records that a consumer has started with a topic.
func (u *User) NoteConsumed(topic string) {
	if u.shared != nil {
		u.shared.topics.Store(topic, true)
	}
}

// QueueOrder returns the order that the replaced version would have for a topic that it first sends to now.
func (u *User) QueueOrder(topic string) Order {
	consumed := false
	if u.shared != nil {
		_, consumed = u.shared.topics.Load(topic)
	}
	return orderOf(replaced.Required(), consumed)
}
