package txn_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// sends is a hook that records sends.
type sends struct {
	mu   sync.Mutex // guards seen
	seen []rocketmq.SendInfo
}

func (s *sends) OnSend(_ context.Context, i rocketmq.SendInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen = append(s.seen, i)
}

// Half messages are sent like any others: through middleware, hooks and the selector,
// compressed, and with traces.
func TestWithProducer(t *testing.T) {
	cluster := newCluster(t, testbroker.Topic("traces", 1))
	hook := &sends{}
	stamp := func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			m = m.Clone()
			m.Properties = map[string]string{"stamp": "yes"}
			return next(ctx, m)
		}
	}
	last := selector.QueueFunc(func(_ *rocketmq.Message, queues []rocketmq.Queue, _ string) (int, error) { return len(queues) - 1, nil })
	p := newProducer(t, cluster.Client(t, rocketmq.WithHooks(hook), rocketmq.WithTrace("traces")), always(txn.Rollback), txn.WithProducer(
		producer.WithMiddleware(stamp), producer.WithSelector(last),
		producer.WithCompression(producer.ZSTD), producer.WithCompressionThreshold(100)))
	var ids []string
	for i, s := range []txn.State{txn.Commit, txn.Rollback, txn.Unknown} {
		m := order(strings.Repeat("a", 1000))
		m.Keys = []string{"k1", "k2"}
		res, err := p.Send(t.Context(), m, local(s, nil))
		require.Equal(t, s == txn.Commit, err == nil)
		require.Equal(t, 1, res.Queue.ID)
		require.Len(t, hook.seen, i+1)
		require.Equal(t, res.MessageID, hook.seen[i].MessageID)
		ids = append(ids, res.MessageID)
	}
	sent := cluster.Messages("orders")
	require.Len(t, sent, 1)
	require.Equal(t, "yes", sent[0].Properties.Get("stamp"))
	require.Len(t, sent[0].Body, 1000)
	cluster.Advance(6 * time.Second)
	require.Zero(t, cluster.Undecided())
	require.NoError(t, p.Close(t.Context()))

	var records []string
	for _, m := range cluster.Messages("traces") {
		for r := range strings.SplitSeq(strings.TrimSuffix(string(m.Body), "\x02"), "\x02") {
			f := strings.Split(r, "\x01")
			f[1] = "time" // varies
			if f[0] == "Pub" {
				f[10], f[12] = "cost", "offset id"
				f = f[:14]
			}
			require.Subset(t, m.Keys, append([]string{f[5]}, "k1", "k2"))
			records = append(records, strings.Join(f, " "))
		}
	}
	addr := cluster.Addr("broker-a")
	end := func(id, state, fromCheck string) string {
		return "EndTransaction time DefaultRegion shop orders " + id + " paid k1 k2 " + addr + " 2 " + id + " " + state + " " + fromCheck
	}
	pub := func(id string) string {
		return "Pub time DefaultRegion shop orders " + id + " paid k1 k2 " + addr + " 1000 cost 1 offset id true"
	}
	require.ElementsMatch(t, []string{
		pub(ids[0]), end(ids[0], "COMMIT_MESSAGE", "false"),
		pub(ids[1]), end(ids[1], "ROLLBACK_MESSAGE", "false"),
		pub(ids[2]), end(ids[2], "UNKNOW", "false"), end(ids[2], "ROLLBACK_MESSAGE", "true"),
	}, records)
}

// Middleware may reject a transaction or retry its half message, but not send it
// twice.
func TestMiddlewareOfTransactions(t *testing.T) {
	mine := errors.New("mine")
	for name, c := range map[string]struct {
		wrap func(ctx context.Context, next func() error) error
		want error // nil: the transaction commits
		text string
	}{
		"refuse":             {func(context.Context, func() error) error { return mine }, mine, ""},
		"fail afterwards":    {func(_ context.Context, next func() error) error { return errors.Join(next(), mine) }, mine, ""},
		"send nothing":       {func(context.Context, func() error) error { return nil }, nil, "the message was not sent"},
		"send twice":         {func(_ context.Context, next func() error) error { return errors.Join(next(), next()) }, rocketmq.ErrInvalidMessage, "twice"},
		"retry after errors": {func(_ context.Context, next func() error) error { _ = next(); return next() }, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newCluster(t)
			if name == "retry after errors" {
				cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeMessageIllegal, "no")
			}
			p := newProducer(t, cluster.Client(t), neverCalled(t), txn.WithProducer(producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
				return func(ctx context.Context, m *rocketmq.Message) (res rocketmq.SendResult, err error) {
					err = c.wrap(ctx, func() error {
						res, err = next(ctx, m)
						return err
					})
					return res, err
				}
			})))
			called := false
			_, err := p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
				called = true
				return txn.Commit, nil
			})
			require.Zero(t, cluster.Undecided())
			if c.want == nil && c.text == "" {
				require.NoError(t, err)
				require.Len(t, cluster.Messages("orders"), 1)
				return
			}
			require.ErrorContains(t, err, c.text)
			if c.want != nil {
				require.ErrorIs(t, err, c.want)
			}
			require.False(t, called)
			require.Empty(t, cluster.Messages("orders"))
		})
	}
}
