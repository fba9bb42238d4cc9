package admin_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// checkout returns a function that sends a transaction with an outcome. Checks get the verdict.
func (e *env) checkout(verdict *atomic.Value) func(txn.State) (id string) {
	verdict.Store(txn.Unknown)
	p := must(txn.NewProducer(e.client(), "checkout", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		return verdict.Load().(txn.State), nil
	}))
	return func(outcome txn.State) (id string) {
		_, _ = p.Send(e.ctx, &rocketmq.Message{Topic: "orders", Body: []byte("x")}, func(_ context.Context, tx txn.Tx) (txn.State, error) {
			id = tx.ID
			return outcome, nil
		})
		time.Sleep(time.Second)
		return id
	}
}

func (e *env) outcome(id string) string {
	h := must(e.a.History(e.ctx, "", id))
	return fmt.Sprint(story(h, ""), " ", h.Groups)
}

func TestGivenUpTransaction(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		e.consume("billing", selector.All(), accept)
		var verdict atomic.Value
		send := e.checkout(&verdict)
		id := send(txn.Unknown)
		require.Equal(t, "sent, prepared [{billing waiting}]", e.outcome(id))
		require.Empty(t, must(e.a.GivenUpTransactions(e.ctx, "", admin.Period{}, 0)))
		send(txn.Unknown)
		send(txn.Unknown)
		time.Sleep(10 * time.Minute)
		require.Equal(t, "sent, prepared, given up []", e.outcome(id))

		all := must(e.a.GivenUpTransactions(e.ctx, "", admin.Period{}, 0))
		require.Len(t, all, 3)
		require.Equal(t, id+" orders checkout", all[0].ID+" "+all[0].Topic+" "+all[0].ProducerGroup)
		require.Equal(t, "sent, prepared, given up []", e.outcome(all[0].OffsetID))
		require.ErrorIs(t, errOf(e.a.GivenUpTransactions(e.ctx, "", admin.Period{}, 1)), admin.ErrTooMany)
		require.Empty(t, must(e.a.GivenUpTransactions(e.ctx, "", admin.Period{From: time.Now()}, 0)))

		require.NoError(t, e.a.RecheckTransaction(e.ctx, all[0]))
		time.Sleep(time.Second)
		require.Equal(t, "sent, prepared, given up, prepared [{billing waiting}]", e.outcome(id))
		require.Equal(t, all[1:], must(e.a.GivenUpTransactions(e.ctx, "", admin.Period{}, 0)))
		verdict.Store(txn.Commit)
		time.Sleep(time.Minute)
		require.Equal(t, "sent, prepared, given up, prepared, stored [{billing passed}]", e.outcome(id))

		all[0].OffsetID = must(e.a.MessageByID(e.ctx, "orders", id)).OffsetID
		require.ErrorIs(t, e.a.RecheckTransaction(e.ctx, all[0]), rocketmq.ErrNotFound)
	})
}

// A rollback shows without traces, also while an older transaction holds up the broker's offset.
func TestHistoryOfRolledBackTransaction(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.consume("billing", selector.All(), accept)
		send := e.checkout(new(atomic.Value))
		require.Equal(t, "sent, prepared, rolled back []", e.outcome(send(txn.Rollback)))
		for range 4 { // one in each queue
			send(txn.Unknown)
		}
		id := send(txn.Rollback)
		time.Sleep(5 * time.Second)
		require.Equal(t, "sent, prepared, rolled back []", e.outcome(id))

		restricted := e.intercepted(func(req *wire.Frame) *answer {
			if req.Code == wire.ReqQueryMessage && req.Text("topic") == wire.TopicTranCheckMax {
				return &answer{Code: wire.RespNoPermission, Remark: "User:ann has no permission to access Topic:" + wire.TopicTranCheckMax}
			}
			return nil
		})
		require.Equal(t, "[{billing unknown}]", fmt.Sprint(must(restricted.History(e.ctx, "orders", id)).Groups), "it may have been given up")
	})
}
