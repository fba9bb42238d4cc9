package consume

import (
	"context"
	"errors"
	"math"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
)

// How messages get from the cache to an application that polls.
//
// Queues with messages wait in a line. A poll takes the first one, returns messages of its
// first page and puts it back at the end, so queues take turns. Queues that are
// paused or lost are not in the line. Only one poll runs at a time, so messages leave the cache in order.
//
// Messages that were returned are finished as far as the cache and the next pull are concerned.
// Whether they are done is another question, see [polledState].

// place says where a queue is.
type place uint8

const (
	placeNone place = iota // there is nothing to return, it is paused, or the poll has it
	placeLine              // in the line
	placeGone              // for good
)

// BodyError is a message that cannot be read: its body cannot be decompressed, or its record
// cannot be decoded.
type BodyError struct {
	View *rocketmq.MessageView // with the body as it came, or the record as its body
	Err  error
}

// Error implements error.
func (e *BodyError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *BodyError) Unwrap() error { return e.Err }

var errOverlap = errors.New("another goroutine is polling this consumer, or a loop over its messages is running; " +
	"a poll or commit would confirm messages that are still being worked on, so poll from one goroutine, or use consumer.Push")

// beginPolling makes the caller the only one that polls, until it clears l.polling.
func (l *PollConsumer) beginPolling() error {
	if l.life.Err() != nil {
		return rocketmq.ErrClosed
	}
	if l.polling.Swap(true) {
		return errOverlap
	}
	return nil
}

// Poll returns up to n messages of one queue. It waits until there are some, ctx ends, or Close
// is called. A message that cannot be read is a [*BodyError]; it counts as returned.
func (l *PollConsumer) Poll(ctx context.Context, n int) ([]*rocketmq.MessageView, error) {
	if err := l.beginPolling(); err != nil {
		return nil, err
	}
	defer l.polling.Store(false)
	_, msgs, err := l.poll(ctx, n)
	return msgs, err
}

// Each passes one message after the other to yield, until that returns false or has had an error other than a [*BodyError].
// If yield returns false or panics, a later poll returns its message again, unless it is committed before.
func (l *PollConsumer) Each(ctx context.Context, yield func(*rocketmq.MessageView, error) bool) {
	if err := l.beginPolling(); err != nil {
		yield(nil, err)
		return
	}
	defer l.polling.Store(false)
	var cur *cursor // of the message that yield has
	var last leftMessage
	defer func() {
		if cur != nil {
			l.returnAgain(cur, last)
		}
	}()
	for {
		var msgs []*rocketmq.MessageView
		var err error
		cur, msgs, err = l.poll(ctx, 1)
		if cur == nil {
			yield(nil, err)
			return
		}
		last = leftMessage{msgs, err}
		var m *rocketmq.MessageView
		if err == nil {
			m = msgs[0]
		}
		if !yield(m, err) {
			return
		}
	}
}

// returnAgain keeps the result of the latest poll for another one.
func (l *PollConsumer) returnAgain(cur *cursor, m leftMessage) {
	s := cur.polled
	cur.q.mu.Lock()
	if s.isLatest() { // Otherwise the application has committed it.
		s.left = new(m)
	}
	cur.q.mu.Unlock()
	l.enqueue(cur)
}

// poll returns the cursor whose messages or [*BodyError] it returns, and nil with other errors.
func (l *PollConsumer) poll(ctx context.Context, n int) (*cursor, []*rocketmq.MessageView, error) {
	l.polls.Add(1)
	l.announce()
	if err := l.Open(ctx); err != nil {
		return nil, nil, err
	}
	for {
		if err := l.ended(ctx); err != nil {
			return nil, nil, err
		}
		if cur := l.nextQueue(); cur != nil {
			msgs, err := l.takeMessages(cur, n)
			if len(msgs) == 0 && err == nil {
				continue
			}
			if cur.Count() > 0 {
				l.enqueue(cur)
			}
			return cur, msgs, err
		}
		select {
		case <-l.wake:
		case err := <-l.rebalancer.rejected:
			return nil, nil, err
		case <-l.life.Done():
		case <-ctx.Done():
		}
	}
}

// nextQueue takes the first queue from the line.
func (l *PollConsumer) nextQueue() *cursor {
	l.pollMu.Lock()
	defer l.pollMu.Unlock()
	cur := l.line.Pop()
	if cur != nil {
		cur.polled.place = placeNone
	}
	return cur
}

// enqueue puts a queue at the end of the line, unless it is in the line, gone or paused.
func (l *PollConsumer) enqueue(cur *cursor) {
	s := cur.polled
	l.pollMu.Lock()
	joins := s.place == placeNone && !l.paused[cur.q.key]
	if joins {
		s.place = placeLine
		l.line.Push(cur)
	}
	l.pollMu.Unlock()
	if joins {
		run.Kick(l.wake)
	}
}

func (l *PollConsumer) leaveLineLocked(cur *cursor) {
	l.line.DeleteFunc(func(x *cursor) bool { return x == cur })
}

func (l *PollConsumer) open(cur *cursor) {
	cur.polled = &polledState{l: l, mark: cur.madeAt, limit: math.MaxInt64}
}

func (l *PollConsumer) assigned(*queue) { l.announce() }

func (l *PollConsumer) deliver(cur *cursor, _ *cache.Page) { l.enqueue(cur) }

func (l *PollConsumer) stop(cur *cursor) {
	cur.Stop()
	l.pollMu.Lock()
	defer l.pollMu.Unlock()
	if cur.polled.place == placeLine {
		l.leaveLineLocked(cur)
	}
	cur.polled.place = placeGone
}

// takeMessages takes up to n messages of one page. The messages of a cursor that was stopped are never returned.
func (l *PollConsumer) takeMessages(cur *cursor, n int) (msgs []*rocketmq.MessageView, err error) {
	if !cur.q.lease.Held() {
		cur.q.lease.GiveUp(lease.Expired)
	}
	if m := cur.takeLeft(); m != nil {
		return m.msgs, m.err
	}
	first := cur.First()
	p, from := first.Page, first.Index
	if p == nil {
		return nil, nil
	}
	to := min(from+n, len(p.Views))
	if msgs = p.Views[from:to:to]; p.AnyNeedsDecoding() {
		msgs, err = p.OpenUpTo(&l.inflate, from, to, cur.Limits.MaxBytes())
		if err != nil {
			err = &BodyError{first.View, err} // it counts as returned, or no poll would get past it
		}
	}
	cur.q.mu.Lock()
	if cur.q.ended != notEnded || cur.Stopped() || cur.First() != first { // the last: it was unloaded
		cur.q.mu.Unlock()
		return nil, nil
	}
	cur.polled.returned(first.View.Offset)
	last := false
	for i := range max(len(msgs), 1) {
		last = cur.Cache.Finish(p, from+i)
	}
	cur.q.mu.Unlock()
	cur.madeRoom(last)
	return msgs, err
}

// takeLeft returns the message at which a loop was left, or nil if there is none to return.
func (cur *cursor) takeLeft() *leftMessage {
	cur.q.mu.Lock()
	defer cur.q.mu.Unlock()
	s := cur.polled
	m := s.left
	if m == nil || cur.q.ended != notEnded || cur.Stopped() {
		return nil
	}
	s.left = nil
	s.returned(s.first)
	return m
}
