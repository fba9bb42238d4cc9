package selector

import (
	"errors"

	"github.com/gorocketmq/rocketmq"
)

// InRouteOrder gives s the queues with the brokers in the order in which the name server
// lists them ([rocketmq.Route.BrokerOrder]), and not sorted by name. The ids of a broker's
// queues still ascend. Static topics and those with an order configuration keep their order.
//
// InRouteOrder(HashFNV()) chooses the same queue as NewHashQueueSelector of release 2.1.2 of
// the official Go client, in a process with one producer and no consumer of the topic.
//
// Only a producer knows that order, so pass the result directly to producer.WithSelector or
// producer.Via. Its Select method returns an error, for example if another selector calls
// it. If s is nil, sends fail.
func InRouteOrder(s QueueSelector) QueueSelector { return inOrder(s, false) }

// InReverseRouteOrder is like [InRouteOrder], but begins with the broker that the name
// server lists last. The ids of a broker's queues still ascend.
//
// Releases up to 2.1.2 of the official Go client reverse their list of brokers each time
// they use it. A process with one producer ends up with this order in 2.0.0 to 2.1.1. So may
// one with 2.1.2 that has several producers or also consumes the topic. The command
// "rmq topic selector" tells the order from the stored messages.
func InReverseRouteOrder(s QueueSelector) QueueSelector { return inOrder(s, true) }

var (
	errOrderUnknown = errors.New("the order of the route is known only to a producer: " +
		"pass InRouteOrder or InReverseRouteOrder directly to producer.WithSelector or producer.Via, with other selectors inside of it")
	errNoInner = errors.New("the selector inside of InRouteOrder or InReverseRouteOrder is nil")
)

type routeOrder struct {
	inner   QueueSelector
	reverse bool
}

func inOrder(s QueueSelector, reverse bool) QueueSelector {
	if s == nil {
		s = QueueFunc(func(*rocketmq.Message, []rocketmq.Queue, string) (int, error) { return 0, errNoInner })
	}
	return &routeOrder{s, reverse}
}

func (*routeOrder) Select(*rocketmq.Message, []rocketmq.Queue, string) (int, error) {
	return 0, errOrderUnknown
}

// RouteOrder is how a producer recognizes this selector. It then calls inner itself.
func (s *routeOrder) RouteOrder() (inner QueueSelector, reverse bool) { return s.inner, s.reverse }
