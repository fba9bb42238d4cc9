package consumer_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A retry comes although its pause would end together with the invisible time, or begins in the millisecond
// of the POP. No request loses it even for a moment, so one for each message is enough.
func TestPopRetryDoesNotAcknowledgeItself(t *testing.T) {
	for _, takes := range []time.Duration{0, 12 * time.Millisecond, 5 * time.Second} {
		t.Run(takes.String(), func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 4, modulo(1))
				changes := b.On(testbroker.ChangeInvisible).Observe(func(*testbroker.Call) {})
				var got received
				b.Run(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
					if m.Attempt > 1 {
						return got.handle(ctx, m)
					}
					time.Sleep(takes)
					return consumer.RetryAfter(30*time.Second-takes, errRandom)
				})))
				time.Sleep(time.Minute)
				require.Equal(t, 4, got.count())
				require.Equal(t, 4, changes.Hits())
			}, knob.ApachePOP())
		})
	}
}

// Messages that are given back in the millisecond of their POP reach another member.
func TestPopGiveBackDoesNotAcknowledgeItself(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var got received
		c := newPop(t, b.Client(t), subscribeT(got.handle))
		b.Run(t, c)
		held := b.On(testbroker.PopMessage).AfterApply().Hold()
		sendKeyed(t, b, 3, modulo(1))
		require.NoError(t, held.Wait(t.Context(), 1))
		require.NoError(t, c.Pause("T"))
		held.Release()
		held.Remove()
		time.Sleep(time.Second)
		b.Run(t, newPop(t, b.Client(t), subscribeT(got.handle)))
		time.Sleep(time.Minute)
		require.Len(t, got.bodies(), 3)
	}, knob.ApachePOP())
}

// A request that is delayed into the millisecond in which it acknowledges itself is made up for, also
// if the caller has stopped waiting for it.
func TestSimpleExtendDoesNotAcknowledgeItself(t *testing.T) {
	for _, patience := range []time.Duration{time.Minute, time.Second / 2} {
		t.Run(patience.String(), func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 1, modulo(1))
				s := newSimple(t, b.Client(t), fromT)
				m := receive(t, s, 1, 10*time.Second)[0]
				b.On(testbroker.ChangeInvisible).Times(1).Delay(time.Second)
				require.Equal(t, patience < time.Second, m.Extend(within(t, patience), 9*time.Second) != nil)
				again, err := s.Receive(within(t, time.Minute), 1, time.Minute)
				require.NoError(t, err)
				require.Equal(t, []string{"0#2"}, attemptsOf(again))
			}, knob.ApachePOP())
		})
	}
}

// At a broker with a coarse clock, a change replaces the checkpoint of all messages of the POP.
func TestSimpleExtendAtCoarseClock(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 3, modulo(1))
		s := newSimple(t, b.Client(t), fromT)
		got := receive(t, s, 3, 10*time.Second)
		require.NoError(t, got[1].Ack(t.Context()))
		// With an earlier pop time in the handle, the new checkpoint gets the real one.
		popTime := b.Now().UnixMilli()
		b.On(testbroker.ChangeInvisible).Times(1).Corrupt(func(frame []byte) []byte {
			return bytes.Replace(frame, fmt.Append(nil, popTime), fmt.Append(nil, popTime-1), 1)
		})
		require.NoError(t, got[0].Extend(t.Context(), 20*time.Second))
		b.Advance(time.Minute)
		again, err := s.Receive(within(t, time.Minute), 3, time.Minute)
		require.NoError(t, err)
		require.ElementsMatch(t, []string{"0#2", "2#2"}, attemptsOf(again))
	}, knob.ApachePOP(), testbroker.ManualClock(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)))
}
