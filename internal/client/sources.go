package client

import "github.com/gorocketmq/rocketmq/internal/wire"

// A Source is a queue that a consumer pulls, or a topic that it pops. The latter has the id [wire.AnyQueue].
type Source struct {
	Group   string
	Queue   wire.MessageQueue
	Stalled bool // a message is postponed, or keeps failing in its order
}

// Reporter is a consumer that tells a test cluster what brokers cannot see.
type Reporter interface {
	Sources() []Source
}

// AddReporter adds a running consumer to [Runtime.Sources]. RegisterConsumer does not, because consumers over gRPC are not registered.
func (r *Runtime) AddReporter(c Reporter) (remove func()) {
	r.reporters.Store(c, nil)
	return func() { r.reporters.Delete(c) }
}

// Sources returns the sources of all consumers that report them.
func (r *Runtime) Sources() (all []Source) {
	for c := range r.reporters.Range {
		all = append(all, c.(Reporter).Sources()...)
	}
	return all
}
