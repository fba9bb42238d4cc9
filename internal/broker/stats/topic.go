package stats

import (
	"sync"
	"sync/atomic"
	"time"
)

// Kind is the type of a message.
type Kind uint8

// The types of messages. Kinds is their number.
const (
	Normal Kind = iota
	FIFO
	Delayed
	Transactional
	Kinds
)

// String returns the value of Apache's label message_type.
func (k Kind) String() string { return [Kinds]string{"normal", "fifo", "delay", "transaction"}[k] }

// Topic has the counters of a topic. Most of its memory is allocated on first use.
type Topic struct {
	sizes   [Kinds]atomic.Pointer[histogram] // of stored messages; their numbers and bytes, too
	batched atomic.Int64                     // as in Meter
	history atomic.Pointer[history]

	commits, timers    atomic.Pointer[histogram]
	rollbacks, expired atomic.Int64

	mu     sync.RWMutex // guards groups; nothing is called under it
	groups map[string]*Group
}

// Stored counts a request with n messages. now is in ms since 1970.
func (t *Topic) Stored(now int64, k Kind, n, bytes int64) {
	ensure(&t.history).touch(now, t)
	ensure(&t.sizes[k]).add(sizeBounds, n, bytes)
	if n > 1 {
		t.batched.Add(n - 1)
	}
}

// Sizes returns the sizes of the stored messages of a type, in bytes.
func (t *Topic) Sizes(k Kind) Distribution { return t.sizes[k].Load().read(sizeBounds) }

// Total returns everything that was stored.
func (t *Topic) Total() (c Count) {
	batched := t.batched.Load()
	for k := range Kinds {
		d := t.Sizes(k)
		c.Messages += d.Count
		c.Bytes += d.Sum
	}
	c.Requests = c.Messages - batched
	return c
}

// Last returns what was stored in a period.
func (t *Topic) Last(now time.Time, p Period) Growth {
	if h := t.history.Load(); h != nil {
		return h.growth(now, p, t)
	}
	return Growth{}
}

// TransactionEnded counts a commit or a rollback.
func (t *Topic) TransactionEnded(committed bool, age time.Duration) {
	if committed {
		ensure(&t.commits).add(commitBounds, 1, seconds(age))
	} else {
		t.rollbacks.Add(1)
	}
}

// Commits returns the ages at which transactions were committed, in seconds.
func (t *Topic) Commits() Distribution { return t.commits.Load().read(commitBounds) }

// Rollbacks returns how many transactions were rolled back.
func (t *Topic) Rollbacks() int64 { return t.rollbacks.Load() }

// TimerSet counts a timer message that begins to wait.
func (t *Topic) TimerSet(delay time.Duration) { ensure(&t.timers).add(delayBounds, 1, seconds(delay)) }

// TimerExpired counts a timer message that was delivered.
func (t *Topic) TimerExpired() { t.expired.Add(1) }

// Timers returns the delays of timer messages, in seconds.
func (t *Topic) Timers() Distribution { return t.timers.Load().read(delayBounds) }

// ExpiredTimers returns how many timer messages were delivered.
func (t *Topic) ExpiredTimers() int64 { return t.expired.Load() }

func seconds(d time.Duration) int64 { return int64(max(d, 0) / time.Second) }
