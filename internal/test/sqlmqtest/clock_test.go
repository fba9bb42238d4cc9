package sqlmqtest

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// runTimeouts runs a relay, and a consumer that adds an event with a delay of 15 minutes for each order.
func (e *env) runTimeouts() {
	relay, err := sqlmq.NewRelay(e.store)
	require.NoError(e.t, err)
	c, err := consumer.NewPush(e.client, "timeouts", consumer.Subscribe("orders", selector.All(),
		consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
				return e.store.Add(ctx, tx, &rocketmq.Message{Topic: "events", Body: m.Body, Delay: rocketmq.DelayFor(15 * time.Minute)})
			})
		})))
	require.NoError(e.t, err)
	e.cluster.Run(e.t, consumer.Combine(relay, c))
}

func TestAdvanceWaitsForTheRelay(t *testing.T) {
	on(t, []target{sqlite, postgres}, func(t *testing.T, e *env) {
		e.runTimeouts()
		for i := range 5 {
			e.add(&rocketmq.Message{Topic: "orders", Body: []byte("order"), Delay: rocketmq.DelayFor(15 * time.Minute)})
			e.cluster.Advance(30*time.Minute - time.Millisecond)
			require.Len(t, e.cluster.Messages("events"), i, "both delays have their whole length")
			e.cluster.Advance(time.Millisecond)
			require.Len(t, e.cluster.Messages("events"), i+1)
		}
	}, testbroker.ManualClock(time.Now().Truncate(time.Second)))
}

func TestWaitSettledFindsTheRelay(t *testing.T) {
	on(t, []target{sqlite, postgres}, func(t *testing.T, e *env) {
		e.add(message("k", "parked"), message("k", "behind it"))
		e.exec("UPDATE rocketmq_outbox SET state = CASE WHEN seq = 1 THEN 2 ELSE 3 END")
		e.runTimeouts()
		e.add(message("", "order"))
		require.NoError(t, e.cluster.WaitSettled(e.ctx))
		require.Equal(t, 1, e.cluster.Delayed())
		require.ErrorIs(t, e.cluster.WaitSettled(e.ctx, e.store), rocketmq.ErrInvalidMessage)
	}, testbroker.ManualClock(time.Time{}))
}
