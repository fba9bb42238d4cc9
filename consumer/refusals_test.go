package consumer_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// setRetryQueues sets the retryQueueNums of group G, as only Apache's tools can.
func setRetryQueues(t *testing.T, b *testbroker.Cluster, n int32) {
	t.Helper()
	group := wire.NewSubscriptionGroup("G")
	group.RetryQueues, group.RetryMaxTimes = n, 2
	_, err := admin.New(b.Client(t)).Do(t.Context(), "broker-a", admin.Request{Code: wire.ReqUpdateAndCreateSubscriptiongroup, Body: group.AppendJSON(nil)})
	require.NoError(t, err)
}

// hideGroup keeps members from reading the settings of their group, as a proxy does.
func hideGroup(b *testbroker.Cluster) {
	b.On(testbroker.Op(wire.ReqGetSubscriptiongroupConfig)).Reply(rocketmq.CodeNoPermission, "no")
}

// With retryQueueNums=0, brokers confirm a send-back and store nothing.
func TestGroupWithoutRetryQueues(t *testing.T) {
	for name, hidden := range map[string]bool{"known": false, "hidden": true} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				setRetryQueues(t, b, 0)
				if hidden {
					hideGroup(b)
				}
				sendMany(t, b.Client(t), "T", 0, 1)
				var calls sequence
				b.Run(t, newPush(t, b.Client(t), noReasons, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					calls.add(m)
					return errNo
				})))
				time.Sleep(3 * time.Minute)
				require.Equal(t, "0 0#2 0#3", calls.String())
				require.Len(t, b.DeadLetters("G"), 1)
			})
		})
	}
}

// Nor is a send-back the last resort there, if the member's own copy is forbidden.
func TestForbiddenCopyIsNotDropped(t *testing.T) {
	for queues, finished := range map[int32]bool{0: false, 1: true} {
		virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
			setRetryQueues(t, b, queues)
			hideGroup(b)
			sendMany(t, b.Client(t), "T", 0, 1)
			b.On(testbroker.SendMessage).Reply(rocketmq.CodeNoPermission, "no")
			c := start(t, newPush(t, b.Client(t), subscribeT(func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(errNo) })))
			time.Sleep(time.Minute)
			require.Equal(t, finished, len(b.DeadLetters("G")) == 1)
			require.Equal(t, finished, health(t, c, 0).Committed == 1)
			require.NoError(t, c.stop())
		})
	}
}

func TestDeadLetterOfSimpleWithoutRetryQueues(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		setRetryQueues(t, b, 0)
		sendMany(t, b.Client(t), "T", 0, 1)
		c, err := consumer.NewSimple(b.Client(t), "G", consumer.FromTopic("T", selector.All()), consumer.WithMaxAttempts(1))
		require.NoError(t, err)
		_, err = c.Receive(t.Context(), 1, 10*time.Second)
		require.NoError(t, err)
		_, err = c.Receive(within(t, time.Minute), 1, 10*time.Second)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Len(t, b.DeadLetters("G"), 1)
	})
}

// Apache's brokers create the retry topic of such a group without queues. The message then keeps its pauses in the process.
func TestRetryTopicWithoutQueues(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.setRoute("%RETRY%G", routeTo(0, "b="+fakeBroker))
		b.put("T", 0, "m")
		s := newSchedule(time.Now, 10*time.Second, 30*time.Second)
		c := start(t, newPush(t, b.client(), consumer.WithMaxAttempts(3), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			_ = s.handle(ctx, m) // only for the time
			return errNo
		})))
		synctest.Sleep(time.Minute)
		s.requireKept(t)
		require.NoError(t, c.stop())
		require.Empty(t, b.sendBacks)
		require.Len(t, b.sends, 1)
		require.Equal(t, "%DLQ%G", b.sends[0].topic)
	})
}

// Brokers of 5.x refuse an empty body, even in their own copy.
func TestFailedMessageWithoutBody(t *testing.T) {
	for name, failure := range map[string]error{"retry": errNo, "dead letter": consumer.DeadLetter(errNo)} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.put("T", 0, "")
				c := start(t, newPush(t, b.client(), subscribeT(func(context.Context, *rocketmq.MessageView) error { return failure })))
				synctest.Wait()
				require.NoError(t, c.stop())
				require.Empty(t, b.sendBacks)
				require.Len(t, b.sends, 1)
				require.Equal(t, "\x78\x9c\x03\x00\x00\x00\x00\x01", b.sends[0].body)
				require.EqualValues(t, wire.SysCompressed|wire.SysCompressionZLIB, b.sends[0].h.SysFlag)
			})
		})
	}
}

// A dead letter that brokers refuse for what it is stays unfinished, and is not sent again and again.
func TestIllegalDeadLetterIsNotRepeated(t *testing.T) {
	for name, kind := range handlerKinds {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendMany(t, b.Client(t), "T", 0, 1)
				refusal := b.On(testbroker.SendMessage, testbroker.SendBack).Reply(rocketmq.CodeMessageIllegal, "too large")
				var log logtest.Log
				var calls atomic.Int32
				giveUp := func(context.Context, *rocketmq.MessageView) error {
					calls.Add(1)
					return consumer.DeadLetter(errNo)
				}
				c := start(t, kind(t, b.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelError))), giveUp, nil))
				time.Sleep(5 * time.Minute)
				require.LessOrEqual(t, refusal.Hits(), 3, "with the reason, as a send-back, and without the reason")
				require.EqualValues(t, 1, calls.Load())
				require.Equal(t, 1, strings.Count(log.String(), "holds up its queue"))
				require.NoError(t, c.stop())

				refusal.Remove()
				b.Run(t, kind(t, b.Client(t), giveUp, nil))
				time.Sleep(time.Minute)
				require.Len(t, b.DeadLetters("G"), 1, "the next owner stores it")
			})
		})
	}
}
