package explore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// A handlerCall calls a handler with its messages. A fault may do so once, twice or not at all.
type handlerCall func(ctx context.Context) error

// InjectCalls implements [inject.Injector].
func (r *Run) InjectCalls(from inject.Consumer, next inject.HandleFunc) inject.HandleFunc {
	return func(ctx context.Context, views []*rocketmq.MessageView) error {
		if err := r.stillHeld(from, views); err != nil {
			return err
		}
		r.awaitSends(views)
		c, f := r.beginCall(from, views)
		if c == nil {
			return next(ctx, views)
		}
		defer r.endCall(c)
		defer r.releaseClaim(f)
		handle := func(ctx context.Context) error { return r.callHandler(ctx, c, views, next) }
		switch {
		case r.fault == nil:
			return handle(observeContext(ctx, func(u use) view { return r.noteUse(c, u) }))
		case f != nil:
			return r.injectCall(ctx, f, c, views, next)
		}
		if held := r.takeOverlapping(c); held != nil {
			return r.overlap(c, boundCall{ctx, handle}, *held)
		}
		return r.retrySoon(c, handle(ctx))
	}
}

func (r *Run) callHandler(ctx context.Context, c *call, views []*rocketmq.MessageView, next inject.HandleFunc) error {
	err := errAborted
	defer func() { r.tellResult(c, views, err) }()
	err = next(context.WithValue(ctx, callKey{}, c), views)
	return err
}

var errAborted = errors.New("the handler has panicked or ended its goroutine")

// beginCall records a call, and returns its fault or nil. The call is nil after the test's end.
func (r *Run) beginCall(from inject.Consumer, views []*rocketmq.MessageView) (c *call, f *fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil, nil
	}
	c = &call{consumer: from, topic: views[0].Topic, counts: map[string]int{}}
	for _, v := range views {
		d := newDelivery(r.messageOfLocked(v), from.Group)
		c.deliveries = append(c.deliveries, d)
		d.message.calls = append(d.message.calls, c)
		f = cmp.Or(f, r.claimLocked(d.key))
	}
	c.step = step{key: c.least().key, phase: len(r.waits), began: r.cluster.Now()}
	c.afterTimer = slices.ContainsFunc(c.deliveries, func(d delivery) bool { return d.message.isTimer() || d.message.afterTimer })
	r.calls = append(r.calls, c)
	r.running[c] = true
	return c, f
}

// least returns the delivery that gives a call its key. The order of a batch can differ between runs.
func (c *call) least() delivery {
	return slices.MinFunc(c.deliveries, func(a, b delivery) int { return strings.Compare(a.key, b.key) })
}

func (r *Run) endCall(c *call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.ended = r.cluster.Now()
	delete(r.running, c)
	close(r.changed)
	r.changed = make(chan struct{})
}

// tellResult adds what a handler has returned to the story.
func (r *Run) tellResult(c *call, views []*rocketmq.MessageView, err error) {
	outcome, _ := consumer.OutcomeOf(err)
	var results []string
	for i := range views {
		result := "done"
		if err := consumer.ErrorOf(err, i); err != nil {
			result = quoted(err)
		}
		results = append(results, result)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c.failure = ""
	c.postponed = outcome == rocketmq.ConsumeUntried
	for i, v := range views {
		name := r.nameOf(r.byID[v.ID])
		if results[i] != "done" {
			c.failure = name + ": " + results[i]
		}
		r.tellLocked("%s handles %s, attempt %d: %s", c.consumer.Group, name, v.Attempt, results[i])
	}
}

// noteUse records the operations of a call in the first run.
func (r *Run) noteUse(c *call, u use) view {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || !c.ended.IsZero() || u.nth > maxRounds {
		return asItIs
	}
	if u.begins {
		c.operations = append(c.operations, operation{operationID: u.operationID, derives: u.derives, inTransaction: c.open > 0})
	}
	return asItIs
}

// maxRounds is how many rounds of a loop in a handler are explored. The second one shows what becomes of partial work.
const maxRounds = 2
