package consume

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq"
)

const (
	// overdueEvery is the interval of checks for handlers that do not return.
	overdueEvery = 250 * time.Millisecond
	// overdueGrace is how long a handler may take to return after its context has ended.
	overdueGrace = time.Second
)

// parallel is the [processing] by several workers at once, in no particular order.
type parallel struct {
	c        *HandlerConsumer
	failures failurePolicy
}

// failurePolicy is what a mode does with messages that have failed in parallel processing.
type failurePolicy struct {
	// decide returns what is to happen to the message.
	decide func(v *rocketmq.MessageView, o Outcome) rocketmq.ConsumeOutcome
	// apply does that with message i of w.
	apply func(d *dispatcher, w *work, i int, o Outcome)
}

// useParallel sets up parallel processing.
func useParallel(c *HandlerConsumer, failures failurePolicy) {
	p := &parallel{c, failures}
	c.processing = p
	if c.hc.HandlerTimeout > 0 {
		c.background = append(c.background, p.overdueLoop)
	}
}

// workersPerLane returns all workers, less a quarter if there are other queues. A handler
// that does not return keeps its worker: without this the messages of one queue could
// occupy all of them. A popped queue stands for all of its topic.
func (p *parallel) workersPerLane(d *dispatcher, l *lane) int {
	if len(d.lanes) < 2 || l.q.pop != nil {
		return d.limit
	}
	return max(1, d.limit-max(1, d.limit/4))
}

func (p *parallel) spanLimit(s Settings) int { return s.Span }

func (p *parallel) process(d *dispatcher, me *worker) {
	for {
		more, wait := d.next(me, d, int(d.batch.Load()))
		if wait > 0 {
			d.waitForRate(wait)
		}
		if !more {
			return
		}
	}
}

func (p *parallel) settleFailed(d *dispatcher, me *worker, from, to int, err error, r report) bool {
	p.settleBatch(d, me.work, from, to, err, r)
	return true
}

func (p *parallel) settleBatch(d *dispatcher, w *work, from, to int, err error, r report) {
	for i := from; i < to; i++ {
		p.settle(d, w, i, p.c.hc.Classify(err, i-from), r, i-from)
	}
}

func (p *parallel) settleRejected(d *dispatcher, me *worker, i int, out Outcome) bool {
	w := me.work
	p.settle(d, w, i, out, p.c.newReport(w.p.q, w.views[i:i+1], time.Now()), 0)
	return true
}

// settle does what the outcome of message i of w asks for. In the report it is message n.
func (p *parallel) settle(d *dispatcher, w *work, i int, o Outcome, r report, n int) {
	q, at := w.p.q, w.at(i)
	r.unfinished(n, o, p.failures.decide(w.views[i], o))
	q.topic.stats.countOutcome(o)
	switch {
	case o.Kind == Done:
		q.finish(w.p, at)
	case q.interrupted():
		// The message is redelivered anyway.
	case o.Kind == Untried:
		d.pushAgain(&work{p: w.p, views: w.views[i : i+1 : i+1], base: at})
	default:
		p.failures.apply(d, w, i, o)
	}
}

func (p *parallel) putBack(d *dispatcher, w *work, from, to int) {
	if from < to {
		d.pushAgain(&work{p: w.p, views: w.views[from:to:to], base: w.at(from)})
	}
}

// pushAgain queues messages that a worker had. If the subscription was removed meanwhile,
// retried messages go back to the retry topic. Others belong to a queue that is revoked.
func (d *dispatcher) pushAgain(w *work) {
	if r := w.p.receipt; r != nil {
		r.noteQueued(w)
		kick(d.topic.wake)
	}
	if !d.push(w) && w.p.q.topic.retry {
		d.c.returnUnclaimed(w)
	}
}

func (p *parallel) pushRetried(d *dispatcher, w *work) bool { return d.push(w) }

// unsubscribed returns retried messages that no worker has taken to the retry topic.
func (p *parallel) unsubscribed(d *dispatcher) {
	var left []*work
	d.mu.Lock()
	d.closed = true
	for _, l := range d.lanes {
		if !l.q.topic.retry {
			continue
		}
		for w := l.next(); w != nil; w = l.next() {
			if from, to := w.nextBatch(len(w.views)); from < to {
				left = append(left, &work{p: w.p, views: w.views[from:to:to], base: w.at(from)})
			}
		}
	}
	d.mu.Unlock()
	for _, w := range left {
		p.c.returnUnclaimed(w)
	}
}

// overdueLoop fails the messages of handlers that do not return although their context has
// ended a while ago. Such a call keeps its worker, and its result is ignored.
func (p *parallel) overdueLoop(ctx context.Context) {
	tick := time.NewTicker(overdueEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		before := time.Now().Add(-p.c.hc.HandlerTimeout - overdueGrace)
		for _, d := range p.c.dispatchers() {
			for _, w := range d.workersAtWork() {
				if call, ok := w.abandonCall(before); ok {
					p.failOverdue(d, call)
				}
			}
		}
	}
}

func (p *parallel) failOverdue(d *dispatcher, call call) {
	w := call.w
	views := call.msgs
	p.c.log.Warn("handler does not return, its messages have failed", "queue", w.p.q.key, "offset", views[0].Offset, "messages", len(views), "since", call.began)
	p.settleBatch(d, w, call.from, call.from+len(views), ErrHandlerTimeout, p.c.newReport(w.p.q, views, call.began))
}

// workersAtWork returns the workers that have a piece of work.
func (d *dispatcher) workersAtWork() (ws []*worker) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.lanes {
		ws = append(ws, l.workers...)
	}
	return ws
}
