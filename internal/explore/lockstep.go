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
	ticker  *time.Ticker
	virtual bool
}

const realTick = 2 * time.Millisecond

// A wake says why a wait has ended.
type wake int

const (
	received   wake = iota
	allBlocked      // in a bubble, nothing else can run
	limitPassed
)

// wait receives from c, unless that is not going to happen soon.
func (t realTime) wait(c <-chan struct{}) wake {
	limit := 200 * time.Millisecond // A database server may have to open a connection.
	var label []byte
	if t.virtual {
		limit = time.Second // It is rarely reached.
		label = bubbleLabel()
	}
	for range limit / realTick {
		select {
		case <-c:
			return received
		case <-t.ticker.C:
		}
		if t.virtual && othersAreBlocked(label) {
			select {
			case <-c:
				return received
			default:
				return allBlocked
			}
		}
	}
	return limitPassed
}

// A lockstep makes two calls alternate, one operation at a time, so that both read before either writes. Without it, the
// scheduler would decide whether a race shows, and who wins it.
type lockstep struct {
	realTime realTime
	moved    [2]chan struct{} // for each call, signalled when the other one moves

	mu    sync.Mutex // guards the fields below
	next  int        // the call that may continue
	calls [2]lockstepCall
}

type lockstepCall struct {
	returned bool
	// slow says that the call has not moved since the limit of a wait for it has passed. It may wait for a lock of a
	// database that the other call has.
	slow bool
}

func newLockstep(t realTime) *lockstep {
	return &lockstep{realTime: t, moved: [2]chan struct{}{make(chan struct{}, 1), make(chan struct{}, 1)}}
}

// handle runs call 0 or 1. Call 0 begins.
func (l *lockstep) handle(ctx context.Context, i int, handler handlerCall) error {
	defer l.yield(i, true)
	l.awaitOther(i)
	return handler(observeContext(ctx, func(u use) view {
		if u.pauses {
			l.yield(i, false)
			l.awaitOther(i)
		}
		return asItIs
	}))
}

// yield lets the other call continue.
func (l *lockstep) yield(i int, returned bool) {
	l.mu.Lock()
	l.next = 1 - i
	l.calls[i] = lockstepCall{returned: returned}
	l.mu.Unlock()
	run.Kick(l.moved[1-i])
}

// awaitOther returns when the other call has yielded, or is blocked.
func (l *lockstep) awaitOther(i int) {
	for {
		l.mu.Lock()
		other := l.calls[1-i]
		proceed := l.next == i || other.returned || other.slow
		l.mu.Unlock()
		if proceed {
			return
		}
		switch l.realTime.wait(l.moved[i]) {
		case limitPassed:
			l.mu.Lock()
			l.calls[1-i].slow = true
			l.mu.Unlock()
		case allBlocked:
			// If the other call sleeps, an equal sleep of this call must not end in the same instant.
			if i == 1 && timeCanPass() {
				<-time.After(time.Nanosecond)
			}
			return
		}
	}
}
