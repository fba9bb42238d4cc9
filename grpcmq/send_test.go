package grpcmq_test

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestMessageArrivesWhole(t *testing.T) {
	cluster := newProxy(t)
	c := connect(t, cluster.Endpoints())
	m := &rocketmq.Message{
		Topic: "keyed", Body: bytes.Repeat([]byte("large "), 10_000), Tag: "paid", Keys: []string{"a", "b"}, ShardingKey: "order-1",
		Properties: map[string]string{"color": "gr\u00fcn"},
	}
	res, err := newProducer(t, c).Send(t.Context(), m)
	require.NoError(t, err)
	require.Equal(t, rocketmq.Queue{Topic: "keyed", ID: -1}, res.Queue)
	require.Equal(t, rocketmq.SendOK, res.Status)

	stored, got := cluster.Messages("keyed")[0], receive(t, newSimple(t, c, "g", "keyed"), 1)[0]
	require.Equal(t, m, stored.Message())
	require.Equal(t, m, got.Message())
	require.Equal(t, []any{res.MessageID, stored.OffsetID, stored.Queue, stored.Offset, 1}, []any{got.ID, got.OffsetID, got.Queue, got.Offset, got.Attempt})
	require.NoError(t, got.Ack(t.Context()))
}

func TestCompressedBodyIsRead(t *testing.T) {
	cluster := newProxy(t)
	body := string(bytes.Repeat([]byte("large "), 10_000))
	for _, codec := range []producer.Codec{producer.ZLIB, producer.LZ4, producer.ZSTD} {
		send(t, newProducer(t, cluster.Client(t), producer.WithCompression(codec)), "plain", "", body)
	}
	for _, m := range receive(t, newSimple(t, connect(t, cluster.Endpoints()), "g", "plain"), 3) {
		require.Equal(t, body, string(m.Body))
	}
}

func TestKeysKeepTheirOrder(t *testing.T) {
	for name, opts := range map[string][]producer.Option{"automatic": nil, "linger": {producer.WithLinger(time.Millisecond, 1<<16)}} {
		t.Run(name, func(t *testing.T) {
			cluster := newProxy(t)
			p := newProducer(t, connect(t, cluster.Endpoints()), opts...)
			want := make(map[string][]string)
			message := func(i int) *rocketmq.Message {
				key, body := fmt.Sprint("key", i%4), fmt.Sprint(i)
				want[key] = append(want[key], body)
				return &rocketmq.Message{Topic: "keyed", ShardingKey: key, Body: []byte(body)}
			}
			var batch []*rocketmq.Message
			for i := range 60 {
				if m := message(i); i >= 40 {
					batch = append(batch, m)
				} else {
					p.SendAsync(t.Context(), m, func(_ rocketmq.SendResult, err error) { assert.NoError(t, err) })
				}
			}
			_, err := p.SendBatch(t.Context(), batch)
			require.NoError(t, err)
			stored, queues := cluster.Messages("keyed"), make(map[string]rocketmq.Queue)
			require.Equal(t, want, byKey(stored))
			for _, m := range stored {
				if q, ok := queues[m.ShardingKey]; ok {
					require.Equal(t, q, m.Queue)
				}
				queues[m.ShardingKey] = m.Queue
			}
		})
	}
}

func TestPlainMessagesShareACall(t *testing.T) {
	cluster := newProxy(t)
	p := newProducer(t, connect(t, cluster.Endpoints()))
	var calls atomic.Int32
	cluster.On(testbroker.SendMessage).Observe(func(*testbroker.Call) { calls.Add(1) })
	var batch []*rocketmq.Message
	for i := range 50 {
		batch = append(batch, &rocketmq.Message{Topic: "plain", Tag: fmt.Sprint("tag", i), Body: []byte("x")})
	}
	results, err := p.SendBatch(t.Context(), batch)
	require.NoError(t, err)
	require.LessOrEqual(t, calls.Load(), int32(2), "the first goes alone")
	ids := make(map[string]string)
	for _, m := range cluster.Messages("plain") {
		ids[m.Tag] = m.ID
	}
	for i, res := range results {
		require.Equal(t, ids[batch[i].Tag], res.MessageID)
	}
}

func TestCloseWaitsForOnewayMessages(t *testing.T) {
	cluster := newProxy(t)
	c := connect(t, cluster.Endpoints())
	p := newProducer(t, c)
	for range 50 {
		require.NoError(t, p.SendOneway(t.Context(), &rocketmq.Message{Topic: "plain", Body: []byte("x")}))
	}
	require.NoError(t, c.Close(t.Context()))
	require.Len(t, cluster.Messages("plain"), 50)
}

func TestDelaysAndRecall(t *testing.T) {
	cluster := newProxy(t, testbroker.ManualClock(time.Now()))
	p := newProducer(t, connect(t, cluster.Endpoints()))
	var last rocketmq.SendResult
	for _, d := range []rocketmq.Delay{rocketmq.DelayFor(time.Hour), rocketmq.DelayLevel(17), rocketmq.DeliverAt(time.Now().Add(time.Hour)), rocketmq.DelayFor(time.Hour)} {
		var err error
		last, err = p.Send(t.Context(), &rocketmq.Message{Topic: "later", Body: []byte("x"), Delay: d})
		require.NoError(t, err)
	}
	id, err := p.Recall(t.Context(), "later", last.RecallHandle)
	require.NoError(t, err)
	require.Equal(t, last.MessageID, id)
	cluster.Advance(59 * time.Minute)
	require.Empty(t, cluster.Messages("later"))
	cluster.Advance(2 * time.Minute)
	require.Len(t, cluster.Messages("later"), 3)
}

func TestRefusalsKeepTheirMeaning(t *testing.T) {
	cluster := newProxy(t)
	p := newProducer(t, connect(t, cluster.Endpoints()))
	for name, c := range map[string]struct {
		m    rocketmq.Message
		want error
	}{
		"missing topic": {rocketmq.Message{Topic: "missing"}, rocketmq.ErrTopicNotFound},
		"wrong type":    {rocketmq.Message{Topic: "plain", ShardingKey: "k"}, rocketmq.ErrInvalidMessage},
		"long delay":    {rocketmq.Message{Topic: "later", Delay: rocketmq.DelayFor(48 * time.Hour)}, rocketmq.ErrInvalidMessage},
		"newline":       {rocketmq.Message{Topic: "plain", Properties: map[string]string{"a": "b\nc"}}, rocketmq.ErrInvalidMessage},
		"flag":          {rocketmq.Message{Topic: "plain", Verbatim: &rocketmq.Verbatim{Flag: 1}}, rocketmq.ErrUnsupported},
	} {
		c.m.Body = []byte("x")
		_, err := p.Send(t.Context(), &c.m)
		require.ErrorIs(t, err, c.want, name)
		require.False(t, rocketmq.IsRetryable(err), name)
	}
}

func TestSendOutlastsARestartOfTheProxy(t *testing.T) {
	cluster := newProxy(t)
	p := newProducer(t, connect(t, cluster.Endpoints()), producer.WithTimeout(20*time.Second))
	send(t, p, "plain", "", "before")
	cluster.Kill("proxy")
	done := make(chan error, 1)
	p.SendAsync(t.Context(), &rocketmq.Message{Topic: "plain", Body: []byte("during")}, func(_ rocketmq.SendResult, err error) { done <- err })
	cluster.Restart("proxy")
	require.NoError(t, <-done)
	require.Len(t, cluster.Messages("plain"), 2)
}

func answer(s txn.State) func(context.Context, txn.Tx) (txn.State, error) {
	return func(context.Context, txn.Tx) (txn.State, error) { return s, nil }
}

// newTxn returns a producer whose checker answers with a state, and the number of its checks.
func newTxn(t *testing.T, c *rocketmq.Client, group string, s txn.State, opts ...txn.Option) (*txn.Producer, *atomic.Int32) {
	var checks atomic.Int32
	p, err := txn.NewProducer(c, group, func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		checks.Add(1)
		return s, nil
	}, opts...)
	require.NoError(t, err)
	return p, &checks
}

func TestCommitNeedsNoCheck(t *testing.T) {
	cluster := newProxy(t)
	for i, addr := range []string{cluster.Endpoints(), cluster.NameServers()[0]} {
		c := connect(t, addr)
		p, checks := newTxn(t, c, "shop", txn.Unknown)
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "txn", Body: []byte("dropped")}, answer(txn.Rollback))
		require.ErrorIs(t, err, txn.ErrRolledBack)
		res, err := p.Send(t.Context(), &rocketmq.Message{Topic: "txn", Body: []byte("kept")}, answer(txn.Commit))
		require.NoError(t, err)
		require.NoError(t, res.Unconfirmed)
		got := receive(t, newSimple(t, c, "g", "txn", consumer.WithMaxAttempts(1)), 1)[0]
		require.Equal(t, res.TransactionID, got.TransactionID)
		require.Equal(t, &rocketmq.Message{Topic: "txn", Body: []byte("kept")}, got.Message())
		require.NoError(t, got.Ack(t.Context()))
		require.NoError(t, cluster.WaitDecided(limited(t)))
		require.Len(t, cluster.Messages("txn"), i+1)
		require.Zero(t, checks.Load())
		require.NoError(t, c.Close(t.Context()))
	}
}

func TestChecksOfOtherGroupsAreNotAnswered(t *testing.T) {
	cluster := newProxy(t, testbroker.TransactionCheckAfter(time.Hour))
	check := func(done func() bool) {
		t.Helper()
		eventually.Require(t, "a check has had its effect", func() bool {
			cluster.CheckTransactions()
			return done()
		})
	}
	sender, _ := newTxn(t, connect(t, cluster.Endpoints()), "shop", txn.Unknown)
	_, err := sender.Send(t.Context(), &rocketmq.Message{Topic: "txn", Body: []byte("x")}, answer(txn.Unknown))
	require.ErrorIs(t, err, txn.ErrUnknown)
	require.NoError(t, sender.Close(t.Context()))

	log := new(logtest.Log)
	other, checks := newTxn(t, connect(t, cluster.Endpoints(), warningsTo(log)), "billing", txn.Rollback)
	_, err = other.Send(t.Context(), &rocketmq.Message{Topic: "txn", Body: []byte("y")}, answer(txn.Rollback))
	require.ErrorIs(t, err, txn.ErrRolledBack)
	eventually.Require(t, "one transaction is undecided", func() bool { return cluster.Undecided() == 1 })
	cluster.CheckTransactions()
	log.Await(t, time.Minute, "another producer group")
	require.NoError(t, other.Close(t.Context()))
	require.Zero(t, checks.Load())

	successor, _ := newTxn(t, connect(t, cluster.Endpoints()), "shop", txn.Commit)
	_, err = successor.Send(t.Context(), &rocketmq.Message{Topic: "txn", Body: []byte("z")}, answer(txn.Rollback))
	require.ErrorIs(t, err, txn.ErrRolledBack)
	eventually.Require(t, "one transaction is undecided", func() bool { return cluster.Undecided() == 1 }) // a check before the rollback would commit z
	check(func() bool { return len(cluster.Messages("txn")) > 0 })
	require.Equal(t, "x", string(cluster.Messages("txn")[0].Body))
}

func TestTransactionsNeedATopicWithChecks(t *testing.T) {
	cluster := newProxy(t)
	p, _ := newTxn(t, connect(t, cluster.Endpoints()), "shop", txn.Commit)
	_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "mixed", Body: []byte("x")}, answer(txn.Commit))
	require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	require.ErrorContains(t, err, "message.type=TRANSACTION")
	require.Zero(t, cluster.Undecided())
}

func TestKeyedTransactionsKeepTheirProtocol(t *testing.T) {
	cluster := newProxy(t)
	with, _ := newTxn(t, connect(t, cluster.NameServers()[0]), "shop", txn.Commit)
	without, _ := newTxn(t, cluster.Client(t), "shop", txn.Commit)
	for _, m := range []*rocketmq.Message{{Topic: "txn", ShardingKey: "k", Body: []byte("x")}, {Topic: "mixed", Body: []byte("x")}} {
		a, err := with.Send(t.Context(), m, answer(txn.Commit))
		require.NoError(t, err)
		require.ErrorIs(t, a.Unconfirmed, rocketmq.ErrUnsupported)
		b, err := without.Send(t.Context(), m, answer(txn.Commit))
		require.NoError(t, err)
		require.ErrorContains(t, b.Unconfirmed, "package grpcmq")
		require.True(t, m.ShardingKey == "" || a.Queue == b.Queue)
	}
}
