package proxy

import (
	"context"
	"sync"
	"time"
)

const (
	leaseTime    = time.Minute // the invisible time for push consumers
	renewAhead   = 20 * time.Second
	maxRenewal   = 3 * time.Hour
	maxLeases    = 1 << 16 // of a client
	maxAttemptID = 64      // clients send a UUID
	// releaseDelay lets a session that ends disconnect first, so that its own polls do not get the messages again.
	releaseDelay = 250 * time.Millisecond
)

// lease is a message that the proxy keeps invisible for a push consumer.
type lease struct {
	receipt receipt       // the latest
	attempt string        // the attempt id of the call that delivered it, or ""
	limit   int64         // when renewals end, in ms since 1970
	renewed chan struct{} // not nil while a renewal owns the receipt
}

// leases maps the handles that a client knows to the latest ones.
type leases struct {
	share *share

	mu       sync.Mutex
	held     map[string]*lease
	attempts map[string]int // how many leases have each attempt id
}

func (t *leases) putLocked(handle string, l *lease) {
	if t.held[handle] != nil {
		t.removeLocked(handle)
	}
	t.held[handle] = l
	t.attempts[l.attempt]++
	t.share.add(entryCost)
}

func (t *leases) removeLocked(handle string) {
	id := t.held[handle].attempt
	if t.attempts[id]--; t.attempts[id] == 0 {
		delete(t.attempts, id)
	}
	delete(t.held, handle)
	t.share.add(-entryCost)
}

// dropAttempt stops renewing what was delivered with an attempt id. Clients repeat an id if the response
// did not reach them, and will never acknowledge its messages.
func (t *leases) dropAttempt(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id == "" || t.attempts[id] == 0 {
		return
	}
	for handle, l := range t.held {
		if l.attempt == id {
			t.removeLocked(handle)
		}
	}
}

func (t *leases) full() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.held) >= maxLeases
}

func (t *leases) addAll(all []popped, attempt string) {
	if len(attempt) > maxAttemptID {
		attempt = ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range all {
		m := &all[i]
		t.putLocked(m.handle, &lease{receipt: m.receipt, attempt: attempt, limit: m.receipt.expires + maxRenewal.Milliseconds()})
	}
}

func (t *leases) restore(handle string, l *lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.putLocked(handle, l)
}

// take removes and returns the lease of a handle, or nil. It waits for a renewal in progress.
func (t *leases) take(handle string) *lease {
	var renewed chan struct{}
	t.mu.Lock()
	l := t.held[handle]
	if l != nil {
		renewed = l.renewed
		t.removeLocked(handle)
	}
	t.mu.Unlock()
	if renewed != nil {
		<-renewed
	}
	return l
}

// drain removes all leases. No renewal may be in progress.
func (t *leases) drain() (all []*receipt) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.held {
		all = append(all, &l.receipt)
	}
	clear(t.held)
	clear(t.attempts)
	return all
}

// beginRenewals drops the leases that have expired, and returns those that will soon.
func (t *leases) beginRenewals(now int64) (due []*lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for handle, l := range t.held {
		if left := l.receipt.expires - now; left < 0 {
			t.removeLocked(handle)
		} else if left <= renewAhead.Milliseconds() && now < l.limit {
			l.renewed = make(chan struct{})
			due = append(due, l)
		}
	}
	return due
}

func (t *leases) endRenewal(l *lease) {
	t.mu.Lock()
	renewed := l.renewed
	l.renewed = nil
	t.mu.Unlock()
	close(renewed)
}

func (s *session) renewLeases(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, upkeepEvery)
	defer cancel()
	brokerOf := func(l *lease) string { return l.receipt.pop.Broker }
	err := eachByBroker(ctx, s.leases.beginRenewals(s.now()), brokerOf, func(ctx context.Context, l *lease) error {
		defer s.leases.endRenewal(l)
		return s.hide(ctx, &l.receipt, leaseTime, false)
	})
	if err != nil {
		s.log.Warn("cannot keep messages invisible, they may be delivered twice", "client", s.key.id, "err", err)
	}
}

// release makes messages visible again without counting an attempt.
func (s *session) release(ctx context.Context, receipts []*receipt) {
	ctx, cancel := context.WithTimeout(ctx, s.rt.RequestTimeout())
	defer cancel()
	var delay time.Duration // none, because a message may have to pass many abandoned polls
	if s.life.Err() != nil {
		delay = releaseDelay
	}
	brokerOf := func(r *receipt) string { return r.pop.Broker }
	err := eachByBroker(ctx, receipts, brokerOf, func(ctx context.Context, r *receipt) error {
		if s.now() > r.expires {
			return nil // it is visible already
		}
		return s.hide(ctx, r, delay, true)
	})
	if err != nil {
		s.log.Warn("cannot give messages back, they return after their invisible time", "client", s.key.id, "err", err)
	}
}
