package lease

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

const (
	lockEvery = 20 * time.Second
	// BrokerLease is how long brokers keep a lock that is not renewed.
	BrokerLease = time.Minute
	// unlocksAtOnce is how many requests at most unlock queues of a broker at a time.
	unlocksAtOnce = 256
	// lockNotice is the least time for which other members can have locks before the log says so.
	lockNotice = 5 * time.Second
)

var (
	// lockRetry is for locks that were refused: the previous owner's handler is usually
	// still finishing. lockRetryError is for requests that failed.
	lockRetry      = retry.Policy{Min: 100 * time.Millisecond, Max: time.Second}
	lockRetryError = retry.Policy{Min: 100 * time.Millisecond, Max: 5 * time.Second}
)

// lockSchedule decides when brokers are asked for locks.
type lockSchedule struct {
	kick chan struct{} // one slot

	mu      sync.Mutex // guards all below
	brokers map[string]*lockBroker
}

// lockBroker is the state of one broker.
type lockBroker struct {
	// turns keeps a request for locks from overtaking one that unlocks the same queue: the
	// first takes all of them, the second takes one.
	turns    *semaphore.Weighted
	asked    time.Time // when the last request left
	next     time.Time // when the next one is due
	attempts int       // in a row that did not bring all locks
	pacer    retry.Pacer
	busy     bool // a request is under way
	again    bool // something has changed since that request was put together

	failingSince time.Time // since when requests fail; zero: the last one did not
	refusedSince time.Time // since when other members have locks; zero: they have none
	warned       bool      // the log says so
}

func newLockSchedule() *lockSchedule {
	return &lockSchedule{kick: make(chan struct{}, 1), brokers: make(map[string]*lockBroker)}
}

func (l *lockSchedule) brokerLocked(name string) *lockBroker {
	b := l.brokers[name]
	if b == nil {
		b = &lockBroker{
			turns: semaphore.NewWeighted(unlocksAtOnce),
			pacer: retry.Pacer{Min: 200 * time.Millisecond, Max: lockRetry.Max, MaxFailing: lockRetryError.Max},
		}
		l.brokers[name] = b
	}
	return b
}

// acquireTurns takes n of a broker's turns.
func (l *lockSchedule) acquireTurns(ctx context.Context, name string, n int64) (release func(), err error) {
	l.mu.Lock()
	b := l.brokerLocked(name)
	l.mu.Unlock()
	if err := b.turns.Acquire(ctx, n); err != nil {
		return nil, err
	}
	return func() { b.turns.Release(n) }, nil
}

// askSoon schedules a lock request as soon as its pace allows, because a connection broke, and
// the broker may have lost its locks.
func (l *lockSchedule) askSoon(name string) {
	l.mu.Lock()
	b := l.brokerLocked(name)
	b.attempts, b.again = 0, true
	b.next = b.asked.Add(max(b.pacer.Last(), b.pacer.Min))
	l.mu.Unlock()
	run.Kick(l.kick)
}

// askNow schedules a lock request immediately, because the broker has another master. That
// is too rare to keep the loop busy.
func (l *lockSchedule) askNow(name string) {
	l.mu.Lock()
	b := l.brokerLocked(name)
	b.attempts, b.again, b.next = 0, true, time.Now()
	l.mu.Unlock()
	run.Kick(l.kick)
}

// noteFirst notes the result of the first request for some queues.
func (l *lockSchedule) noteFirst(name string, at time.Time, refused bool) {
	next := at.Add(lockEvery)
	if refused {
		next = at.Add(lockRetry.Min)
	}
	l.mu.Lock()
	b := l.brokerLocked(name)
	b.again = b.again || refused
	if b.next.IsZero() || next.Before(b.next) {
		b.next, b.attempts = next, 0
	}
	l.mu.Unlock()
	run.Kick(l.kick)
}

// begin notes that a request is put together.
func (l *lockSchedule) begin(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.brokerLocked(name).again = false
}

// noteResult notes the result of a request that renews locks: an error, or whether all
// queues have their lock and are being consumed. It returns for how long requests have failed.
func (l *lockSchedule) noteResult(name string, at time.Time, complete bool, err error) (failing time.Duration) {
	defer run.Kick(l.kick)
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.brokerLocked(name)
	b.asked, b.busy = at, false
	policy := lockRetry
	if err != nil {
		policy = lockRetryError
		if b.failingSince.IsZero() {
			b.failingSince = at
		}
		failing = time.Since(b.failingSince)
	} else {
		b.failingSince = time.Time{}
	}
	pause := b.pacer.Pause(at, err != nil)
	switch {
	case b.again:
		b.attempts, b.next = 0, at.Add(max(pause, b.pacer.Min))
	case complete:
		b.attempts, b.next = 0, at.Add(lockEvery)
	default:
		b.next = at.Add(policy.Delay(b.attempts))
		b.attempts++
	}
	return failing
}

// noteRefused notes whether other members have locks of a broker's queues. It returns true
// once, when that has lasted for the time of notice.
func (l *lockSchedule) noteRefused(name string, now time.Time, refused bool, notice time.Duration) (warn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.brokerLocked(name)
	switch {
	case !refused:
		b.refusedSince, b.warned = time.Time{}, false
	case b.refusedSince.IsZero():
		b.refusedSince = now
	case !b.warned && now.Sub(b.refusedSince) >= notice:
		b.warned = true
		return true
	}
	return false
}

// due returns the brokers that are to be asked now, and when the next one is.
func (l *lockSchedule) due(names map[string]bool, now time.Time) (ask []string, next time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next = now.Add(lockEvery)
	for name := range names {
		b := l.brokerLocked(name)
		switch {
		case b.busy:
		case !b.next.After(now):
			b.busy = true
			ask = append(ask, name)
		case b.next.Before(next):
			next = b.next
		}
	}
	return ask, next
}
