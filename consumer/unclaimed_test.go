package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// handlerCall is a call of the handler that is subscribed to topic handler.
type handlerCall struct {
	handler, topic string
	attempt        int
}

// failsOnce subscribes to a topic with a handler that reports its calls and fails the
// first attempt.
func failsOnce(topic string, calls chan<- handlerCall) consumer.HandlerOption {
	return consumer.Subscribe(topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		calls <- handlerCall{topic, m.Topic, m.Attempt}
		if m.Attempt == 1 {
			return errNo
		}
		return nil
	}))
}

// A topic can be written with its namespace. Its handler receives the retries, too.
func TestRetriesOfTopicsWithNamespace(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"", "ns%"} {
		t.Run(fmt.Sprintf("prefix %q", prefix), func(t *testing.T) {
			t.Parallel()
			b := testbroker.New(t, testbroker.Topic("ns%first", 1), testbroker.Topic("ns%second", 1), testbroker.ManualClock(clusterStart))
			cl := b.Client(t, rocketmq.WithNamespace("ns"))
			sendRaw(t, cl, "second", 0, "m")
			first, second := prefix+"first", prefix+"second"
			calls := make(chan handlerCall, 4)
			c := start(t, newPush(t, cl, earliest, failsOnce(first, calls), failsOnce(second, calls)))
			require.Equal(t, handlerCall{second, "second", 1}, next(t, calls))
			_, err := b.AdvanceToNext(t.Context())
			require.NoError(t, err)
			require.Equal(t, handlerCall{second, "second", 2}, next(t, calls))
			require.NoError(t, c.stop())
		})
	}
}

func TestTopicTwiceInNamespace(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		cl := b.client(rocketmq.WithNamespace("ns"))
		_, err := consumer.NewPush(cl, "G", failsOnce("T", nil), failsOnce("ns%T", nil))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, `"T" is already subscribed`)
	})
}

// During a rolling deployment, a member without the new topic gets its retries. It does
// not call the handler of another topic, and leaves the message to a member that
// subscribes to the topic. The attempt count does not increase.
func TestRetriesDuringRollingDeployment(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("old", 1), testbroker.Topic("new", 1), testbroker.ManualClock(clusterStart))
	logs := &logRecords{}
	calls := make(chan handlerCall, 8)
	fresh := start(t, newPush(t, b.Client(t), earliest, failsOnce("old", calls), failsOnce("new", calls)))
	sendRaw(t, b.Client(t), "new", 0, "m")
	require.Equal(t, handlerCall{"new", "new", 1}, next(t, calls))
	require.Eventually(t, func() bool { return b.Delayed() == 1 }, eventTimeout, time.Millisecond)
	require.NoError(t, fresh.stop())

	before := start(t, newPush(t, b.Client(t, logs.option()), failsOnce("old", calls)))
	for _, want := range []time.Duration{10 * time.Second, 10 * time.Second, 30 * time.Second} {
		waited, err := b.AdvanceToNext(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, waited)
		require.Eventually(t, func() bool { return b.Delayed() == 1 }, eventTimeout, time.Millisecond)
	}
	require.NotZero(t, logs.times("retried messages of a topic that is not subscribed, leaving them to other members"))
	require.NoError(t, before.stop())
	require.Zero(t, b.Lag("G", "%RETRY%G"))

	fresh = start(t, newPush(t, b.Client(t), failsOnce("old", calls), failsOnce("new", calls)))
	_, err := b.AdvanceToNext(t.Context())
	require.NoError(t, err)
	require.Equal(t, handlerCall{"new", "new", 2}, next(t, calls), "unclaimed retries do not count as attempts")
	require.NoError(t, fresh.stop())
	require.Empty(t, calls)
	require.Empty(t, b.DeadLetters("G"))
}

// With several brokers, an unclaimed message moves from broker to broker until it
// reaches a member that subscribes to its topic.
func TestUnclaimedRetryReachesRightMember(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Brokers(3), testbroker.Topic("old", 1), testbroker.Topic("new", 1), testbroker.Topic("%RETRY%G", 1),
		testbroker.ManualClock(clusterStart))
	calls := make(chan handlerCall, 8)
	var members []*running
	for _, topics := range [][]string{{"old"}, {"old"}, {"old", "new"}} {
		var opts []consumer.PushOption
		for _, name := range topics {
			opts = append(opts, failsOnce(name, calls))
		}
		members = append(members, start(t, newPush(t, b.Client(t), opts...)))
	}
	require.Eventually(t, func() bool {
		for _, c := range members {
			if n := len(slices.DeleteFunc(c.Health().Queues, func(q consumer.QueueHealth) bool { return q.Queue.Topic != "%RETRY%G" })); n != 1 {
				return false
			}
		}
		return true
	}, eventTimeout, time.Millisecond, "each has the retry queue of one broker")
	sendRaw(t, b.Client(t), "%RETRY%G", 0, "m", wire.PropRetryTopic, "new")
	hops := 0
	require.Eventually(t, func() bool {
		if len(calls) > 0 {
			return true
		}
		if b.Delayed() == 1 {
			b.Advance(30 * time.Second)
			hops++
		}
		return false
	}, eventTimeout, time.Millisecond)
	require.Equal(t, handlerCall{"new", "new", 1}, next(t, calls))
	require.LessOrEqual(t, hops, 3, "two moves, and perhaps the retry of the failed call")
	for _, c := range members {
		require.NoError(t, c.stop())
	}
}

// No member subscribes to the topic any more. Its retries are kept for hours and then
// become dead letters.
func TestRetriesWithoutSubscriber(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.ManualClock(clusterStart))
	calls := make(chan handlerCall, 8)
	c := start(t, newPush(t, b.Client(t), consumer.WithMaxAttempts(3), failsOnce("T", calls)))
	sendRaw(t, b.Client(t), "%RETRY%G", 0, "m", wire.PropRetryTopic, "gone", wire.PropTags, "a")
	var waited time.Duration
	for range 16 {
		require.Eventually(t, func() bool { return b.Delayed() == 1 }, eventTimeout, time.Millisecond)
		d, err := b.AdvanceToNext(t.Context())
		require.NoError(t, err)
		waited += d
	}
	require.Eventually(t, func() bool { return len(b.DeadLetters("G")) == 1 }, eventTimeout, time.Millisecond)
	require.Greater(t, waited, 4*time.Hour)
	require.NoError(t, c.stop())
	dead := b.DeadLetters("G")[0]
	require.Equal(t, "m", string(dead.Body))
	require.Equal(t, "gone", dead.Properties.Get("RETRY_TOPIC"))
	require.Empty(t, dead.Properties.User())
	require.Empty(t, calls)
	require.Zero(t, b.Lag("G", "%RETRY%G"))
}

// Ordered consumers do not use the retry topic, but an operator may send dead letters
// there again. Those of other topics are returned to the broker.
func TestOrderedRetriesOfUnsubscribedTopic(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("%RETRY%G", 1)
		b.put("%RETRY%G", 0, "foreign", withProps("RETRY_TOPIC", "U"))
		b.put("%RETRY%G", 0, "ours", withProps("RETRY_TOPIC", "T"))
		b.put("%RETRY%G", 0, "foreign", withProps("RETRY_TOPIC", "U"))
		var o sequence
		c := start(t, newOrdered(t, b.client(), subscribeT(o.handle)))
		synctest.Wait()
		require.Equal(t, "ours", o.String())
		require.Equal(t, []int{0, 2}, b.deadLetters())
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, b.stored("%RETRY%G", 0))
	})
}

// If no broker accepts an unclaimed message, the consumer keeps it and handles others.
func TestUnclaimedRetryIsRejected(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("%RETRY%G", 1)
		b.put("%RETRY%G", 0, "foreign", withProps("RETRY_TOPIC", "U"), func(r *wire.Record) { r.ReconsumeTimes = 2 })
		b.put("%RETRY%G", 0, "ours", withProps("RETRY_TOPIC", "T"))
		b.on(wire.ReqSendMessageV2, reject)
		var got received
		c := start(t, newPush(t, b.client(), subscribeT(got.handle)))
		synctest.Sleep(time.Minute)
		require.Equal(t, map[string]int{"ours": 1}, got.bodies())
		require.Zero(t, b.stored("%RETRY%G", 0))
		b.on(wire.ReqSendMessageV2, func(*remoting.Request) bool { return false })
		synctest.Sleep(10 * time.Second)
		require.Len(t, b.sends, 1)
		require.EqualValues(t, 2, b.sends[0].h.ReconsumeTimes, "the attempt count is unchanged")
		require.Greater(t, b.sends[0].h.MaxReconsumeTimes, int32(2))
		require.Equal(t, "U", b.sends[0].props.Text("RETRY_TOPIC"))
		require.NoError(t, c.stop())
		require.EqualValues(t, 2, b.stored("%RETRY%G", 0))
	})
}

// An operator cannot make a consumer handle a message of a topic that is not
// subscribed.
func TestConsumeDirectlyUnsubscribedTopic(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		var got received
		c := start(t, newPush(t, b.client(), subscribeT(got.handle)))
		r := wire.Record{Topic: []byte("U"), Body: []byte("m")}
		f, err := b.member().Call(t.Context(), &wire.Command{
			Code: wire.ReqConsumeMessageDirectly, Ext: &wire.ConsumeDirectlyRequest{Group: "G", BrokerName: "b"}, Body: wire.AppendRecord(nil, &r),
		})
		require.NoError(t, errors.Join(err, c.stop()))
		require.NotEqual(t, wire.RespSuccess, f.Code)
		require.Contains(t, string(f.Remark), `"U"`)
		require.Empty(t, got.bodies())
	})
}
