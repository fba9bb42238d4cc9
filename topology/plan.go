// Package topology declares the topics and groups of a service, once. The same [Plan] sets up a test cluster
// (testbroker.Declare), creates what is missing in a real one, and checks that at the start of the service.
package topology

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// TopicType is the kind of messages that a topic is for. Apache's proxy refuses all others. Brokers of 4.x have no types.
type TopicType string

// The types. A message has the first one that describes it.
const (
	Transaction TopicType = "TRANSACTION" // half messages; the outbox sends ordinary ones
	Delay       TopicType = "DELAY"       // messages with a delay
	FIFO        TopicType = "FIFO"        // messages with a sharding key
	Priority    TopicType = "PRIORITY"    // messages with a priority
	Lite        TopicType = "LITE"        // messages of lite topics
	Normal      TopicType = "NORMAL"      // all other messages
	Mixed       TopicType = "MIXED"       // a topic for all types
)

// A Plan lists what a service needs. A cluster may have more.
type Plan struct {
	Topics []Topic
	Groups []Group
	// Cluster restricts [Plan.Check] and [Plan.Create] to the brokers with this brokerClusterName. A topic or group that
	// only other clusters have is missing. Empty means all brokers that are registered with the name servers.
	Cluster string
}

// Topic describes a topic.
type Topic struct {
	Name string
	Type TopicType // default: Normal
	// Queues is the least number of queues on each broker. With 0 any number will do, and a new topic gets 8.
	Queues int
}

// Group describes a consumer group.
type Group struct {
	Name string
	// Ordered makes it a FIFO group, which ordered consumers need over gRPC.
	Ordered bool
	// MaxRetries is how often a failed message is retried before it becomes a dead letter, unless the consumer has
	// consumer.WithMaxAttempts. With nil any number will do, and a new group gets 16, or a billion if it is Ordered or has a LiteParent.
	//
	// Consumers that keep an order ignore it: without WithMaxAttempts they retry for ever. But over gRPC the proxy applies it
	// to the deliveries of any consumer, and a restart costs one. So there they refuse to start with less than 1,000, unless they have WithMaxAttempts.
	MaxRetries *int
	// LiteParent is the topic whose lite topics the group follows, or "".
	LiteParent string
	// Exclusive gives each lite topic one member at a time: a member that follows a name takes it from the others.
	// It needs a LiteParent. With false, a group that exists may have either setting.
	Exclusive bool
	// Topics are the topics that the group reads. [Plan.Create] starts it at their earliest messages, unless it has offsets there.
	// Consumers at a port that only has gRPC need that, because the proxy starts a new group near the end. Leave out
	// the topics of a consumer that has another consumer.StartFrom.
	Topics []string
}

// Validate reports all mistakes in the plan as [rocketmq.ErrInvalidOption]. It does no I/O.
func (p Plan) Validate() error {
	var mistakes []error
	seen := map[string]bool{}
	note := func(kind, name string, err error) {
		subject := fmt.Sprintf("%s %.300q", kind, name)
		if seen[subject] {
			err = errors.New("it is declared twice")
		}
		seen[subject] = true
		if err != nil {
			mistakes = append(mistakes, fmt.Errorf("%w: topology: %s: %w", rocketmq.ErrInvalidOption, subject, err))
		}
	}
	for _, t := range p.Topics {
		note("topic", t.Name, t.validate())
	}
	for _, g := range p.Groups {
		note("group", g.Name, g.validate())
	}
	return errors.Join(mistakes...)
}

func (t Topic) validate() error {
	if !slices.Contains([]TopicType{"", Transaction, Delay, FIFO, Priority, Lite, Normal, Mixed}, t.Type) {
		return fmt.Errorf("there is no type %q", t.Type)
	}
	if t.Queues < 0 || t.Queues > wire.MaxQueues {
		return fmt.Errorf("it cannot have %d queues", t.Queues)
	}
	return wire.ValidateTopic(t.Name)
}

func (g Group) validate() error {
	if g.MaxRetries != nil && *g.MaxRetries < 0 {
		return fmt.Errorf("it cannot have %d retries", *g.MaxRetries)
	}
	if g.Exclusive && g.LiteParent == "" {
		return errors.New("it is Exclusive, but has no LiteParent")
	}
	if g.LiteParent != "" {
		if err := wire.ValidateTopic(g.LiteParent); err != nil {
			return err
		}
	}
	for _, topic := range g.Topics {
		if err := wire.ValidateTopic(topic); err != nil {
			return err
		}
	}
	return wire.ValidateGroup(g.Name)
}
