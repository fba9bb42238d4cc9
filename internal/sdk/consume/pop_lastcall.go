package consume

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// A popped message can be past its attempts without having failed: members have given it back, or have died while they
// had it. The count does not tell whether it was the cause. So it gets a last call, alone, which is recorded at its broker.
// If it comes again and the record is still there, the process has ended during that call, and it becomes a dead letter.
// Other calls resume beside a long last call. If the process then ends, the next last call stays alone, however long it takes.
//
// gRPC has no request for the record. There the proxy makes the dead letter when the group's attempts are used up, and the
// last calls let the other messages succeed before that.

const (
	// acksWait bounds the wait for earlier acknowledgements before a last call.
	acksWait = time.Second
	// longestShuffle bounds the random wait of a last call that cannot be recorded.
	longestShuffle = 500 * time.Millisecond
)

var errEndedProcess = errors.New("the process ended during the last call for this message, in which its consumer handled no other")

// lastCall is the origin of a page with one such message.
type lastCall struct {
	*receipt
	ended atomic.Bool
	turn  run.Turn // for the requests about the record
}

var _ dispatch.LastCall = (*lastCall)(nil)

// needsLastCall reports whether a message has been delivered more often than it has attempts.
func (s *poppedTopic) needsLastCall(v *rocketmq.MessageView) bool {
	return v.Attempt > 1 && retrypolicy.Decide(s.factsOf(v, retrypolicy.Redelivered)).Kind == retrypolicy.LastCall
}

// place returns where the call is recorded, or false if that is impossible.
func (l *lastCall) place() (offset.Queue, bool) {
	t := l.s.topic
	at := t.start.Queue(rocketmq.Queue{Topic: t.name, Broker: l.last.Queue.Broker}).Within(l.s.c.requestTimeout())
	return at, l.s.src.Traits().ReportsOffsets && !t.static()
}

// Pending implements [dispatch.LastCall].
func (l *lastCall) Pending() bool { return !l.ended.Load() }

// Prepare implements [dispatch.LastCall].
func (l *lastCall) Prepare(ctx context.Context) (mustBeAlone bool, err error) {
	at, ok := l.place()
	if !ok { // The message may end the process again and again, so the others must not always wait behind it.
		clock.Sleep(ctx, clock.Real(), rand.N(longestShuffle))
		return false, nil
	}
	earlier, _ := at.LastCall(ctx, l.last.ID) // Record warns if the broker does not respond.
	if earlier == offset.CallAlone {
		return false, errEndedProcess
	}
	return earlier == offset.CallShared, nil
}

// Record implements [dispatch.LastCall].
func (l *lastCall) Record(ctx context.Context, alone bool) {
	s, v := l.s, l.last.MessageView
	if s.lastCall.Swap(l) != l {
		s.awaitAcks(ctx)
		s.c.log.Warn("a message is past its attempts without having failed, so it gets a last call", "message", v, "alone", alone)
	}
	state := offset.CallShared
	if alone {
		state = offset.CallAlone
	}
	if err := l.commit(state); err != nil {
		s.c.log.Warn("a last call is not recorded, so the message comes again if it ends the process", "message", v, "err", err)
	}
}

// End implements [dispatch.LastCall]. A member that closes calls it, too, because its process may end before the call does.
func (l *lastCall) End() {
	if l.ended.Swap(true) {
		return
	}
	if err := l.commit(offset.NoCall); err != nil {
		l.s.c.log.Warn("the record of a last call is not removed, so the message becomes a dead letter if it comes again", "message", l.last.MessageView, "err", err)
	}
	l.s.lastCall.CompareAndSwap(l, nil)
}

// commit is not cancelled with the call, or a later request could overtake it.
func (l *lastCall) commit(state offset.LastCall) error {
	l.turn.Take()
	defer l.turn.Release()
	at, ok := l.place()
	if !ok || state != offset.NoCall && l.ended.Load() {
		return nil
	}
	return at.CommitLastCall(context.WithoutCancel(l.ctx), l.last.ID, state)
}

// awaitAcks lets the results of earlier calls reach the brokers, in case the next call ends the process.
func (s *poppedTopic) awaitAcks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, acksWait)
	defer cancel()
	for len(s.requests.unanswered()) > 0 && clock.Sleep(ctx, clock.Real(), skipLook) {
	}
}
