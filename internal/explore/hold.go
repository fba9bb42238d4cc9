package explore

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// A hold keeps the messages of one call from their handler until a time, so that later messages or a timer pass them. Without
// order they fail and wait at the broker. With order they are postponed, which stops their queue and so keeps its order.
type hold struct {
	call  *call // nil: nothing was held back
	ids   []string
	until time.Time
	// active is true until the messages are handled again, or until a wait has passed the time. Meanwhile the waits of the
	// test leave out the messages that fail: those that are held, and those that need them.
	active  bool
	failing map[failure]bool // the value says whether the consumer is ordered
	dead    bool             // the hold has used the last attempt of a message
	// overlapping is the held call, until the call that it is to overlap takes it. After the hold, that would break an order.
	overlapping *boundCall
}

// A boundCall is a call with its context, which has the values of its own consumer, such as the group.
type boundCall struct {
	ctx    context.Context
	handle handlerCall
}

// A subscription is a topic as a group consumes it.
type subscription struct{ group, topic string }

func (c *call) subscription() subscription { return subscription{c.consumer.Group, c.topic} }

// A failure is a message whose last call has failed.
type failure struct {
	subscription
	id string
}

// holdBack begins the run's hold, and returns the result of its call.
func (r *Run) holdBack(c *call, views []*rocketmq.MessageView, overlapping *boundCall) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hold = hold{
		call:        c,
		until:       r.cluster.Now().Add(r.fault.delay),
		active:      true,
		failing:     map[failure]bool{},
		overlapping: overlapping,
	}
	for _, v := range views {
		r.hold.ids = append(r.hold.ids, v.ID)
		r.hold.failing[failure{c.subscription(), v.ID}] = c.consumer.Ordered
	}
	return r.heldResult(c.consumer, r.fault.delay)
}

// heldResult returns the result for a message that is held for d more.
func (r *Run) heldResult(from inject.Consumer, d time.Duration) error {
	switch {
	case !from.Ordered:
		return consumer.RetryAfter(d, errHeld)
	case r.explorer.ManualClock:
		return consumer.Postpone(10*time.Millisecond, errHeld) // It waits in the client, whose time the manual clock does not move.
	}
	return consumer.Postpone(d, errHeld)
}

// stillHeld returns the result for a call whose messages have come again too early, and nil for any other call.
func (r *Run) stillHeld(from inject.Consumer, views []*rocketmq.MessageView) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &r.hold
	isHeld := func(v *rocketmq.MessageView) bool { return slices.Contains(h.ids, v.ID) }
	if !h.active || r.ended || from.Group != h.call.consumer.Group || !slices.ContainsFunc(views, isHeld) {
		return nil
	}
	// An ordered consumer polls with a manual clock, and a popped message can come early.
	if left := h.until.Sub(r.cluster.Now()); left > 0 {
		return r.heldResult(from, left)
	}
	h.active = false
	return nil
}

// takeOverlapping returns the held call if c is to overlap it, and otherwise nil.
func (r *Run) takeOverlapping(c *call) *boundCall {
	r.mu.Lock()
	defer r.mu.Unlock()
	isPartner := func(d delivery) bool { return r.fault.isAt(d.key) }
	if !r.hold.active || !slices.ContainsFunc(c.deliveries, isPartner) {
		return nil
	}
	held := r.hold.overlapping
	r.hold.overlapping = nil
	return held
}

// OnConsume implements [rocketmq.HookConsume]. Only the consumer knows whether a message that has failed comes again.
func (r *Run) OnConsume(_ context.Context, info rocketmq.ConsumeInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.byID[info.Message.ID]
	if m == nil {
		return
	}
	dead := info.Outcome == rocketmq.ConsumeDeadLetter
	if dead {
		r.deadLetters++
		r.tellLocked("%s gives up on %s, which is a dead letter now", info.Group, r.nameOf(m))
	}
	h := &r.hold
	if !h.active {
		return
	}
	if dead && info.Group == h.call.consumer.Group && slices.Contains(h.ids, info.Message.ID) {
		h.dead = true
	}
	failed := failure{subscription{info.Group, info.Message.Topic}, info.Message.ID}
	if dead || info.Outcome == rocketmq.ConsumeDone {
		delete(h.failing, failed)
		return
	}
	h.failing[failed] = slices.ContainsFunc(m.calls, func(c *call) bool { return c.consumer.Group == info.Group && c.consumer.Ordered })
}

// HeldUntil returns until when a message is held back. The run may be nil.
func (r *Run) HeldUntil() (until time.Time, active bool) {
	if r == nil {
		return time.Time{}, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hold.until, r.hold.active
}

// RetriesToSkip returns how many messages wait at brokers because of a hold that is longer than any retry. The clock must not stop for
// each of their retries, or they would use up their attempts before a timer of weeks is due. The run may be nil.
func (r *Run) RetriesToSkip() (n int64) {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.hold.active || r.hold.until.Sub(r.cluster.Now()) <= longestRetry {
		return 0
	}
	for _, ordered := range r.hold.failing {
		if !ordered {
			n++
		}
	}
	return n
}

// longestRetry is the highest of the brokers' default delay levels.
const longestRetry = 2 * time.Hour

// An Exemption tells waits how to treat a subscription.
type Exemption struct {
	Retries int64 // that many messages that wait for a retry are left out
	Stalled bool  // the queues of an ordered consumer that stand still are left out
	// Released says that the hold of an ordered consumer is over. Its queue seems to stand still until it has noticed that, but
	// has to be waited for.
	Released bool
}

// Exempt returns the exemption of a subscription, whose names may have a namespace. The run may be nil.
func (r *Run) Exempt(group, topic string) (e Exemption) {
	if r == nil {
		return e
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	matches := func(s subscription) bool { return isNameOf(group, s.group) && isNameOf(topic, s.topic) }
	h := &r.hold
	if h.call != nil && h.call.consumer.Ordered && matches(h.call.subscription()) && !r.cluster.Now().Before(h.until) {
		return Exemption{Released: true}
	}
	if !h.active {
		return e
	}
	for failed, ordered := range h.failing {
		if matches(failed.subscription) {
			e.Stalled = e.Stalled || ordered
			e.Retries++
		}
	}
	// A popped topic stands still as a whole, while other keys of it may be in their handler.
	for c := range r.running {
		e.Stalled = e.Stalled && !matches(c.subscription())
	}
	return e
}

// isNameOf reports whether a name at the brokers is the given name of a client, with or without a namespace.
func isNameOf(atBroker, atClient string) bool {
	return atBroker == atClient || strings.HasSuffix(atBroker, "%"+atClient)
}
