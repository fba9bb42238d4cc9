package dispatch

import (
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// A feed that is handed over stops when its calls have returned. Until then its other messages stay in their lanes,
// so that it can be taken back if its queue returns to this member.
//
// With order by key, messages are done out of the order of their offsets. A next owner that reads no list of finished
// messages, such as Java's client, repeats all that are done after the first unfinished one. So such a feed
// goes on with the messages before the last one that has begun.

// A message that fails for ever would stop all keys of its queue for the drain timeout at each
// rebalance. So it is not waited for from some attempt on, or through a long pause. The documentation
// of consumer.ByKey promises these numbers.
const (
	handoverAttempts   = 5
	handoverPauseShare = 10 // the longest pause is the drain timeout divided by this
)

// handoverLimit says which messages of a feed may begin.
type handoverLimit struct {
	// end is the offset after the last message that has begun, with order by key. With the bit endFixed, no later one
	// may, and without that order none.
	end atomic.Int64
	// times is set before endFixed. Whoever removes it decides whether the feed stops or goes on.
	times atomic.Pointer[handoverTimes]
}

type handoverTimes struct {
	until time.Time     // when unfinished messages are left as they are
	pause time.Duration // the longest that is waited for
}

// lastRetry returns the latest time of a next attempt that is waited for.
func (t *handoverTimes) lastRetry() time.Time {
	return time.Now().Add(min(t.pause, time.Until(t.until)))
}

const endFixed = 1 << 62

func (l *handoverLimit) fixed() bool { return l.end.Load()&endFixed != 0 }

// admit returns how many of the next messages of a key may begin, and notes that they do.
func (l *handoverLimit) admit(views []*rocketmq.MessageView) int {
	for n := len(views); n > 0; {
		switch end, after := l.end.Load(), views[n-1].Offset+1; {
		case after <= end&^endFixed:
			return n
		case end&endFixed != 0:
			n--
		case l.end.CompareAndSwap(end, after):
			return n
		}
	}
	return 0
}

// HandoverLimits divides a drain timeout. Calls may begin during newCalls, which leaves the last quarter to
// those that are running. A message that fails is waited for during retries.
func HandoverLimits(drain time.Duration) (newCalls, retries time.Duration) {
	return drain - drain/4, drain / handoverPauseShare
}

// StopWithoutGaps stops the feed once no message is unfinished before one that has begun, within
// [HandoverLimits]. It returns false, and does nothing, if the order
// is not by key, or the feed is paused or stopped.
func (f *Feed) StopWithoutGaps(within time.Duration) bool {
	if !f.byKey || f.Handler.paused.Load() || f.Cache.Stopped() {
		return false
	}
	within, pause := HandoverLimits(within)
	times := f.beginHandover(within, pause)
	f.d.timers.after(within, func() { f.endHandover(times) })
	if offset, ok := f.firstSuspendedPast(times.lastRetry()); ok {
		f.giveUpFrom(offset)
	}
	f.stopIfHandedOver()
	return true
}

// StopWhenIdle begins no further calls of a feed without order, and stops it when those that run have returned.
func (f *Feed) StopWhenIdle() {
	f.beginHandover(0, 0)
	f.stopIfHandedOver()
}

func (f *Feed) beginHandover(within, pause time.Duration) *handoverTimes {
	times := &handoverTimes{until: time.Now().Add(within), pause: pause}
	f.handover.times.Store(times)
	f.handover.end.Or(endFixed)
	return times
}

// endHandover stops the feed, unless it has been taken back since the handover with these times began.
func (f *Feed) endHandover(times *handoverTimes) {
	if times != nil && f.handover.times.CompareAndSwap(times, nil) {
		f.Stop()
	}
}

// TakeBack lets a feed that is being handed over go on. It returns false if the feed has stopped.
func (f *Feed) TakeBack() bool {
	if f.handover.times.Swap(nil) == nil || f.Cache.Stopped() {
		return false
	}
	f.handover.end.And(^endFixed)
	for _, h := range f.handlers() {
		h.mu.Lock()
		if l := h.lanes[f]; l != nil {
			for k := range l.all() {
				h.offerLocked(k)
			}
		}
		h.fill.pending = false
		h.wakeAndUnlock(h.ready.Len() > 0)
	}
	return true
}

// halted reports whether no call of the feed may begin.
func (f *Feed) halted() bool { return f.Cache.Stopped() || !f.byKey && f.handover.fixed() }

// heldBack reports whether a handover keeps the next message of a lane from beginning. The lane must have one.
func (l *lane) heldBack() bool {
	end := l.feed.handover.end.Load()
	switch {
	case end&endFixed == 0:
		return false
	case !l.feed.byKey:
		return true
	case l.parent == nil: // Its pages are only sorted.
		return false
	}
	w := l.next()
	return w.views[w.pos.Load()].Offset >= end&^endFixed
}

// endUse is [cache.Cache.EndUse] for the feed's cache.
func (f *Feed) endUse() {
	f.Cache.EndUse()
	f.stopIfHandedOver()
}

// StopWithGaps ends a handover early.
func (f *Feed) StopWithGaps() {
	if !f.Cache.Stopped() {
		f.Stop()
	}
}

// firstSuspendedPast returns the first message whose next attempt comes after a time.
func (f *Feed) firstSuspendedPast(t time.Time) (offset int64, ok bool) {
	f.Handler.mu.Lock()
	defer f.Handler.mu.Unlock()
	for k := range f.lane.all() {
		if k.until.After(t) && (!ok || k.failure.view.Offset < offset) {
			offset, ok = k.failure.view.Offset, true
		}
	}
	return offset, ok
}

// failedInHandover is called when an attempt has failed, with the time of the next one.
func (f *Feed) failedInHandover(offset int64, attempt int, again time.Time) {
	if times := f.handover.times.Load(); times != nil && (attempt >= handoverAttempts || again.After(times.lastRetry())) {
		f.giveUpFrom(offset)
		f.stopIfHandedOver()
	}
}

// giveUpFrom leaves the message at an offset to the next owner, and so all later ones.
func (f *Feed) giveUpFrom(offset int64) {
	for end := f.handover.end.Load(); end&endFixed != 0 && offset < end&^endFixed; end = f.handover.end.Load() {
		f.handover.end.CompareAndSwap(end, offset|endFixed)
	}
}

// stopIfHandedOver stops a feed whose handover has nothing more to wait for.
func (f *Feed) stopIfHandedOver() {
	times, end := f.handover.times.Load(), f.handover.end.Load()
	if times == nil || end&endFixed == 0 {
		return
	}
	if f.byKey && f.Cache.Lowest() >= end&^endFixed || !f.byKey && !f.Cache.InUse() {
		f.endHandover(times)
	}
}
