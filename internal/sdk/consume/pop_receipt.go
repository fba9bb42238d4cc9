package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// The life of a popped message, in the order of this file:
//
//  1. It is accepted into the cache, in a page with the other messages of its queue in that response. One
//     that is past its attempts has a page to itself; see pop_lastcall.go.
//  2. A worker begins it. It is finished with an acknowledgement, or fails and becomes a retry or a dead letter.
//  3. Meanwhile its invisible time is renewed.
//  4. It is given back if it has waited too long for a worker, unless its key has a limit. It is also given back if
//     its topic is paused or stopped, or if its page is dropped.
//
// The invariant is that it stays invisible until its last request, of which it gets exactly one. pop_requests.go sends them.

// The invisible time is divided into ticks. With renewLeft of them left, messages that have begun
// are extended, and others are given back. With lostLeft, an ordered page counts as lost, which
// gives its handler some time to return before another member gets the queue.
const (
	renewTicks = 8
	renewLeft  = 5
	lostLeft   = 2
)

var errVisible = fmt.Errorf("%w: the invisible time of the messages could not be extended", rocketmq.ErrRevoked)

// A receipt has the handles of a popped page, and is its [dispatch.Origin].
type receipt struct {
	s    *poppedTopic
	page *cache.Page
	ctx  context.Context // of handlers

	// An ordered page keeps others from its queue while an unfinished message is invisible. ctx ends
	// when no further message of it may begin.
	cancel    context.CancelCauseFunc
	last      *pop.Delivery
	arrived   time.Time
	committed int64       // the group's offset at the last probe, which alone uses it
	holdsBack atomic.Bool // a probe has found later messages in its queue, or may not look

	mu    sync.Mutex      // guards all below
	open  []*pop.Delivery // nil where the last request is on its way
	users int             // of an ordered page, between Begin and End
}

// accept puts received messages into the cache, as a page for each queue that they come from.
func (s *poppedTopic) accept(got []*pop.Delivery) {
	got = slices.DeleteFunc(got, func(d *pop.Delivery) bool {
		needs := s.needsLastCall(d.MessageView)
		if needs {
			s.acceptPage([]*pop.Delivery{d}, true)
		}
		return needs
	})
	for len(got) > 0 {
		n := 1
		for n < len(got) && got[n].Queue == got[0].Queue {
			n++
		}
		s.acceptPage(got[:n:n], false)
		got = got[n:]
	}
}

func (s *poppedTopic) acceptPage(got []*pop.Delivery, isLastCall bool) {
	r := s.newReceipt(got)
	lane := r.page.Lane
	s.cache.Add(r.page, 0, 0)
	s.mu.Lock()
	earlier := slices.Clone(s.lanes[lane])
	s.pages = append(s.pages, r)
	if r.ordered() {
		s.lanes[lane] = append(s.lanes[lane], r)
	}
	s.mu.Unlock()
	if !s.order.admit(got) { // after it is listed, where Unfollow finds it
		r.cancel(rocketmq.ErrRevoked)
		earlier = nil
	}
	for _, e := range earlier {
		if e.last.Queue == r.last.Queue { // see pop_resets.go
			e.drop(errOffsetMoved)
		}
	}
	s.topic.stats.gotPage(len(got), 0)
	if isLastCall {
		s.calls.Push(r.page, &lastCall{receipt: r, turn: run.NewTurn()})
	} else {
		s.calls.Push(r.page, r)
	}
	if s.ended.Load() || r.ctx.Err() != nil {
		r.giveBackWaiting()
	}
}

func (s *poppedTopic) newReceipt(got []*pop.Delivery) *receipt {
	views := make([]rocketmq.MessageView, len(got))
	meta := make([]cache.Meta, len(got))
	for i, d := range got {
		views[i] = *d.MessageView
		views[i].Attempt = s.order.attempt(d)
		m := &meta[i]
		m.LogOffset, m.SysFlag, m.Flag = d.Stored()
		m.Size = int32(len(d.Body) + len(d.Properties))
	}
	r := &receipt{s: s, page: cache.NewPage(views, meta), open: got, last: got[len(got)-1], ctx: s.cache.Context()}
	r.page.Lane = s.order.lane(got[0])
	if r.ordered() {
		r.arrived = time.Now()
		r.ctx, r.cancel = context.WithCancelCause(r.ctx)
	}
	return r
}

func (r *receipt) ordered() bool { return r.s.c.role.orderly }

func (r *receipt) handle(i int) *pop.Delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open[i]
}

// request sends the last request about message i, unless there was one.
func (r *receipt) request(i int, x popRequest) {
	r.mu.Lock()
	x.d, r.open[i] = r.open[i], nil
	r.mu.Unlock()
	if x.d != nil {
		r.s.requests.add(x)
	}
}

// Begin implements [dispatch.Origin]. It keeps an ordered page from being given back.
func (r *receipt) Begin() (context.Context, bool) {
	if !r.ordered() {
		return r.ctx, true
	}
	r.loseIfLate() // the process may have been suspended
	r.mu.Lock()
	r.users++
	r.mu.Unlock()
	if r.ctx.Err() != nil {
		r.End()
		return nil, false
	}
	return r.ctx, true
}

// End implements [dispatch.Origin].
func (r *receipt) End() {
	if !r.ordered() {
		return
	}
	r.mu.Lock()
	r.users--
	r.mu.Unlock()
	if r.ctx.Err() != nil || r.s.takesNoMore() {
		r.giveBackWaiting()
	}
}

// Finish implements [dispatch.Origin]. It acknowledges the message, unless that was given back or is retried.
func (r *receipt) Finish(p *cache.Page, i int) {
	s := r.s
	last := s.cache.Finish(p, i)
	r.request(i, popRequest{kind: popAck})
	if last {
		if r.ordered() {
			r.cancel(nil)
		}
		same := func(other *receipt) bool { return other == r }
		s.mu.Lock()
		s.pages = slices.DeleteFunc(s.pages, same)
		if rest := slices.DeleteFunc(s.lanes[p.Lane], same); len(rest) > 0 {
			s.lanes[p.Lane] = rest
		} else {
			delete(s.lanes, p.Lane)
		}
		s.mu.Unlock()
		s.order.finished(r)
	}
	s.wake()
}

// Decide implements [dispatch.Origin].
func (r *receipt) Decide(m cache.Message, o Outcome) retrypolicy.Action { return r.s.decide(m, o) }

// Fail implements [dispatch.Origin]. A retry hides the message until its next attempt.
func (r *receipt) Fail(m dispatch.Message, o Outcome) {
	s, v := r.s, m.View
	switch {
	case r.handle(m.Index) == nil: // an operator has skipped it
	case o.Next.Kind != retrypolicy.Hide:
		s.c.retries.fail(&s.entry, s.cache, r, m, o)
		return
	default:
		if o.Cause != retrypolicy.Early {
			dispatch.LogFailed(s.c.log, v, o.Err, "retrying it", "retry_in", o.Next.Pause)
		}
		r.request(m.Index, popRequest{kind: popRetry, pause: o.Next.Pause, long: o.Next.Pause > retrypolicy.MaxInvisible})
	}
	r.Finish(m.Page, m.Index)
}

// GiveUp implements [dispatch.Origin].
func (r *receipt) GiveUp(m cache.Message, o Outcome, done func(error)) {
	r.s.c.retries.giveUp(&r.s.entry, r.s.cache, m, o, done)
}

// forward asks the server to make a message a dead letter.
func (s *poppedTopic) forward(ctx context.Context, m cache.Message) error {
	for _, r := range s.receipts() {
		if r.page != m.Page {
			continue
		}
		if d := r.handle(m.Index); d != nil {
			if err := d.DeadLetter(ctx); !errors.Is(err, rocketmq.ErrHandle) {
				return err
			}
		}
	}
	s.c.log.Warn("a message is visible again before it has become a dead letter, so it is handled once more", "message", m.View)
	return nil
}

// skipped implements [source]. It acknowledges the message, and ends the context of its call or of its ordered page.
func (s *poppedTopic) skipped(_ *dispatch.Feed, m cache.Message) {
	for _, r := range s.receipts() {
		if r.page != m.Page {
			continue
		}
		r.request(m.Index, popRequest{kind: popAck})
		if r.ordered() {
			r.cancel(errOffsetMoved)
		}
		s.calls.CancelCall(m, errOffsetMoved)
	}
}

// QueueEnd implements [dispatch.Origin]. Brokers only tell how many messages all queues have left.
func (r *receipt) QueueEnd(v *rocketmq.MessageView) int64 {
	rest, _, _ := r.s.src.State()
	return v.Offset + 1 + rest
}

// within reports whether a message becomes visible within a number of ticks.
func (s *poppedTopic) within(d *pop.Delivery, ticks time.Duration) bool {
	return time.Until(d.Deadline()) < s.invisible/renewTicks*ticks
}

// renew keeps the messages that are being handled invisible, and gives back those that have waited too long.
func (r *receipt) renew() {
	r.loseIfLate()
	s, due := r.s, false
	for i := range r.open {
		if d := r.handle(i); d != nil && s.within(d, renewLeft) {
			if !due && !s.calls.Handler.Filling() { // Messages that wait for their batch do not lack a worker.
				due = true
				s.forgetRate()
				// Brokers before 5.5 count giving back as an attempt, and messages that are postponed or wait for their key must lose none.
				if r.ordered() || !s.topic.perKey && !s.calls.Handler.Postponing() {
					r.giveBackWaiting()
				}
			}
			if r.ctx.Err() == nil {
				s.requests.add(popRequest{kind: popExtend, d: d, of: r, i: i})
			}
		}
	}
}

func (r *receipt) loseIfLate() {
	if !r.ordered() || r.ctx.Err() != nil {
		return
	}
	if d := r.lastOpen(); d != nil && r.s.within(d, lostLeft) {
		r.s.c.log.Warn("invisible time not extended, another member may get the queue", "queue", r.last.Queue)
		r.cancel(errVisible)
	}
}

// lastOpen returns the last message that has had no last request, nil if there is none.
func (r *receipt) lastOpen() *pop.Delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range slices.Backward(r.open) {
		if d != nil {
			return d
		}
	}
	return nil
}

// underWay reports whether giving back an ordered page would repeat a call.
func (r *receipt) underWay() bool {
	p := r.page
	for i := p.Lowest(); i < len(p.Views); i++ { // with order by key, it need not be the first
		if p.Begun(i) {
			return true
		}
	}
	return false
}

// hasLastDelivery reports whether the server would make dead letters of messages that are given back.
func (r *receipt) hasLastDelivery() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.open, func(d *pop.Delivery) bool { return d != nil && d.IsLast() })
}

// Urgent keeps a last delivery from waiting for its batch. If the process ended meanwhile, it would become a dead letter without a call.
func (r *receipt) Urgent() bool { return r.hasLastDelivery() }

// mustFinish reports whether further calls for the page may begin while its member closes. With order by key,
// messages are done out of order, and the broker would repeat all after the first unfinished one.
func (r *receipt) mustFinish() bool { return r.s.topic.byKey || r.hasLastDelivery() }

// giveBackWaiting gives back the messages that no worker has taken. An ordered page stays
// while a message of it is being handled, or waits for its next attempt and can have it here. So does any page with a last delivery.
func (r *receipt) giveBackWaiting() {
	s, p := r.s, r.page
	if r.ctx.Err() == nil && !s.cache.Stopped() && r.hasLastDelivery() {
		return
	}
	if gate := s.requests.gate; gate.Reenter() { // or close could miss a handle that is taken but not yet sent
		defer gate.Leave()
	}
	if r.ordered() {
		r.mu.Lock()
		stays := r.users > 0 || r.underWay() && r.ctx.Err() == nil && !s.cache.Stopped()
		if !stays {
			r.cancel(rocketmq.ErrRevoked)
		}
		r.mu.Unlock()
		if stays {
			return
		}
	}
	for _, i := range s.calls.Recall(p) {
		r.request(i, popRequest{kind: popGiveBack})
		r.Finish(p, i)
	}
}

// giveBackAll also gives back messages that were interrupted. No worker has the page any more.
func (r *receipt) giveBackAll() {
	r.giveBackWaiting()
	for i := range r.open {
		r.request(i, popRequest{kind: popGiveBack})
	}
}

// drop ends the call that has an ordered page, and the pause before its next attempt.
func (r *receipt) drop(cause error) {
	r.cancel(cause)
	r.giveBackWaiting()
	r.s.calls.Resume(r.page)
}
