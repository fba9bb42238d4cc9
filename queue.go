package rocketmq

import (
	"log/slog"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Queue identifies a queue of a topic. Queues are comparable and can be used as map
// keys.
type Queue struct {
	Topic, Broker string // Broker is the broker's name, not its address
	ID            int
}

// String returns "topic/broker/id".
func (q Queue) String() string {
	return q.Topic + "/" + q.Broker + "/" + strconv.Itoa(q.ID)
}

// LogValue implements [slog.LogValuer].
func (q Queue) LogValue() slog.Value { return slog.StringValue(q.String()) }

// Compare returns a negative number if q sorts before o, 0 if they are equal, and a
// positive number otherwise. Queues are sorted by topic, broker and id. All members of
// a consumer group must use this order to divide queues without overlap.
func (q Queue) Compare(o Queue) int {
	if c := wire.CompareJava(q.Topic, o.Topic); c != 0 {
		return c
	}
	if c := wire.CompareJava(q.Broker, o.Broker); c != 0 {
		return c
	}
	return q.ID - o.ID
}

// Route is where a topic lives, as the name servers say. It is a snapshot and
// must not be changed.
type Route struct {
	Topic    string
	Publish  []Queue // writable queues of brokers that have a master, sorted by broker and id
	Readable []Queue // readable queues, sorted likewise
	Brokers  []RouteBroker
	// BrokerOrder has the names of the brokers in the order in which the name server listed
	// them when the route last changed; selector.InRouteOrder goes by it. It is nil if the
	// topic fixes the order of its queues: if it is static or has an order configuration.
	BrokerOrder []string
	// Missing names the brokers that should be there, but are not registered with the name servers.
	// They may have further queues of the topic. Only package admin sets it.
	Missing []string
}

// RouteBroker is one broker group of a [Route]: a master and its replicas.
type RouteBroker struct {
	Name, Cluster string
	Addrs         map[int64]string // by broker id; the master has id 0
}
