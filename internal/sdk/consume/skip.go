package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// An operator can make the message that holds up a queue a dead letter. If it keeps failing, its
// lane gives it up as after its last attempt. If its call does not return, there is nothing to wait for:
// the dead letter is stored, and the queue is replaced by one that begins after the message. That ends
// the context of the call, and of the other calls at that queue. A popped message is acknowledged instead,
// which ends the context of its call, or of its ordered page.

const (
	// skipWait is how long the lane of a message that has failed has to take it up.
	skipWait = time.Second
	// skipLook is how often Skip looks whether the message is finished.
	skipLook = 5 * time.Millisecond
)

var errSkipped = errors.New("skipped by an operator")

// skipRequest asks the worker that comes to a message to give it up.
type skipRequest struct {
	view *rocketmq.MessageView
	out  Outcome
}

func (s *skipRequest) is(v *rocketmq.MessageView) bool {
	return v.Offset == s.view.Offset && v.OffsetID == s.view.OffsetID
}

var _ client.Skipper = (*HandlerConsumer)(nil)

// Skip implements [client.Skipper]. It returns when the dead letter is stored.
func (c *HandlerConsumer) Skip(ctx context.Context, offsetID string, offset int64) error {
	if c.retries.topic == nil {
		return errors.New("a broadcasting consumer has no dead letters")
	}
	if !c.skipping.CompareAndSwap(false, true) {
		return errors.New("another message is being skipped")
	}
	defer c.skipping.Store(false)
	ctx, cancel := context.WithTimeout(ctx, skipWait+c.requestTimeout())
	defer cancel()
	for _, q := range c.queues() {
		for _, b := range c.blockages(q) {
			if b.view.OffsetID == offsetID && b.view.Offset == offset {
				c.log.Warn("an operator skips a message", "message", b.view)
				return c.skip(ctx, b)
			}
		}
	}
	return fmt.Errorf("the message at offset %d does not hold up a queue of this member", offset)
}

func (c *HandlerConsumer) skip(ctx context.Context, b blockage) error {
	b.out = Outcome{Err: errSkipped, DelayLevel: -1}
	if b.lane == nil {
		return c.skipCall(ctx, b)
	}
	if !b.failure.storing {
		b.out.Err = fmt.Errorf("%w: %w", errSkipped, b.failure.err)
		request := &skipRequest{b.view, b.out}
		b.q.skip.Store(request)
		b.d.resume(b.lane, b.suspension)
		soon, cancel := context.WithTimeout(ctx, skipWait)
		defer cancel()
		finished := b.awaitFinished(soon)
		switch untouched := b.q.skip.CompareAndSwap(request, nil); {
		case untouched && finished:
			return errors.New("the message has been handled meanwhile")
		case untouched:
			return c.skipCall(ctx, b)
		}
	}
	if !b.awaitFinished(ctx) {
		return errors.New("no broker has stored the dead letter yet; the member keeps trying")
	}
	c.commitSoon()
	return nil
}

func (b *blockage) awaitFinished(ctx context.Context) bool {
	for !b.p.finished(b.i) {
		if !clock.Sleep(ctx, clock.Real(), skipLook) {
			return false
		}
	}
	return true
}

// skipCall skips a message that no worker comes back to.
func (c *HandlerConsumer) skipCall(ctx context.Context, b blockage) error {
	result := make(chan error, 1)
	f := b.failedMessage
	f.copy, f.settle = true, func(err error) {
		if err == nil {
			c.continueAfter(b)
		}
		result <- err
	}
	if isDeadLetter(b.view) {
		f.settle(nil)
	} else {
		c.retries.add(f)
	}
	select {
	case err := <-result:
		if err != nil {
			return fmt.Errorf("storing the dead letter: %w", err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("it is not known whether the dead letter is stored: %w", context.Cause(ctx))
	}
}

func (c *HandlerConsumer) continueAfter(b blockage) {
	switch r := b.p.receipt; {
	case r != nil:
		if d := r.take(b.i); d != nil {
			b.q.pop.requests.add(popRequest{kind: popAck, d: d})
		}
		if r.cancel != nil {
			r.cancel(errOffsetMoved)
		}
		for _, w := range b.q.topic.dispatcher.workersAtWork() {
			w.cancelCall(b.p, b.i, errOffsetMoved)
		}
	case !b.p.finished(b.i) && !b.q.stopped.Load():
		c.ownership.restart(b.q, b.view.Offset+1)
	}
}
