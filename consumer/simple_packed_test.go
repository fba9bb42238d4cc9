package consumer_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// withPackedBatch runs f with a topic T whose only record holds the messages 0, 1 and 2, with the
// tags t0, t1 and t2.
func withPackedBatch(t *testing.T, f func(t *testing.T, b *testbroker.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		var batch []byte
		for i := range 3 {
			props := wire.AppendProperty(wire.AppendProperty(nil, wire.PropUniqKey, fmt.Sprint("id", i)), wire.PropTags, fmt.Sprint("t", i))
			batch = wire.AppendBatchItem(batch, 0, fmt.Append(nil, i), props)
		}
		_, err := admin.New(b.Client(t)).Do(t.Context(), "broker-a", admin.Request{Code: wire.ReqSendMessageV2, Body: batch, Fields: map[string]string{
			"a": "P", "b": "T", "c": "TBW102", "d": "1", "e": "0", "f": fmt.Sprint(wire.SysInnerBatch | wire.SysNeedUnwrap), "g": "1", "h": "0",
			"i": "TAGS\x01t1\x02", // brokers filter by the tag of the batch
		}})
		require.NoError(t, err)
		f(t, b)
	})
}

func attemptsOf(got []*consumer.Received) (list []string) {
	for _, m := range got {
		list = append(list, fmt.Sprintf("%s#%d", m.Body, m.Attempt))
	}
	return list
}

func TestSimpleReceivesTheMessagesOfAPackedBatch(t *testing.T) {
	withPackedBatch(t, func(t *testing.T, b *testbroker.Cluster) {
		acks := b.On(testbroker.AckMessage).Observe(func(*testbroker.Call) {})
		s := newSimple(t, b.Client(t), fromT)
		got := receive(t, s, 3, time.Minute)
		for i, m := range got {
			require.Equal(t, fmt.Sprint(i, " id", i, " t", i, " ", i), fmt.Sprint(string(m.Body), " ", m.ID, " ", m.Tag, " ", m.Offset))
		}
		require.NoError(t, s.AckAll(t.Context(), got[0], got[2]))
		require.Zero(t, acks.Hits(), "that would acknowledge the whole batch")
		require.NoError(t, got[1].Ack(t.Context()))
		require.Equal(t, 1, acks.Hits())
		receiveNothing(t, s, 5*time.Minute)
	})
}

// A crash would lose messages, which the log says once.
func TestSimpleWarnsOfPackedBatches(t *testing.T) {
	withPackedBatch(t, func(t *testing.T, b *testbroker.Cluster) {
		var log logRecords
		s := newSimple(t, b.Client(t, log.option()), fromT)
		require.NoError(t, s.AckAll(t.Context(), receive(t, s, 3, time.Minute)...))
		require.Len(t, log.find("the topic has packed batches, whose unacknowledged messages Apache's brokers lose if this process dies; prefer consumer.Push over remoting"), 1)
	})
}

func TestSimpleKeepsItsLimitWithAPackedBatch(t *testing.T) {
	withPackedBatch(t, func(t *testing.T, b *testbroker.Cluster) {
		s := newSimple(t, b.Client(t), fromT)
		for _, want := range [][]string{{"0#1", "1#1"}, {"2#1"}} {
			got, err := s.Receive(t.Context(), 2, time.Second)
			require.NoError(t, err)
			require.Equal(t, want, attemptsOf(got))
			require.NoError(t, s.AckAll(t.Context(), got...))
			time.Sleep(3 * time.Minute) // longer than the handle lasts without an extension
		}
		receiveNothing(t, s, 5*time.Minute)
	})
}

func TestSimpleFiltersAPackedBatch(t *testing.T) {
	withPackedBatch(t, func(t *testing.T, b *testbroker.Cluster) {
		s := newSimple(t, b.Client(t), consumer.FromTopic("T", selector.Tags("t1")))
		got := receive(t, s, 1, time.Minute)
		require.Equal(t, "t1", got[0].Tag)
		require.NoError(t, got[0].Ack(t.Context()))
		receiveNothing(t, s, 5*time.Minute)
	})
}

func TestSimpleRedeliversOneMessageOfAPackedBatch(t *testing.T) {
	withPackedBatch(t, func(t *testing.T, b *testbroker.Cluster) {
		s := newSimple(t, b.Client(t), fromT, consumer.WithMaxAttempts(2))
		got := receive(t, s, 3, 10*time.Second)
		require.NoError(t, s.AckAll(t.Context(), got[0], got[2]))
		require.NoError(t, got[1].Extend(t.Context(), time.Minute))
		receiveNothing(t, s, 59*time.Second)
		require.Equal(t, []string{"1#2"}, attemptsOf(receive(t, s, 1, 10*time.Second)))
		require.ErrorIs(t, got[1].Ack(t.Context()), rocketmq.ErrHandle)

		receiveNothing(t, s, 5*time.Minute)
		require.Len(t, b.DeadLetters("G"), 1)
		_, err := admin.New(b.Client(t)).Resend(t.Context(), "G")
		require.NoError(t, err)
		require.Equal(t, []string{"1#1"}, attemptsOf(receive(t, s, 1, time.Minute)))
	})
}

func TestSimpleLeavesTheRestOfAPackedBatchToOthers(t *testing.T) {
	withPackedBatch(t, func(t *testing.T, b *testbroker.Cluster) {
		s := newSimple(t, b.Client(t), fromT)
		got, err := s.Receive(t.Context(), 2, time.Minute)
		require.NoError(t, err)
		require.NoError(t, got[0].Ack(t.Context()))
		require.NoError(t, s.Close(t.Context()))
		require.ErrorIs(t, got[1].Ack(t.Context()), rocketmq.ErrHandle)

		s = newSimple(t, b.Client(t), fromT)
		got = receive(t, s, 2, time.Minute)
		require.Equal(t, []string{"1#2", "2#1"}, attemptsOf(got))
		require.NoError(t, s.AckAll(t.Context(), got...))
		receiveNothing(t, s, 5*time.Minute)
	})
}
