package txn

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// UnconfirmedError is the error of [Producer.Close] if transactions have committed, and neither the broker nor
// a check has confirmed that to this producer. It matches [ErrUnknown].
//
// Another producer of the group may have answered these checks, or can still do so. If none runs within some
// minutes, the broker gives the messages up; "rmq msg recheck" then recovers them.
type UnconfirmedError struct {
	IDs []string // of the transactions and their messages, sorted
}

// idsInText is the most ids that the text of an error has.
const idsInText = 100

// Error implements error.
func (e *UnconfirmedError) Error() string {
	ids := strings.Join(e.IDs[:min(len(e.IDs), idsInText)], ", ")
	if len(e.IDs) > idsInText {
		ids += fmt.Sprintf(" and %d more", len(e.IDs)-idsInText)
	}
	return "txn: these commits are not confirmed, so their messages may only come if another producer of the group answers the broker's checks: " + ids
}

// Unwrap returns [ErrUnknown].
func (e *UnconfirmedError) Unwrap() error { return ErrUnknown }

// The times of a broker with default settings.
const (
	defaultImmunity = 6 * time.Second  // transactionTimeOut
	checkInterval   = 30 * time.Second // transactionCheckInterval
)

const (
	// awaitCheckFor is how long Close waits for a check after the immunity of a transaction: one round, and time to answer.
	awaitCheckFor = checkInterval + 5*time.Second
	// forgetCommitAfter is how long a running producer remembers a commit after that immunity. By then the
	// broker has made all its checks (transactionCheckMax).
	forgetCommitAfter = 15 * checkInterval
)

// unconfirmed has the commits whose messages only come if a producer of the group answers a check.
type unconfirmed struct {
	immunity time.Duration

	mu        sync.Mutex           // guards all below
	checkable map[string]time.Time // by id: when its immunity has ended at the latest
	byAge     fifo.Queue[string]   // also has those that were confirmed since
	confirmed chan struct{}        // has one slot
}

func newUnconfirmed(immunity time.Duration) *unconfirmed {
	return &unconfirmed{immunity: max(immunity, defaultImmunity), checkable: map[string]time.Time{}, confirmed: make(chan struct{}, 1)}
}

func (u *unconfirmed) add(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forgetOld()
	u.checkable[id] = time.Now().Add(u.immunity)
	u.byAge.Push(id)
}

// forgetOld keeps the memory of a producer bounded whose checks go to others. u.mu is held.
func (u *unconfirmed) forgetOld() {
	for u.byAge.Len() > 0 && time.Since(u.checkable[u.byAge.First()]) > forgetCommitAfter {
		delete(u.checkable, u.byAge.Pop())
	}
}

// confirm is called when a broker has taken Commit as the answer to a check.
func (u *unconfirmed) confirm(id string) {
	u.mu.Lock()
	delete(u.checkable, id)
	none := len(u.checkable) == 0
	u.mu.Unlock()
	if none {
		run.Kick(u.confirmed)
	}
}

// await waits until all commits are confirmed, their checks are overdue, or ctx ends. It returns those that are left.
func (u *unconfirmed) await(ctx context.Context) error {
	u.mu.Lock()
	u.forgetOld()
	var last time.Time
	for _, at := range u.checkable {
		if at.After(last) {
			last = at
		}
	}
	u.mu.Unlock()
	if last.IsZero() {
		return nil
	}
	run.Waiting(ctx)
	ctx, cancel := context.WithDeadline(ctx, last.Add(awaitCheckFor))
	defer cancel()
	for {
		u.mu.Lock()
		left := slices.Sorted(maps.Keys(u.checkable))
		u.mu.Unlock()
		if len(left) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return &UnconfirmedError{IDs: left}
		}
		select {
		case <-u.confirmed:
		case <-ctx.Done():
		}
	}
}
