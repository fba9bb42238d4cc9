package consume

import (
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// With order by key, messages are done out of the order of their offsets, and the next owner of a
// queue repeats all that are done after the first unfinished one. So a queue that is given up stops
// pulling, but goes on with the messages before the last one that has begun.

// A message that fails for ever would stop all keys of its queue for the drain timeout at each
// rebalance. So it is not waited for from some attempt on, or through a long pause.
const (
	gapAttempts   = 5
	gapPauseShare = 10 // the longest pause is the drain timeout divided by this
)

// gaps says which messages of a queue may begin.
type gaps struct {
	// end is the offset after the last message that has begun. With the bit endFixed, no later one may.
	end    atomic.Int64
	limits atomic.Pointer[gapLimits] // set before endFixed
}

type gapLimits struct {
	until time.Time     // when the gaps are left as they are
	pause time.Duration // the longest that is waited for
}

// lastRetry returns the latest time of a next attempt that is waited for.
func (l *gapLimits) lastRetry() time.Time {
	return time.Now().Add(min(l.pause, time.Until(l.until)))
}

const endFixed = 1 << 62

func (g *gaps) filling() bool { return g.end.Load()&endFixed != 0 }

// admit returns how many of the next messages of a key may begin, and notes that they do.
func (g *gaps) admit(views []*rocketmq.MessageView) int {
	for n := len(views); n > 0; {
		switch end, after := g.end.Load(), views[n-1].Offset+1; {
		case after <= end&^endFixed:
			return n
		case end&endFixed != 0:
			n--
		case g.end.CompareAndSwap(end, after):
			return n
		}
	}
	return 0
}

// stopAfterGaps stops the queue once it has no gaps. Of the time that it has, the last quarter is
// for calls that are running. It returns false, and does nothing, if the order is not by key, or the
// queue is paused or stopped.
func (q *queue) stopAfterGaps(within time.Duration) bool {
	if !q.topic.byKey || q.topic.paused.Load() || q.stopped.Load() {
		return false
	}
	pause := within / gapPauseShare
	within -= within / 4
	limits := &gapLimits{until: time.Now().Add(within), pause: pause}
	q.gaps.limits.Store(limits)
	q.gaps.end.Or(endFixed)
	q.stopPulling()
	q.c.timers.after(within, q.leaveGaps)
	if offset, ok := q.topic.dispatcher.firstSuspendedPast(q, limits.lastRetry()); ok {
		q.fillGapsBefore(offset)
	}
	q.stopIfNoGaps()
	return true
}

// firstSuspendedPast returns the first message of a queue whose next attempt comes after a time.
func (d *dispatcher) firstSuspendedPast(q *queue, t time.Time) (offset int64, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lanes[q]; l != nil {
		for k := range l.all() {
			if k.until.After(t) && (!ok || k.failure.view.Offset < offset) {
				offset, ok = k.failure.view.Offset, true
			}
		}
	}
	return offset, ok
}

// gapFailed is called when an attempt has failed, with the time of the next one.
func (q *queue) gapFailed(offset int64, attempt int, again time.Time) {
	if q.gaps.filling() && (attempt >= gapAttempts || again.After(q.gaps.limits.Load().lastRetry())) {
		q.fillGapsBefore(offset)
		q.stopIfNoGaps()
	}
}

// fillGapsBefore gives up on the message at an offset, and so on all later ones.
func (q *queue) fillGapsBefore(offset int64) {
	for end := q.gaps.end.Load(); offset < end&^endFixed; end = q.gaps.end.Load() {
		if q.gaps.end.CompareAndSwap(end, offset|endFixed) {
			q.logGap(offset, end)
		}
	}
}

func (q *queue) stopIfNoGaps() {
	if end := q.gaps.end.Load(); end&endFixed != 0 && !q.stopped.Load() && q.lowest() >= end&^endFixed {
		q.stop()
	}
}

// leaveGaps stops a queue that is filling its gaps, because its time is up.
func (q *queue) leaveGaps() {
	if !q.stopped.Load() {
		q.logGap(q.lowest(), q.gaps.end.Load())
		q.stop()
	}
}

func (q *queue) logGap(offset, end int64) {
	if later := end&^endFixed - offset - 1; later > 0 {
		q.c.log.Warn("leaving a queue with an unfinished message, its next owner may repeat later ones",
			"queue", q.key, "offset", offset, "at_most", later)
	}
}
