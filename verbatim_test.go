package rocketmq_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// everyWay sends two copies of a message in each way, and returns the ids in the results.
func everyWay(t *testing.T, cl *rocketmq.Client, m *rocketmq.Message) (ids []string) {
	ctx, p := within(t, time.Minute), newProducer(t, cl)
	for range 2 {
		res, err := p.Send(ctx, m)
		require.NoError(t, err)
		ids = append(ids, res.MessageID)
	}
	results, err := p.SendBatch(ctx, []*rocketmq.Message{m, m})
	require.NoError(t, err)
	ids = append(ids, results[0].MessageID, results[1].MessageID)
	for _, p := range []*producer.Producer{p, newProducer(t, cl, producer.WithLinger(time.Second, 1<<20))} {
		done := make(chan string, 2)
		for range 2 {
			p.SendAsync(ctx, m, func(res rocketmq.SendResult, _ error) { done <- res.MessageID })
		}
		ids = append(ids, <-done, <-done)
	}
	tp, err := txn.NewProducer(cl, "tx", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
	require.NoError(t, err)
	for range 2 {
		res, err := tp.Send(ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
		require.NoError(t, err)
		ids = append(ids, res.MessageID)
	}
	return ids
}

func TestVerbatimArrivesInEveryWay(t *testing.T) {
	simulate(t, "sends", func(t *testing.T, b *testbroker.Cluster) {
		props := rocketmq.NewProperties(map[string]string{"TAGS": "a|b", "KEYS": "k\t1", "CORRELATION_ID": "c", "TTL": "5"})
		ids := everyWay(t, b.Client(t), &rocketmq.Message{Topic: "T", Body: []byte("m"), Verbatim: &rocketmq.Verbatim{ID: "order-7", Flag: 9, Properties: props}})
		stored := b.Messages("T")
		require.Len(t, stored, len(ids))
		for i, m := range stored {
			require.Equal(t, []any{"order-7", "order-7", int32(9), "a|b", []string{"k\t1"}, "c", "5"},
				[]any{ids[i], m.ID, m.Record.Flag, m.Tag, m.Keys, m.Properties.Get("CORRELATION_ID"), m.Properties.Get("TTL")})
			require.Greater(t, m.Record.Size, int32(100))
		}
	})
}

func TestVerbatimIsChecked(t *testing.T) {
	for want, v := range map[string]rocketmq.Verbatim{
		"the limit is 128":   {ID: strings.Repeat("x", 129)},
		"separator":          {ID: "a\x01"},
		"not encoded":        {Properties: "junk\x02"},
		"brokers act on it":  {Properties: rocketmq.NewProperties(map[string]string{"DELAY": "1"})},
		"set twice":          {Properties: rocketmq.NewProperties(map[string]string{"TAGS": "b"})},
		"properties take 40": {Properties: rocketmq.NewProperties(map[string]string{"TTL": strings.Repeat("1", 40000)})},
	} {
		err := (&rocketmq.Message{Topic: "T", Tag: "a", Body: []byte("m"), Verbatim: &v}).Validate()
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
		require.ErrorContains(t, err, want)
	}
}

func TestRefusalOfAReservedPropertyNamesTheRemedy(t *testing.T) {
	for name, want := range map[string]string{
		"TAGS": "Message.Tag", "KEYS": "Message.Keys", "DELAY": "DelayLevel", "TIMER_DELIVER_MS": "DeliverAt", "TIMER_DELAY_SEC": "DelayFor",
		"UNIQ_KEY": "Verbatim.ID", "CLUSTER": "leave it out", "CORRELATION_ID": "Verbatim.Properties",
	} {
		err := (&rocketmq.Message{Topic: "T", Body: []byte("m"), Properties: map[string]string{name: "1"}}).Validate()
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "MessageView.Message")
	}
}

func TestShardingKeyHasBothNames(t *testing.T) {
	simulate(t, "sent", func(t *testing.T, b *testbroker.Cluster) {
		ids := everyWay(t, b.Client(t), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: "k"})
		require.Len(t, b.Messages("T"), len(ids))
		for _, m := range b.Messages("T") {
			require.Equal(t, "k", m.Properties.Get("SHARDING_KEY"))
			require.Equal(t, "k", m.Properties.Get("__SHARDINGKEY"))
			require.Nil(t, m.Properties.User())
		}
	})
	simulate(t, "received", func(t *testing.T, b *testbroker.Cluster) {
		theirs := map[string]string{"SHARDING_KEY": "theirs"}
		p := newProducer(t, b.Client(t))
		for _, key := range []string{"", "ours"} {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: key, Properties: theirs})
			require.NoError(t, err)
		}
		var keys []string
		for _, m := range b.Messages("T") {
			keys = append(keys, m.ShardingKey)
			require.Equal(t, theirs, m.Properties.User())
		}
		require.ElementsMatch(t, []string{"theirs", "ours"}, keys)

		forwarded := b.Messages("T")[0].Message()
		forwarded.ShardingKey = "new"
		_, err := p.Send(t.Context(), forwarded)
		require.NoError(t, err)
		require.Equal(t, "new", b.Messages("T")[2].Properties.Get("SHARDING_KEY"))
	})
	simulate(t, "a key that fits only once", func(t *testing.T, b *testbroker.Cluster) {
		key := strings.Repeat("k", 32000)
		everyWay(t, b.Client(t), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: key})
		require.Equal(t, key, b.Messages("T")[0].ShardingKey)
	})
}

func TestEmptyCredentialsAreNone(t *testing.T) {
	for name, provider := range map[string]rocketmq.CredentialsProvider{"static": rocketmq.StaticCredentials("", ""), "provider": noCredentials{}} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			signed := b.On().Where(func(c *testbroker.Call) bool { _, ok := c.Field("Signature"); return ok }).Optional().Drop()
			everyWay(t, b.Client(t, rocketmq.WithCredentials(provider)), &rocketmq.Message{Topic: "T", Body: []byte("m")})
			require.Zero(t, signed.Hits())
		})
	}
}

type noCredentials struct{}

func (noCredentials) Credentials(context.Context) (rocketmq.Credentials, error) {
	return rocketmq.Credentials{}, nil
}
