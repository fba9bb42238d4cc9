package console

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// An address may fail to log in loginBurst times, and then once per loginEvery.
const (
	loginBurst   = 5
	loginEvery   = 10 * time.Second
	maxThrottled = 4096 // addresses; with more, new ones have to wait
)

// throttle limits failed logins. An attempt counts as failed until it is refunded, so parallel
// attempts gain nothing.
type throttle struct {
	mu      sync.Mutex
	clearAt map[netip.Addr]time.Time // when all failures are forgotten
}

func newThrottle() *throttle { return &throttle{clearAt: map[netip.Addr]time.Time{}} }

// allow reports whether an attempt may be made, and counts it.
func (t *throttle) allow(remote string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.clearAt, func(_ netip.Addr, at time.Time) bool { return !at.After(now) })
	at, known := t.clearAt[source(remote)]
	if !known {
		at = now
	}
	at = at.Add(loginEvery)
	if at.Sub(now) > loginBurst*loginEvery || !known && len(t.clearAt) >= maxThrottled {
		return false
	}
	t.clearAt[source(remote)] = at
	return true
}

// refund takes back one attempt.
func (t *throttle) refund(remote string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, known := t.clearAt[source(remote)]; known {
		t.clearAt[source(remote)] = at.Add(-loginEvery)
	}
}

// source returns the host that failures from host:port count for.
func source(remote string) netip.Addr {
	addr, _ := netip.ParseAddrPort(remote) // malformed ones share the zero value
	return remoting.Host(addr.Addr())
}
