package send

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// How long a broker is avoided after a failure, as far as there are others.
const (
	avoidUnreachable = 10 * time.Second // there was no answer or no connection
	avoidUnavailable = 2 * time.Second  // it refused to serve
)

// longSilence is how long a broker must leave requests unanswered before other sends
// avoid it. The timeout of an attempt counts, too, if it is shorter.
const longSilence = 500 * time.Millisecond

// broker is what the pipeline knows about the master of a broker. A new master at another
// address starts without faults.
type broker struct {
	silentSince atomic.Int64 // start of the first attempt without an answer since the last answer, as UnixNano; 0 if it answers
	until       atomic.Int64 // end of the time to avoid it after a failure, as UnixNano; 0 if it is healthy
	slow        atomic.Int64 // the same after a slow answer; a fast answer does not shorten it
	fastest     atomic.Int64 // the shortest time of a successful attempt; 0 if there was none

	origin atomic.Pointer[origin] // from its last answer

	requests atomic.Int32 // in flight, for all its queues
	backlog  backlog
}

// roundTrip returns how long an attempt takes if it waits nowhere.
func (b *broker) roundTrip() time.Duration { return time.Duration(b.fastest.Load()) }

// master identifies one. Behind a proxy all have the same address.
type master struct{ broker, addr string }

// faults has the brokers by their master.
type faults struct {
	m  atomic.Pointer[map[master]*broker] // copied on write
	mu sync.Mutex                         // guards writes of m
}

func (f *faults) broker(at master) *broker {
	if m := f.m.Load(); m != nil {
		if b := (*m)[at]; b != nil {
			return b
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	next := make(map[master]*broker)
	if m := f.m.Load(); m != nil {
		next = maps.Clone(*m)
	}
	b := next[at]
	if b == nil {
		b = new(broker)
		b.origin.Store(newOrigin("", true))
		next[at] = b
		f.m.Store(&next)
	}
	return b
}

// usable reports whether to send to the broker. When the time to avoid it is over, only
// one caller gets true, so that a broker that is still down delays one send and not
// all. The others continue to avoid it until the outcome of that attempt is known.
func (b *broker) usable(now time.Time, attempt time.Duration) bool {
	until, slow := b.until.Load(), b.slow.Load()
	if until == 0 && slow == 0 {
		return true
	}
	if slow > now.UnixNano() {
		return false
	}
	if until == 0 {
		return true
	}
	if n := now.UnixNano(); n >= until {
		return b.until.CompareAndSwap(until, n+2*int64(attempt))
	}
	return false
}

// avoid avoids the broker at least until the given time.
func (b *broker) avoid(until time.Time) { raise(&b.until, until.UnixNano()) }

func raise(v *atomic.Int64, to int64) {
	for {
		old := v.Load()
		if old >= to || v.CompareAndSwap(old, to) {
			return
		}
	}
}

// noteNoAnswer records an attempt without an answer, and returns how long the broker
// has not answered.
func (b *broker) noteNoAnswer(began, now time.Time) time.Duration {
	since := b.silentSince.Load()
	if since == 0 {
		since = began.UnixNano()
		b.silentSince.Store(since)
	}
	return time.Duration(now.UnixNano() - since)
}

// noteAnswer records an answer of any kind.
func (b *broker) noteAnswer() {
	if b.silentSince.Load() != 0 {
		b.silentSince.Store(0)
	}
}

// noteRecovery records that the broker has stored a message. It is no longer avoided because of earlier failures.
func (b *broker) noteRecovery() {
	b.noteAnswer()
	if b.until.Load() != 0 {
		b.until.Store(0)
	}
}

// noteSuccess records a successful attempt and its latency.
func (b *broker) noteSuccess(avoidFor func(latency time.Duration) time.Duration, now time.Time, took time.Duration) {
	b.noteRecovery()
	if fastest := b.roundTrip(); fastest == 0 || took < fastest {
		b.fastest.Store(int64(took))
	}
	if avoidFor == nil {
		return
	}
	if d := avoidFor(took); d > 0 {
		raise(&b.slow, now.Add(d).UnixNano())
	}
}
