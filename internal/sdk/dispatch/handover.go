package dispatch

import (
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// With order by key, messages are done out of the order of their offsets. A next owner that reads no list of finished
// messages, such as Java's client, repeats all that are done after the first unfinished one. So a feed that is given up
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
	// end is the offset after the last message that has begun. With the bit endFixed, no later one may.
	end   atomic.Int64
	times atomic.Pointer[handoverTimes] // set before endFixed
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
	times := &handoverTimes{until: time.Now().Add(within), pause: pause}
	f.handover.times.Store(times)
	f.handover.end.Or(endFixed)
	f.d.timers.after(within, f.StopWithGaps)
	if offset, ok := f.firstSuspendedPast(times.lastRetry()); ok {
		f.giveUpFrom(offset)
	}
	f.stopIfNoGaps()
	return true
}

// StopWithGaps ends [Feed.StopWithoutGaps] early.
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
	if f.handover.fixed() && (attempt >= handoverAttempts || again.After(f.handover.times.Load().lastRetry())) {
		f.giveUpFrom(offset)
		f.stopIfNoGaps()
	}
}

// giveUpFrom leaves the message at an offset to the next owner, and so all later ones.
func (f *Feed) giveUpFrom(offset int64) {
	for end := f.handover.end.Load(); offset < end&^endFixed; end = f.handover.end.Load() {
		f.handover.end.CompareAndSwap(end, offset|endFixed)
	}
}

func (f *Feed) stopIfNoGaps() {
	if end := f.handover.end.Load(); end&endFixed != 0 && !f.Cache.Stopped() && f.Cache.Lowest() >= end&^endFixed {
		f.Stop()
	}
}
