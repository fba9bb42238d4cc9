package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

const (
	// joinTimeout bounds the wait for goroutines that have nothing more to do.
	joinTimeout = time.Second
	// lastCommit is how long offsets are committed after the time of a Close is up. Messages that
	// are done would be redelivered otherwise.
	lastCommit = 3 * time.Second
	// outageWait is how long a shutdown without a deadline waits for brokers. It leaves a program
	// time for the rest of its shutdown within the usual grace period of 30 s.
	outageWait = 10 * time.Second
	// drainNotice is when the log says what a closing consumer waits for.
	drainNotice = time.Second
)

// Leftover lists the messages of a queue that were unfinished when the consumer closed.
type Leftover struct {
	Queue   rocketmq.Queue
	Offsets []int64 // delivered messages that are not finished
}

// Abandoned is the error of a consumer that has closed although handlers still run.
type Abandoned struct {
	Queues   []Leftover
	Handlers int   // calls that had not returned
	Cause    error // why it did not wait longer, and what else has failed
}

// Error implements error.
func (e *Abandoned) Error() string {
	return fmt.Sprintf("consumer closed with %d handlers still running: %v", e.Handlers, e.Cause)
}

// Unwrap returns the cause.
func (e *Abandoned) Unwrap() error { return e.Cause }

// Close ends Run and waits until it has returned. It waits for handlers until ctx ends, or for
// the drain timeout if no ctx of a Close has a deadline. It returns what Run returns. If the
// consumer has closed before, it does nothing and returns nil.
func (c *HandlerConsumer) Close(ctx context.Context) error {
	c.runMu.Lock()
	switch c.state {
	case stateNew:
		c.state = stateClosed
		close(c.done)
		c.runMu.Unlock()
		c.endDrain(nil)
		return nil
	case stateClosed:
		c.runMu.Unlock()
		return nil
	}
	_, ok := ctx.Deadline()
	c.bounded = c.bounded || ok
	if deadline, ok := run.Granted(ctx); ok && c.closeBy.IsZero() {
		c.closeBy = deadline
	}
	end := c.end
	c.runMu.Unlock()
	stop := context.AfterFunc(ctx, func() { c.endDrain(context.Cause(ctx)) })
	defer stop()
	stopReports := c.reportWaiting(ctx)
	defer stopReports()
	c.beginStop(rocketmq.ErrClosed)
	end(rocketmq.ErrClosed)
	<-c.done
	c.runMu.Lock()
	defer c.runMu.Unlock()
	return c.result
}

func (c *HandlerConsumer) closed() bool {
	c.runMu.Lock()
	defer c.runMu.Unlock()
	return c.state == stateClosed
}

// shutDown closes a running consumer: it ends the pulls, waits for handlers and retries, commits
// the offsets, gives up the queues, leaves the group, and ends the goroutines, in this order.
// While a call is slow, idle queues and the group may be left earlier; see close_early.go.
// ctx is Run's and has usually ended.
func (c *HandlerConsumer) shutDown(ctx context.Context) error {
	limit, began := c.drainLimit, time.Now()
	c.runMu.Lock()
	bounded, closeBy := c.bounded, c.closeBy
	c.runMu.Unlock()
	if !bounded {
		var cancel context.CancelFunc
		limit, cancel = context.WithTimeout(limit, c.hc.DrainTimeout)
		defer cancel()
	}
	left := c.hc.DrainTimeout
	if !closeBy.IsZero() {
		left = time.Until(closeBy)
	}
	mine, releasing := c.stopAll(left)
	if c.names != nil {
		c.names.Leave()
	}
	all := slices.Concat(mine, releasing) // the latter commit by themselves, but their handlers count
	notHandedOver := func() []*queue { return only[*queue](mine) }
	if c.leases.HandsOver() && len(only[closer](all)) == 0 {
		notHandedOver = c.handOverEarly(limit, only[*queue](mine))
	}
	abandoned := c.awaitHandlers(limit, all)
	if abandoned == nil {
		for _, s := range only[*poppedTopic](all) {
			await(limit, s.drained)
		}
		c.retries.wait(limit)
	}
	c.cancelHandlers(rocketmq.ErrClosed)
	qs := notHandedOver()
	c.notifyLeaving(limit, qs)

	last, cancel := c.lastRequests(ctx, began)
	defer cancel()
	errs := []error{c.leave(last, qs, only[closer](all))}
	if err := c.closeCopies(last); err != nil {
		c.log.Debug("sends to the overflow topics not closed", "err", err) // Their messages are unfinished.
	}
	if c.names != nil {
		if err := c.names.Wait(last); err != nil {
			errs = append(errs, fmt.Errorf("the function of OnNameLost, or a request about lite topics, still runs: %w", err))
		}
	}
	if c.leases.Exclusive() && abandoned == nil { // a rebalance that was cut short returns its locks
		_ = c.group.WaitContext(last) // the wait below reports what still runs
	}
	join, stop := context.WithTimeout(context.WithoutCancel(ctx), joinTimeout)
	defer stop()
	workers := join
	if abandoned != nil {
		workers = limit // has ended: handlers that ignore their context cannot be waited for
	}
	if err := c.dispatcher.Close(workers); err != nil && abandoned == nil {
		errs = append(errs, fmt.Errorf("workers still run: %w", err))
	}
	if err := c.group.WaitContext(join); err != nil && abandoned == nil {
		errs = append(errs, fmt.Errorf("background work still runs: %w", err))
	}
	err := errors.Join(errs...)
	if abandoned == nil {
		return err
	}
	if err != nil {
		abandoned.Cause = errors.Join(abandoned.Cause, err)
	}
	return abandoned
}

// lastRequests returns the context for committing and leaving. It lasts as long as that of a Close
// with a deadline, and at least for lastCommit. Otherwise it lasts for outageWait or the rest of the drain
// timeout of the shutdown that began at a time, whichever is less, and at least for the request timeout.
func (c *HandlerConsumer) lastRequests(ctx context.Context, began time.Time) (context.Context, context.CancelFunc) {
	c.runMu.Lock()
	until, least := c.closeBy, lastCommit
	c.runMu.Unlock()
	if until.IsZero() {
		until, least = time.Now().Add(min(outageWait, c.hc.DrainTimeout-time.Since(began))), c.requestTimeout()
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(least, time.Until(until)))
	timer := time.AfterFunc(least, func() {
		context.AfterFunc(c.drainLimit, func() {
			if time.Now().Before(until) { // the context of Close was cancelled before its deadline
				cancel()
			}
		})
	})
	return last, func() {
		timer.Stop()
		cancel()
	}
}

// awaitHandlers waits until no handler runs. If the limit comes first it ends their context
// and returns what is left.
func (c *HandlerConsumer) awaitHandlers(limit context.Context, all []source) *Abandoned {
	all = slices.DeleteFunc(slices.Clone(all), func(s source) bool { return s.feed() == nil })
	notice := time.NewTimer(drainNotice)
	defer notice.Stop()
	for i := 0; i < len(all); {
		select {
		case <-all[i].feed().Cache.Idle():
			i++
			continue
		case <-notice.C:
			if _, pops := all[i].(*poppedTopic); pops && c.dispatcher.Running() == 0 {
				continue // it only waits for its polls
			}
			args := []any{"handlers", c.dispatcher.Running()}
			if end, ok := limit.Deadline(); ok {
				left := time.Until(end).Round(100 * time.Millisecond)
				if left <= 0 {
					continue // the wait is over
				}
				args = append(args, "at_most", left)
			}
			c.log.Info("closing: waiting for handlers to return", args...)
			continue
		case <-limit.Done():
		}
		a, running := &Abandoned{Handlers: c.dispatcher.Running(), Cause: context.Cause(limit)}, false
		for _, s := range all {
			f := s.feed()
			f.StopWithGaps()
			running = running || !f.Cache.IsIdle()
			if offsets := f.Cache.Unfinished(true); len(offsets) > 0 {
				a.Queues = append(a.Queues, Leftover{f.Queue, offsets})
			}
		}
		if !running {
			break
		}
		c.cancelHandlers(rocketmq.ErrClosed)
		return a
	}
	return nil
}
