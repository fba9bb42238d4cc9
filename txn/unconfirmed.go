package txn

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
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
	// awaitCheckFor is how long Close waits for a check after the immunity of a transaction. Apache's proxy
	// can take 20 s to register a group, and the broker's next round comes after that.
	awaitCheckFor = 20*time.Second + checkInterval
	// forgetCommitAfter is how long a running producer remembers a commit about which it was not asked, after that
	// immunity. By then the broker has made all its checks (transactionCheckMax).
	forgetCommitAfter = 15 * checkInterval
	// roundTime is how far apart the checks of one round may arrive.
	roundTime = 2 * time.Second
)

// unconfirmed has the commits whose messages only come if a producer of the group answers a check.
type unconfirmed struct {
	immunity  time.Duration
	confirmed chan struct{} // has one slot
	awaited   atomic.Bool

	mu      sync.Mutex // guards all below
	commits map[string]*openCommit
	byAge   fifo.Queue[string]   // also has the ids of commits that were confirmed since
	rounds  map[string]lastCheck // by the address of the broker
}

type openCommit struct {
	broker    string    // its address
	offset    int64     // among that broker's half messages
	checkable time.Time // when its immunity has ended at the latest
	asked     bool      // a check has come here
}

// lastCheck says how far a broker has come. It checks half messages in the order of their offsets.
type lastCheck struct {
	offset int64
	at     time.Time
}

func newUnconfirmed(immunity time.Duration) *unconfirmed {
	return &unconfirmed{
		immunity: max(immunity, defaultImmunity), confirmed: make(chan struct{}, 1),
		commits: map[string]*openCommit{}, rounds: map[string]lastCheck{},
	}
}

func (u *unconfirmed) add(d *send.Decision) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forgetOld()
	u.commits[d.ID] = &openCommit{broker: d.Addr, offset: d.HalfOffset, checkable: time.Now().Add(u.immunity)}
	u.byAge.Push(d.ID)
}

// forgetOld bounds the memory of a producer whose checks go to others. u.mu is held.
func (u *unconfirmed) forgetOld() {
	for u.byAge.Len() > 0 {
		c := u.commits[u.byAge.First()]
		if c != nil && time.Since(c.checkable) <= forgetCommitAfter {
			return
		}
		if id := u.byAge.Pop(); c != nil && !c.asked {
			delete(u.commits, id)
		}
	}
}

// noteCheck is called for each check that arrives, whoever has sent its transaction. A proxy does not name
// the broker, so it is known by the address in the half message.
func (u *unconfirmed) noteCheck(id, broker string, offset int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if c := u.commits[id]; c != nil {
		c.asked = true
	}
	u.rounds[broker] = lastCheck{max(offset, u.rounds[broker].offset), time.Now()}
}

// confirm is called when a broker has taken Commit as the answer to a check.
func (u *unconfirmed) confirm(id string) {
	u.mu.Lock()
	delete(u.commits, id)
	none := len(u.commits) == 0
	u.mu.Unlock()
	if none {
		run.Kick(u.confirmed)
	}
}

// left returns the ids of the commits that are still open, and when the last of them can be checked. A commit
// that the broker has passed without asking here was confirmed after all, or has gone to another producer of the group.
func (u *unconfirmed) left() (ids []string, checkable time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forgetOld()
	for id, c := range u.commits {
		round := u.rounds[c.broker]
		if !c.asked && round.offset > c.offset && time.Since(round.at) >= roundTime {
			continue
		}
		ids = append(ids, id)
		if c.checkable.After(checkable) {
			checkable = c.checkable
		}
	}
	return ids, checkable
}

// await waits until no commit is open, their checks are overdue, or ctx ends. It returns those that are left.
// Only the first call does that, because no check is answered after it.
func (u *unconfirmed) await(ctx context.Context) error {
	ids, checkable := u.left()
	if u.awaited.Swap(true) || len(ids) == 0 {
		return nil
	}
	run.Waiting(ctx)
	ctx, cancel := context.WithDeadline(ctx, checkable.Add(awaitCheckFor))
	defer cancel()
	for len(ids) > 0 {
		if ctx.Err() != nil {
			slices.Sort(ids)
			return &UnconfirmedError{IDs: ids}
		}
		select {
		case <-u.confirmed:
		case <-time.After(roundTime / 2):
		case <-ctx.Done():
		}
		ids, _ = u.left()
	}
	return nil
}
