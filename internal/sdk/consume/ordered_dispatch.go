package consume

import (
	"cmp"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// suspension is how long a queue waits after a failure, as in Java's client.
const suspension = time.Second

// handlerAgain is how long a retry queue waits if the handler of its next message is
// paused or has reached its rate limit.
const handlerAgain = 100 * time.Millisecond

// inOrder is the [processing] of each lane by one worker, in the order of its messages.
type inOrder struct {
	c     *HandlerConsumer
	locks *locked
}

func (o *inOrder) workersPerLane(*dispatcher, *lane) int { return 1 }

// spanLimit returns a limit only with order by key. Otherwise no message is done behind an
// unfinished one.
func (o *inOrder) spanLimit(s Settings) int {
	if s.ByKey {
		return s.Span
	}
	return 0
}

// process checks the lock before each call. The lanes of keys take turns after each call.
func (o *inOrder) process(d *dispatcher, me *worker) {
	w, l := me.work, me.lane
	q := w.p.q
	if q.topic.byKey && l.parent == nil {
		d.sortByKey(l, w)
		return
	}
	if q.pop != nil {
		defer q.pop.leave(w.p)
		if !q.pop.enter(w.p) {
			return
		}
	}
	for !q.stopped.Load() {
		if q.pop == nil && !lockOf(q).held() {
			o.locks.lose(q, "not renewed in time")
			return
		}
		i := min(int(w.pos.Load()), len(w.views))
		if s := q.skip.Load(); s != nil && i < len(w.views) && s.is(w.views[i]) && q.skip.CompareAndSwap(s, nil) {
			l.markDead(w.views[i], s.out)
		}
		size := l.beforeDead(w.views[i:])
		if size == 0 && i < len(w.views) {
			o.sendDeadLetter(d, me, i, l.takeDead(w.views[i]))
			return
		}
		h := d
		if q.topic.retry {
			h = o.c.dispatcherOf(w.views[0].Topic)
		}
		if h != d && (h == nil || h.paused.Load()) {
			d.suspendFor(l, handlerAgain, failure{})
			return
		}
		size = min(size, int(h.batch.Load()))
		if q.topic.byKey {
			if size = q.gaps.admit(w.views[i : i+size]); size == 0 {
				w.pos.Store(int32(len(w.views))) // they are left to the next owner
				return
			}
		}
		more, wait := d.next(me, h, size)
		switch {
		case wait > 0 && h == d:
			d.waitForRate(wait)
		case wait > 0:
			d.suspendFor(l, max(wait, handlerAgain), failure{})
		}
		if !more || l.parent != nil && !me.inflating { // with the turn to inflate, its call is still to come
			return
		}
	}
}

// settleFailed finishes the messages up to the first that was not done. That one and all
// after it are handled again after a pause, except those that have had all their attempts.
func (o *inOrder) settleFailed(d *dispatcher, me *worker, from, to int, err error, r report) bool {
	w := me.work
	q := w.p.q
	first, out := from, Outcome{}
	for ; first < to; first++ {
		if out = o.c.hc.Classify(err, first-from); out.Kind != Done {
			break
		}
		r.unfinished(first-from, out, 0)
		q.topic.stats.countOutcome(out)
		q.finish(w.p, w.at(first))
	}
	if first == to {
		return true
	}
	w.pos.Store(int32(first))
	if w.p.interrupted() || out.Kind == Untried {
		for i := first; i < to; i++ {
			r.unfinished(i-from, Outcome{Kind: Untried, Err: err}, 0)
		}
	}
	switch {
	case w.p.interrupted():
		return false
	case out.Kind == Untried && first > from:
		return true
	case out.Kind == Untried:
		d.suspendFor(me.lane, suspension, failure{view: w.views[first], err: err}) // nothing was done: without a pause it would spin
		q.gapFailed(w.views[first].Offset, gapAttempts, time.Time{})               // a handler that is shutting down declines for ever
		return false
	}
	w.views = slices.Clone(w.views) // views that a handler has had are not changed
	pause := time.Duration(0)       // before the next attempt, if there is one
	for i := first; i < to; i++ {
		v, out := w.views[i], o.c.hc.Classify(err, i-from)
		if out.Kind != Failed {
			r.unfinished(i-from, Outcome{Kind: Untried}, 0)
			continue
		}
		q.topic.stats.countOutcome(out)
		after := o.c.retryOrDeadLetter(v, out)
		r.unfinished(i-from, out, after)
		if after != rocketmq.ConsumeRetry {
			me.lane.markDead(v, out)
			continue
		}
		w.countAttempt(i)
		if pause == 0 {
			pause = cmp.Or(out.Delay, o.c.backoff(v, suspension))
			o.logSuspended(me.lane, v, out.Err, pause)
			d.holdBack(me.lane, v, pause, out.Err)
		}
	}
	return pause == 0
}

// logSuspended reports a message that is tried again.
func (o *inOrder) logSuspended(l *lane, v *rocketmq.MessageView, err error, pause time.Duration) {
	if l.q.topic.byKey {
		o.c.logFailed(v, err, "suspending its key", "key", l.key, "retry_in", pause)
	} else {
		o.c.logFailed(v, err, "suspending its queue", "retry_in", pause)
	}
}

// holdBack suspends a lane because v has failed.
func (d *dispatcher) holdBack(l *lane, v *rocketmq.MessageView, pause time.Duration, why error) {
	d.suspendFor(l, pause, failure{view: v, err: why})
	l.q.gapFailed(v.Offset, v.Attempt, time.Now().Add(pause))
}

// countAttempt counts an attempt of message i.
func (w *work) countAttempt(i int) {
	v := *w.views[i]
	v.Attempt++
	w.views[i] = &v
}

func (o *inOrder) settleRejected(d *dispatcher, me *worker, i int, out Outcome) bool {
	w := me.work
	q := w.p.q
	r := o.c.newReport(q, w.views[i:i+1], time.Now())
	r.unfinished(0, out, o.c.retryOrDeadLetter(w.views[i], out))
	q.topic.stats.countOutcome(out)
	w.pos.Store(int32(i))
	o.sendDeadLetter(d, me, i, out)
	return false
}

// sendDeadLetter sends message i, which the queue is at, to the dead letters, or skips it if
// it comes from there.
func (o *inOrder) sendDeadLetter(d *dispatcher, me *worker, i int, out Outcome) {
	switch w := me.work; {
	case w.p.interrupted():
	case isDeadLetter(w.views[i]):
		o.c.logFailed(w.views[i], out.Err, skipDeadLetter)
		w.p.q.finish(w.p, w.at(i))
		w.pos.Store(int32(i + 1))
	default:
		o.c.logFailed(w.views[i], out.Err, "sending it to the dead letters")
		(&deadLetter{d: d, l: me.lane, w: w, i: i, out: out}).send()
	}
}

// putBack moves the position back: no other worker takes messages from w.
func (o *inOrder) putBack(_ *dispatcher, w *work, from, to int) {
	if from < to {
		w.pos.Store(int32(from))
	}
}

// pushRetried queues the messages with those of all other topics: one dispatcher has all
// messages of a queue, since there must be one call at a time, whatever the handler.
func (o *inOrder) pushRetried(_ *dispatcher, w *work) bool {
	lock := lockOf(w.p.q)
	if lock.dispatcher == nil {
		lock.dispatcher = o.c.dispatchers()[0]
	}
	return lock.dispatcher.push(w)
}

// unsubscribed gives up the queues of the retry topic for a moment. When they come back,
// their messages go to the subscriptions that are left.
func (o *inOrder) unsubscribed(*dispatcher) {
	for _, q := range o.c.queues() {
		if q.topic.retry {
			q.draining.Store(true)
			o.c.revoke(q)
		}
	}
}

// deadLetter sends the message that a queue is at to the dead letters. Its lane is suspended
// until that is done, however often it has to be tried.
type deadLetter struct {
	d   *dispatcher
	l   *lane
	w   *work
	i   int
	out Outcome

	suspension int // of the lane
}

func (m *deadLetter) send() {
	q := m.w.p.q
	if !q.beginUse() {
		return
	}
	if q.pop != nil && !q.pop.enter(m.w.p) { // the page is lost, and its lane may have another
		q.pop.leave(m.w.p)
		q.endUse()
		m.d.resume(m.l, m.suspension)
		return
	}
	m.suspension = m.d.suspend(m.l, time.Time{}, failure{view: m.w.views[m.i], err: m.out.Err, storing: true})
	f := newFailedMessage(m.d, m.w, m.i, m.out)
	f.copy, f.settle = true, m.settle
	m.d.c.retries.add(f)
}

// settle continues with the queue, or tries again if err says that no broker has stored the
// message.
func (m *deadLetter) settle(err error) {
	c, q := m.d.c, m.w.p.q
	stopped := q.stopped.Load()
	if err == nil {
		q.finish(m.w.p, m.w.at(m.i))
		m.w.pos.Store(int32(m.i + 1))
	}
	if q.pop != nil {
		q.pop.leave(m.w.p)
	}
	q.endUse()
	switch {
	case stopped:
	case err != nil:
		v := m.w.views[m.i]
		c.logNotStored(v, err)
		m.suspension = m.d.suspend(m.l, time.Now().Add(localRetry), failure{view: v, err: err, storing: true})
		c.timers.after(localRetry, m.send)
	default:
		m.d.resume(m.l, m.suspension)
	}
}
