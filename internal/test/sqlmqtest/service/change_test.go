package service

import (
	"context"
	"database/sql"
	"encoding/json/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type payment struct {
	ID     string `json:"id"`
	Amount int    `json:"amount"` // is "cents" in paid
}

func strict(b []byte, v any) error { return json.Unmarshal(b, v, json.RejectUnknownMembers(true)) } // encoding/json/v2

var paidV2 = event.Type[payment]{Topic: "payments", Tag: "paid.v2", ShardingKey: func(p *payment) string { return p.ID }, Unmarshal: strict}

func bothVersions(book func(context.Context, *payment, *rocketmq.MessageView) error) event.Router {
	return event.Router{
		paidV2.Handle(book),
		paid.Handle(func(ctx context.Context, o *order, m *rocketmq.MessageView) error {
			return book(ctx, &payment{ID: o.ID, Amount: o.Cents}, m)
		}),
	}
}

func TestStoredPaymentsKeepTheirAmount(t *testing.T) {
	var booked []int
	_, _, h := bothVersions(func(_ context.Context, p *payment, _ *rocketmq.MessageView) error {
		booked = append(booked, p.Amount)
		return nil
	}).Subscription()
	require.NoError(t, h.Handle(t.Context(), []*rocketmq.MessageView{
		{Tag: "paid", Body: []byte(`{"id":"1001","cents":4200}`)},
		{Tag: "paid.v2", Body: []byte(`{"id":"1002","amount":900}`)},
	}))
	require.Equal(t, []int{4200, 900}, booked)
}

func TestStrictDecoderNoticesARenamedField(t *testing.T) {
	_, err := paidV2.Decode(&rocketmq.MessageView{Tag: paidV2.Tag, Body: []byte(`{"id":"1001","total":4200}`)})
	require.ErrorContains(t, err, "total")
}

// An old member books nothing of the new version, and a timer keeps the version with which it was scheduled.
func TestRollingDeploymentOfAChangedEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Declare(plan))
		store, err := sqlmq.New(cluster.Client(t), openDatabase(t), sqlmq.SQLite, sqlmq.WithTimers())
		require.NoError(t, err)
		require.NoError(t, store.CreateTables(ctx))
		relay, err := sqlmq.NewRelay(store)
		require.NoError(t, err)
		cluster.Run(t, relay)
		deploy := func(router event.Router) *rocketmq.Client {
			client := cluster.Client(t)
			member, err := consumer.NewOrdered(client, "ledger", router.Subscribe())
			require.NoError(t, err)
			cluster.Run(t, member)
			return client
		}
		booked := make(chan int, 10)

		old := deploy(event.Router{paid.Handle(func(_ context.Context, o *order, _ *rocketmq.MessageView) error {
			booked <- o.Cents
			return nil
		})})
		require.NoError(t, store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			return paid.Schedule(ctx, store, tx, "1001", rocketmq.DelayFor(5*time.Minute), &order{ID: "1001", Cents: 4200})
		}))
		require.NoError(t, store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			inTime, err := paidV2.Cancel(ctx, store, tx, "1001")
			require.NoError(t, err)
			require.False(t, inTime, "the timer has the old tag")
			return paidV2.Add(ctx, store, tx, &payment{ID: "1002", Amount: 900})
		}))
		time.Sleep(time.Minute) // virtual
		require.Len(t, cluster.Messages("payments"), 1)
		require.Empty(t, booked)

		require.NoError(t, old.Close(ctx))
		deploy(bothVersions(func(_ context.Context, p *payment, _ *rocketmq.MessageView) error {
			booked <- p.Amount
			return nil
		}))
		require.Equal(t, 900, <-booked)
		require.Equal(t, 4200, <-booked)
	})
}
