package consumer

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
)

// RebalanceKind says what happened to queues.
type RebalanceKind uint8

// The kinds of events. Each assigned queue is later either revoked or lost, once.
const (
	// Assigned queues belong to this member now. Their first messages are pulled when
	// the listener has returned, which can call [LitePull.Seek]. The event comes when the previous
	// owner has released the queues, or has had its time to do so.
	Assigned RebalanceKind = iota
	// Revoked queues go to another member, or the consumer closes, and no handler is
	// working on them. An [Ordered] consumer commits the offsets and releases the locks
	// when the listener has returned; for other consumers the next owner may already
	// have been told, and waits only for a limited time. A [LitePull] can still commit
	// messages that it has returned.
	Revoked
	// Lost queues no longer belong to this member, or the consumer closes, but a
	// handler may still be working on them: the lock of an [Ordered] consumer was lost,
	// or the handler did not return in time.
	Lost
)

// String is the kind's name, in lower case.
func (k RebalanceKind) String() string {
	switch k {
	case Assigned:
		return "assigned"
	case Revoked:
		return "revoked"
	case Lost:
		return "lost"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Rebalance is an event that [OnRebalance] reports.
type Rebalance struct {
	Kind   RebalanceKind
	Topic  string           // can also be the group's retry topic
	Queues []rocketmq.Queue // of that topic, sorted
}

// OnRebalance calls f when queues are assigned to this member or taken away. Use it for
// state that belongs to a queue: load it when the queue is assigned and save it when
// the queue is revoked. For logs and metrics, [rocketmq.HookRebalance] is simpler.
//
// Calls are made one at a time, in the order of events, and the rebalance waits for f.
// So f should return within a second or two: an [Ordered] consumer that cannot renew a
// lock for 40 s loses it. ctx ends when the consumer closes and the drain timeout has
// passed. Offset resets are not reported. A panic is logged.
//
// Each queue moves as soon as its own calls have returned, so the queues of one topic may
// come in several events.
func OnRebalance(f func(ctx context.Context, r Rebalance)) RebalanceOption {
	return option(func(c *config) {
		if f == nil {
			c.fault("OnRebalance", "the function is nil")
		}
		c.onRebalance = f
	})
}

// listener converts the listener for package consume.
func (c *config) listener() func(ctx context.Context, e consume.Event) {
	if c.onRebalance == nil {
		return nil
	}
	return func(ctx context.Context, e consume.Event) {
		c.onRebalance(ctx, Rebalance{Kind: RebalanceKind(e.Kind), Topic: e.Topic, Queues: e.Queues})
	}
}

// hooksOf returns those of a client's hooks that consumers call.
func hooksOf(all []any) consume.Hooks {
	return consume.Hooks{
		Consume:   bridge.HooksOf[rocketmq.HookConsume](all),
		Rebalance: bridge.HooksOf[rocketmq.HookRebalance](all),
		Skip:      bridge.HooksOf[rocketmq.HookSkip](all),
		Stuck:     bridge.HooksOf[rocketmq.HookStuck](all),
	}
}
