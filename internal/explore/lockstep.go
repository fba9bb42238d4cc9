package explore

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// realTime limits waits that must not let virtual time pass, because the waiting goroutine may hold a mutex. Its ticker is made
// outside of any bubble of testing/synctest.
type realTime struct {
	ticker *time.Ticker
	ticks  int // in the limit
}

const realTick = 5 * time.Millisecond

func newRealTime(limit time.Duration) realTime {
	return realTime{time.NewTicker(realTick), int(limit / realTick)}
}

// wait reports whether it has received from c within the limit.
func (t realTime) wait(c <-chan struct{}) bool {
	for range t.ticks {
		select {
		case <-c:
			return true
		case <-t.ticker.C:
		}
	}
	return false
}

// A lockstep makes two calls begin their nth operations together, so that both read before either writes. Without it, the
// scheduler would decide whether a race shows.
type lockstep struct {
	realTime realTime
	moved    [2]chan struct{} // for each call, signalled when the other one moves

	mu    sync.Mutex // guards calls
	calls [2]lockstepCall
}

type lockstepCall struct {
	reached  int // operations
	returned bool
	// blocked says that the call has not moved since the other one gave up waiting for it. It may wait for a lock or a
	// connection that the other one has.
	blocked bool
}

func newLockstep(t realTime) *lockstep {
	return &lockstep{realTime: t, moved: [2]chan struct{}{make(chan struct{}, 1), make(chan struct{}, 1)}}
}

// handle runs call 0 or 1.
func (l *lockstep) handle(ctx context.Context, i int, handler func(context.Context) error) error {
	defer l.move(i, func(c *lockstepCall) { c.returned = true })
	return handler(observeContext(ctx, func(u use) view {
		if u.pauses {
			l.move(i, func(c *lockstepCall) { c.reached++ })
			l.awaitOther(i)
		}
		return asItIs
	}))
}

func (l *lockstep) move(i int, change func(*lockstepCall)) {
	l.mu.Lock()
	change(&l.calls[i])
	l.calls[i].blocked = false
	l.mu.Unlock()
	run.Kick(l.moved[1-i])
}

func (l *lockstep) awaitOther(i int) {
	gaveUp := false
	for {
		l.mu.Lock()
		other := &l.calls[1-i]
		other.blocked = other.blocked || gaveUp
		proceed := other.returned || other.blocked || other.reached >= l.calls[i].reached
		l.mu.Unlock()
		if proceed {
			return
		}
		gaveUp = !l.realTime.wait(l.moved[i])
	}
}
