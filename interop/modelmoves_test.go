package interop

import (
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// judgeMoves compares the copies that a group has made in the overflow topic with the stored messages.
func (l *ledger) judgeMoves(group string, stored []storedMessage, copies []*rocketmq.MessageView) (compared int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	excused := l.disturbedLocked(group, repeats|cut|lostResponse|delay, l.began, time.Now())
	originals := map[int]int{}
	for _, m := range stored {
		originals[m.number]++
	}
	type attempt struct{ number, attempt int }
	moves := map[attempt]int{}
	for _, m := range copies {
		if m.Properties.Get(wire.PropMovedBy) != group {
			continue
		}
		compared++
		n := numberOf(m.Body)
		moves[attempt{n, m.Attempt}]++
		resent := isGivenUp(n) // It begins with its first attempt again.
		if moves[attempt{n, m.Attempt}] > originals[n] && !excused && !resent {
			return compared, fmt.Errorf("%s has moved message %d twice for attempt %d", group, n, m.Attempt)
		}
	}
	return compared, nil
}
