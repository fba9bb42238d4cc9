package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// An operator can make the message that holds up a queue a dead letter. If it keeps failing, its
// lane gives it up as after its last attempt. If its call does not return, there is nothing to wait for:
// the dead letter is stored, and the queue continues after the message. That ends
// the context of the call, and of the other calls at that queue. A popped message is acknowledged instead,
// which ends the context of its call, or of its ordered page.

const (
	// skipWait is how long the lane of a message that has failed has to take it up.
	skipWait = time.Second
	// skipLook is how often Skip looks whether the message is finished.
	skipLook = 5 * time.Millisecond
)

var errSkipped = errors.New("skipped by an operator")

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
	for _, src := range c.sources() {
		f, blockages := src.blockages()
		for _, b := range blockages {
			if b.View.OffsetID == offsetID && b.View.Offset == offset {
				c.log.Warn("an operator skips a message", "message", b.View)
				queue := b.View.Queue
				err := c.skip(ctx, src, f, b)
				if err == nil {
					c.reportSkip(queue, offset, offset+1, rocketmq.SkipByOperator)
				}
				return err
			}
		}
	}
	return fmt.Errorf("the message at offset %d does not hold up a queue of this member", offset)
}

func (c *HandlerConsumer) skip(ctx context.Context, src source, f *dispatch.Feed, b dispatch.Blockage) error {
	out := Outcome{Err: errSkipped, Cause: retrypolicy.GivenUp}
	out.Next = src.entryOf().decide(b.Message, out)
	if !b.Failed {
		return c.skipCall(ctx, src, f, b.Message, out)
	}
	if !b.Storing {
		out.Err = fmt.Errorf("%w: %w", errSkipped, b.Err)
		withdraw := f.Skip(b, out)
		soon, cancel := context.WithTimeout(ctx, skipWait)
		defer cancel()
		finished := awaitFinished(soon, b.Message)
		switch untouched := withdraw(); {
		case untouched && finished:
			return errors.New("the message has been handled meanwhile")
		case untouched:
			return c.skipCall(ctx, src, f, b.Message, out)
		}
	}
	if !awaitFinished(ctx, b.Message) {
		return errors.New("no broker has stored the dead letter yet; the member's log says why")
	}
	c.commitSoon()
	return nil
}

func awaitFinished(ctx context.Context, m cache.Message) bool {
	for !m.Page.Finished(m.Index) {
		if !clock.Sleep(ctx, clock.Real(), skipLook) {
			return false
		}
	}
	return true
}

// skipCall skips a message that no worker comes back to.
func (c *HandlerConsumer) skipCall(ctx context.Context, src source, f *dispatch.Feed, m cache.Message, out Outcome) error {
	if out.Next.Kind == retrypolicy.Drop {
		src.skipped(f, m)
		return nil
	}
	result := make(chan error, 1)
	c.retries.giveUp(src.entryOf(), f.Cache, m, out, func(err error) {
		if err == nil {
			src.skipped(f, m)
		}
		result <- err
	})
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
