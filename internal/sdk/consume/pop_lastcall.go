package consume

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// A popped message can be past its attempts without having failed: members have given it back, or have died while they
// had it. The count does not tell whether it was the cause. So it gets a last call, alone, which is recorded at its broker.
// If it comes again and the record is still there, the process has ended during that call, and it becomes a dead letter.
//
// gRPC has no request for the record. There the proxy makes the dead letter when the group's attempts are used up, and the
// last calls let the other messages succeed before that.

const (
	// acksWait bounds the wait for earlier acknowledgements before a last call.
	acksWait = time.Second
	// longestShuffle bounds the random wait of a last call that cannot be recorded.
	longestShuffle = 500 * time.Millisecond
)

var errEndedProcess = errors.New("the process ended during the last call for this message, in which no other was handled")

// lastCall is the origin of a page with one such message.
type lastCall struct{ *receipt }

var _ dispatch.LastCall = lastCall{}

// needsLastCall reports whether a message has been delivered more often than it has attempts.
func (s *poppedTopic) needsLastCall(v *rocketmq.MessageView) bool {
	return v.Attempt > 1 && !s.c.role.orderly && !isDeadLetter(v) && s.src.PastLastAttempt(v)
}

// record returns where the call is recorded, or false if that is impossible.
func (l lastCall) record() (offset.Queue, bool) {
	t := l.s.topic
	return t.start.Queue(rocketmq.Queue{Topic: t.name, Broker: l.last.Queue.Broker}), l.s.hasRemoting && !t.static()
}

// Delay implements [dispatch.LastCall]. Without a record, a message ends the process again and again, and
// the others must not always wait behind it.
func (l lastCall) Delay() time.Duration {
	if _, ok := l.record(); ok {
		return 0
	}
	return rand.N(longestShuffle)
}

// BeforeCall implements [dispatch.LastCall].
func (l lastCall) BeforeCall(ctx context.Context) error {
	s, v := l.s, l.last.MessageView
	s.awaitAcks(ctx)
	if at, ok := l.record(); ok {
		ctx, cancel := context.WithTimeout(ctx, s.c.requestTimeout())
		defer cancel()
		switch unfinished, err := at.BeginLastCall(ctx, v.ID); {
		case err != nil:
			s.c.log.Warn("a last call is not recorded, so the message comes again if it ends the process", "message", v, "err", err)
		case unfinished:
			return errEndedProcess
		}
	}
	s.c.log.Warn("a message is past its attempts without having failed, so it gets a last call, alone", "message", v)
	return nil
}

// AfterCall implements [dispatch.LastCall].
func (l lastCall) AfterCall() {
	at, ok := l.record()
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(l.ctx), l.s.c.requestTimeout())
	defer cancel()
	if err := at.EndLastCall(ctx, l.last.ID); err != nil {
		l.s.c.log.Warn("the record of a last call is not removed, so the message becomes a dead letter if it comes again", "message", l.last.MessageView, "err", err)
	}
}

// awaitAcks lets the results of earlier calls reach the brokers, in case the next call ends the process.
func (s *poppedTopic) awaitAcks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, acksWait)
	defer cancel()
	for len(s.requests.unanswered()) > 0 && clock.Sleep(ctx, clock.Real(), skipLook) {
	}
}
