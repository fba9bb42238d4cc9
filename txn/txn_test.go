package txn_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// Send returns nil if and only if the local transaction has committed.
func TestSend(t *testing.T) {
	broken := errors.New("no money")
	for name, c := range map[string]struct {
		state   txn.State
		err     error
		want    txn.State
		outcome error // what the error of Send is
		seen    []string
		left    int
	}{
		"commit":             {txn.Commit, nil, txn.Commit, nil, []string{"a"}, 0},
		"rollback":           {txn.Rollback, nil, txn.Rollback, txn.ErrRolledBack, []string{}, 0},
		"rollback and error": {txn.Rollback, broken, txn.Rollback, txn.ErrRolledBack, []string{}, 0},
		"unknown":            {txn.Unknown, nil, txn.Unknown, txn.ErrUnknown, []string{}, 1},
		"unknown and error":  {txn.Unknown, broken, txn.Unknown, txn.ErrUnknown, []string{}, 1},
		"commit and error":   {txn.Commit, broken, txn.Unknown, txn.ErrUnknown, []string{}, 1},
		"rollback, canceled": {txn.Rollback, fmt.Errorf("insert: %w", context.Canceled), txn.Unknown, txn.ErrUnknown, []string{}, 1},
		"rollback, too late": {txn.Rollback, context.DeadlineExceeded, txn.Unknown, txn.ErrUnknown, []string{}, 1},
		"no such state":      {txn.State(7), nil, txn.Unknown, txn.ErrUnknown, []string{}, 1},
		"zero state":         {0, nil, txn.Unknown, txn.ErrUnknown, []string{}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newCluster(t)
			p := newProducer(t, cluster.Client(t), neverCalled(t))
			id := ""
			m := order("a")
			res, err := p.Send(t.Context(), m, func(_ context.Context, tx txn.Tx) (txn.State, error) {
				require.Empty(t, cluster.Messages("orders"), "the message is not delivered before the outcome")
				require.Equal(t, 1, cluster.Undecided())
				id = tx.ID
				return c.state, c.err
			})
			require.ErrorIs(t, err, c.outcome)
			if c.err != nil {
				require.ErrorIs(t, err, c.err)
			}
			if c.state > txn.Rollback {
				require.ErrorContains(t, err, "invalid State")
			}
			require.Equal(t, c.want, res.State)
			require.NoError(t, res.Unconfirmed)
			require.Equal(t, []string{id, id}, []string{res.MessageID, res.TransactionID})
			require.Equal(t, order("a"), m, "Send does not change the message")
			require.Equal(t, c.seen, bodies(cluster, "orders"))
			require.Equal(t, c.left, cluster.Undecided())
		})
	}
}

func TestPanicIsUnknownAndPropagates(t *testing.T) {
	cluster := newCluster(t)
	p := newProducer(t, cluster.Client(t), always(txn.Rollback))
	require.PanicsWithValue(t, "oops", func() {
		_, _ = p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) { panic("oops") })
	})
	require.Equal(t, 1, cluster.Undecided())
	require.NoError(t, p.Close(t.Context()), "the panic does not block Close")
}

// The broker learns the outcome even if the context ends during the local transaction.
func TestOutcomeIsSentAfterContextEnds(t *testing.T) {
	cluster := newCluster(t)
	p := newProducer(t, cluster.Client(t), neverCalled(t))
	ctx, cancel := context.WithCancel(t.Context())
	res, err := p.Send(ctx, order("a"), func(context.Context, txn.Tx) (txn.State, error) {
		cancel()
		return txn.Commit, nil
	})
	require.NoError(t, err)
	require.Equal(t, txn.Commit, res.State)
	require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
}

func TestInvalidMessages(t *testing.T) {
	cluster := newCluster(t)
	p := newProducer(t, cluster.Client(t), neverCalled(t))
	never := func(context.Context, txn.Tx) (txn.State, error) {
		t.Error("called")
		return txn.Commit, nil
	}
	delayed := order("a")
	delayed.Delay = rocketmq.DelayLevel(1)
	for name, c := range map[string]struct {
		m    *rocketmq.Message
		want error
	}{
		"nil":      {nil, rocketmq.ErrInvalidMessage},
		"no body":  {&rocketmq.Message{Topic: "orders"}, rocketmq.ErrInvalidMessage},
		"delayed":  {delayed, rocketmq.ErrInvalidMessage},
		"no topic": {&rocketmq.Message{Topic: "oders", Body: []byte("x")}, rocketmq.ErrTopicNotFound},
	} {
		res, err := p.Send(t.Context(), c.m, never)
		require.ErrorIs(t, err, c.want, name)
		require.Zero(t, res, name)
	}
	_, err := p.Send(t.Context(), order("a"), nil)
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	require.Zero(t, cluster.Undecided())
}

func TestOptions(t *testing.T) {
	cluster := newCluster(t)
	cl := cluster.Client(t)
	for name, o := range map[string][]txn.Option{
		"WithRetries":          {txn.WithProducer(producer.WithRetries(17))},
		"WithImmunity":         {txn.WithImmunity(-1)},
		"WithCheckConcurrency": {txn.WithCheckConcurrency(0)},
		"WithCheckTimeout":     {txn.WithCheckTimeout(0)},
		"WithTopics":           {txn.WithTopics("a b")},
	} {
		_, err := txn.NewProducer(cl, "shop", always(txn.Commit), o...)
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, name)
	}
	_, err := txn.NewProducer(cl, "", nil)
	require.ErrorContains(t, err, ": group: ", "all invalid options are listed")
	require.NotContains(t, err.Error(), "WithGroup", "the group is an argument")
	require.ErrorContains(t, err, "no checker")
	_, err = txn.NewProducer(nil, "shop", always(txn.Commit))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.NoError(t, cl.Close(t.Context()))
	_, err = txn.NewProducer(cl, "shop", always(txn.Commit))
	require.ErrorIs(t, err, rocketmq.ErrClosed)
}

// The broker sends a check when the immunity time has passed, not earlier. All ids
// equal those of the send.
func TestUnknownThenChecked(t *testing.T) {
	cluster := newCluster(t)
	cl := cluster.Client(t)
	asked := make(chan *rocketmq.MessageView, 10)
	p := newProducer(t, cl, func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		asked <- half
		return txn.Commit, nil
	})
	body := strings.Repeat("compressible ", 1000)
	m := order(body)
	m.Properties = map[string]string{"city": "Paris"}
	m.ShardingKey = "k"
	m.Keys = []string{"a", "b"}
	res, err := p.Send(t.Context(), m, local(txn.Unknown, nil))
	require.ErrorIs(t, err, txn.ErrUnknown)
	require.Equal(t, txn.Unknown, res.State)
	cluster.Advance(6*time.Second - time.Millisecond)
	require.Empty(t, asked)
	cluster.Advance(time.Millisecond)
	half := <-asked
	require.Equal(t, []string{res.MessageID, res.TransactionID, res.OffsetID}, []string{half.ID, half.TransactionID, half.OffsetID})
	require.Equal(t, []any{"orders", "paid", []string{"a", "b"}, "k", body}, []any{half.Topic, half.Tag, half.Keys, half.ShardingKey, string(half.Body)})
	require.Equal(t, map[string]string{"city": "Paris"}, half.Properties.User())
	require.Equal(t, res.Queue, half.Queue)

	got := make(chan *rocketmq.MessageView, 10)
	c, err := consumer.NewPush(cl, "billing", consumer.Subscribe("orders", selector.Tags("paid"), consumer.Each(
		func(_ context.Context, m *rocketmq.MessageView) error {
			got <- m
			return nil
		})), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- c.Run(context.Background()) }()
	v := <-got
	require.Equal(t, []any{res.MessageID, res.TransactionID, res.Queue, body}, []any{v.ID, v.TransactionID, v.Queue, string(v.Body)})
	require.Equal(t, map[string]string{"city": "Paris"}, v.Properties.User(), "the properties of the half message are removed")
	cluster.Advance(time.Hour)
	require.Empty(t, asked)
	require.NoError(t, c.Close(t.Context()))
	require.NoError(t, <-ended)
	require.Empty(t, got, "the message is delivered once")
	require.Len(t, cluster.Messages("orders"), 1)
}

// The broker repeats checks that return Unknown, and finally gives up.
func TestBrokerGivesUpChecking(t *testing.T) {
	cluster := newCluster(t)
	times := make(chan time.Duration, 100)
	p := newProducer(t, cluster.Client(t), func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		times <- cluster.Now().Sub(start)
		return txn.Unknown, nil
	}, txn.WithImmunity(9500*time.Millisecond))
	sendUndecided(t, p, order("a"))
	cluster.Advance(time.Hour)
	require.Len(t, times, 15)
	for i := range 15 {
		require.Equal(t, 10*time.Second+time.Duration(i)*30*time.Second, <-times)
	}
	require.Equal(t, []string{"a"}, bodies(cluster, "TRANS_CHECK_MAX_TIME_TOPIC"))
	require.Zero(t, cluster.Undecided())
	require.Empty(t, cluster.Messages("orders"))
}

func TestNamespace(t *testing.T) {
	cluster := newCluster(t)
	cluster.CreateTopic("ns%orders", 1)
	asked := make(chan *rocketmq.MessageView, 1)
	p := newProducer(t, cluster.Client(t, rocketmq.WithNamespace("ns")), func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		asked <- half
		return txn.Commit, nil
	}, txn.WithTopics("orders"))
	res, err := p.Send(t.Context(), order("a"), local(txn.Commit, nil))
	require.NoError(t, err)
	require.Equal(t, "orders", res.Queue.Topic)
	sendUndecided(t, p, order("b"))
	require.Equal(t, 1, cluster.CheckTransactions())
	require.Equal(t, "orders", (<-asked).Topic)
	eventually.Require(t, "committed", func() bool { return cluster.Undecided() == 0 })
	require.Equal(t, []string{"a", "b"}, bodies(cluster, "ns%orders"))
	require.Empty(t, cluster.Messages("orders"))
}

// A transaction can end before the name server knows its new topic.
func TestAutoCreate(t *testing.T) {
	slow.Test(t)
	cluster := newCluster(t, testbroker.AutoCreate(true))
	cluster.On(testbroker.RegisterBroker).Drop()
	p := newProducer(t, cluster.Client(t), always(txn.Commit), txn.WithProducer(producer.WithAutoCreate(3)))
	m := order("a")
	m.Topic = "created"
	res, err := p.Send(t.Context(), m, local(txn.Commit, nil))
	require.NoError(t, err)
	require.Equal(t, txn.Commit, res.State)
	require.Equal(t, []string{"a"}, bodies(cluster, "created"))

	m.Topic = "checked"
	sendUndecided(t, p, m)
	cluster.Advance(6 * time.Second)
	require.Equal(t, []string{"a"}, bodies(cluster, "checked"), "checks work, too")

	strict := newProducer(t, cluster.Client(t), always(txn.Commit))
	m.Topic = "typo"
	_, err = strict.Send(t.Context(), m, local(txn.Commit, nil))
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
}

// A committed transaction is never an error, whatever happens to the request that
// reports the outcome. The message is delivered after a check at the latest.
func TestUnconfirmedOutcomes(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		fault func(r *testbroker.Rule) *testbroker.Handle
		after bool
		state txn.State
		want  error // Result.Unconfirmed
		seen  []string
		left  int
	}{
		"busy once":             {func(r *testbroker.Rule) *testbroker.Handle { return r.Times(1).Reply(rocketmq.CodeSystemBusy, "busy") }, false, txn.Commit, nil, []string{"a"}, 0},
		"always busy":           {func(r *testbroker.Rule) *testbroker.Handle { return r.Reply(rocketmq.CodeSystemBusy, "busy") }, false, txn.Commit, rocketmq.ErrBusy, []string{}, 1},
		"refused":               {func(r *testbroker.Rule) *testbroker.Handle { return r.Reply(rocketmq.CodeSystemError, "no") }, false, txn.Commit, errRejected, []string{}, 1},
		"too late":              {func(r *testbroker.Rule) *testbroker.Handle { return r.Reply(rocketmq.CodeIllegalOperation, "no") }, false, txn.Commit, errRejected, []string{}, 1},
		"commit, answer lost":   {func(r *testbroker.Rule) *testbroker.Handle { return r.Times(1).Disconnect() }, true, txn.Commit, rocketmq.ErrConnection, []string{"a"}, 0},
		"commit lost":           {func(r *testbroker.Rule) *testbroker.Handle { return r.Times(1).Disconnect() }, false, txn.Commit, rocketmq.ErrConnection, []string{}, 1},
		"rollback, answer lost": {func(r *testbroker.Rule) *testbroker.Handle { return r.Times(1).Disconnect() }, true, txn.Rollback, nil, []string{}, 0},
		"rollback lost":         {func(r *testbroker.Rule) *testbroker.Handle { return r.Times(1).Disconnect() }, false, txn.Rollback, nil, []string{}, 0},
		"rollback refused":      {func(r *testbroker.Rule) *testbroker.Handle { return r.Reply(rocketmq.CodeSystemError, "no") }, false, txn.Rollback, errRejected, []string{}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newCluster(t)
			var log logtest.Log
			p := newProducer(t, cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo))), always(c.state))
			r := cluster.On(testbroker.EndTransaction)
			if c.after {
				r = r.AfterApply()
			}
			h := c.fault(r)
			res, err := p.Send(t.Context(), order("a"), local(c.state, nil))
			if c.state == txn.Commit {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, txn.ErrRolledBack)
			}
			require.Equal(t, c.state, res.State)
			switch c.want {
			case nil:
				require.NoError(t, res.Unconfirmed)
			case errRejected:
				var brokerErr *rocketmq.BrokerError
				require.ErrorAs(t, res.Unconfirmed, &brokerErr)
				require.Equal(t, "no", brokerErr.Remark)
				require.NotErrorIs(t, res.Unconfirmed, rocketmq.ErrNotRecallable)
				require.Equal(t, 1, h.Hits())
			default:
				require.ErrorIs(t, res.Unconfirmed, c.want)
			}
			if c.want != nil {
				require.Contains(t, log.String(), res.MessageID)
			}
			require.Equal(t, c.seen, bodies(cluster, "orders"))
			require.Equal(t, c.left, cluster.Undecided())
			h.Remove()
			// If the broker has not received the outcome, it sends a check.
			cluster.Advance(time.Minute)
			eventually.Require(t, "decided", func() bool {
				cluster.Advance(30 * time.Second)
				return cluster.Undecided() == 0
			})
			want := []string{}
			if c.state == txn.Commit {
				want = append(want, "a")
			}
			require.Equal(t, want, bodies(cluster, "orders"))
		})
	}
}

var errRejected = errors.New("rejected by the broker")

// The application learns if the message of a committed transaction is lost.
func TestLostCommit(t *testing.T) {
	// decide starts another producer of the group, whose check returns s.
	decide := func(t *testing.T, cluster *testbroker.Cluster, s txn.State) {
		newProducer(t, cluster.Client(t), always(s))
		eventually.Require(t, "decided", func() bool {
			cluster.Advance(6 * time.Second)
			return cluster.Undecided() == 0
		})
	}
	t.Run("a check has rolled it back", func(t *testing.T) {
		cluster := newCluster(t)
		p := newProducer(t, cluster.Client(t), neverCalled(t))
		res, err := p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
			decide(t, cluster, txn.Rollback)
			return txn.Commit, nil
		})
		require.ErrorIs(t, err, txn.ErrLost)
		require.ErrorIs(t, err, txn.ErrDecided)
		require.ErrorContains(t, err, res.MessageID)
		require.Equal(t, txn.Commit, res.State)
		require.Error(t, res.Unconfirmed)
		require.Empty(t, cluster.Messages("orders"))
	})
	t.Run("a check has committed it", func(t *testing.T) {
		cluster := newCluster(t)
		p := newProducer(t, cluster.Client(t), neverCalled(t))
		_, err := p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
			decide(t, cluster, txn.Commit)
			return txn.Rollback, nil
		})
		require.ErrorIs(t, err, txn.ErrRolledBack)
		require.ErrorIs(t, err, txn.ErrDecided)
		require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
	})
	t.Run("the broker has lost the half message", func(t *testing.T) {
		cluster := newCluster(t)
		p := newProducer(t, cluster.Client(t), neverCalled(t))
		cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "Find prepared transaction message failed")
		_, err := p.Send(t.Context(), order("a"), local(txn.Commit, nil))
		require.ErrorIs(t, err, txn.ErrLost)
		require.NotErrorIs(t, err, txn.ErrDecided)
		_, err = p.Send(t.Context(), order("b"), local(txn.Rollback, nil))
		require.Equal(t, txn.ErrRolledBack, err, "nothing is lost")
	})
}

// A half message that was stored but not flushed is rolled back, and the local
// transaction does not run.
func TestHalfMessageIsNotDurable(t *testing.T) {
	cluster := newCluster(t)
	p := newProducer(t, cluster.Client(t), neverCalled(t))
	cluster.On(testbroker.SendMessage).AfterApply().Times(1).Corrupt(func(b []byte) []byte {
		// reply FLUSH_DISK_TIMEOUT, with all fields of the response
		binary.BigEndian.PutUint16(b[8:], 10)
		return b
	})
	res, err := p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
		t.Error("called")
		return txn.Commit, nil
	})
	require.ErrorIs(t, err, rocketmq.ErrNotDurable)
	require.Zero(t, res)
	require.Zero(t, cluster.Undecided())
	require.Empty(t, cluster.Messages("orders"))
}
