// Package knob has the options of a test cluster that only the tests of this module need.
//
// Users get the faults of Apache's brokers from [testbroker.Apache], together with the limits and the
// defaults of one release. Our tests also need single faults at a broker that has all features.
package knob

import "github.com/gorocketmq/rocketmq/testbroker"

// config has the methods of the unexported type that a [testbroker.Option] changes.
type config interface {
	SetReorder()
	SetApachePOP()
	SetApacheACL()
	SetApacheBatches()
	SetSegmentSize(bytes int)
}

// option converts set to an option. The compiler infers C, which this package cannot name.
func option[O ~func(C), C config](set func(config)) O {
	return func(c C) { set(c) }
}

// Reorder makes brokers handle the requests of a connection out of order if the client sends them without
// waiting for the answers, as the thread pools of Apache RocketMQ sometimes do. Here it happens nearly
// always: requests that arrive within a millisecond are handled in reverse. The messages of a batch
// stay in order. A request may be delayed by that millisecond.
func Reorder() testbroker.Option { return option[testbroker.Option](config.SetReorder) }

// ApachePOP gives POP the pitfalls that [testbroker.Apache] lists, those of both stores of 5.5.0 at once.
func ApachePOP() testbroker.Option { return option[testbroker.Option](config.SetApachePOP) }

// ApacheACL makes requests need all permissions that ACL 2.0 of Apache RocketMQ 5.3.3 demands, and
// refuses them in its words. It needs [testbroker.Users].
func ApacheACL() testbroker.Option { return option[testbroker.Option](config.SetApacheACL) }

// ApacheBatches makes the brokers store the messages of a batch with only the properties that
// the producer gave them, as Apache 5.5 and DLedger groups do. By default brokers add MSG_REGION,
// CLUSTER and TRACE_ON to every message.
func ApacheBatches() testbroker.Option { return option[testbroker.Option](config.SetApacheBatches) }

// SegmentSize sets the size of commit log files in bytes, 8 MiB by default.
// Messages must be smaller. A directory that has such files keeps their size.
func SegmentSize(bytes int) testbroker.Option {
	return option[testbroker.Option](func(c config) { c.SetSegmentSize(bytes) })
}
