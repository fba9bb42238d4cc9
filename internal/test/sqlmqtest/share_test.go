package sqlmqtest

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// Another member sells the only seat after the first event of a call has read something.
func TestOneTransactionSellsASeatOnce(t *testing.T) {
	on(t, []target{mariadb, postgres}, func(t *testing.T, e *env) {
		e.exec("CREATE TABLE shows (id INT PRIMARY KEY)")
		e.exec("INSERT INTO shows VALUES (1)")
		sell := func(ctx context.Context, tx *sql.Tx, buyer *string, _ *rocketmq.MessageView) error {
			var sold int
			if err := tx.QueryRowContext(ctx, "SELECT id FROM shows WHERE id = 1 FOR UPDATE").Scan(new(int)); err != nil {
				return err
			}
			if err := tx.QueryRowContext(ctx, "SELECT COUNT(*) FROM effects").Scan(&sold); err != nil || sold > 0 {
				return err
			}
			return e.effect(ctx, tx, *buyer)
		}
		browse := func(ctx context.Context, tx *sql.Tx, _ *string, _ *rocketmq.MessageView) error {
			if err := tx.QueryRowContext(ctx, "SELECT COUNT(*) FROM effects").Scan(new(int)); err != nil {
				return err
			}
			return e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error { return sell(ctx, tx, new("other"), nil) })
		}
		in := e.inbox("g")
		h := handlerOf(opened.HandleOnce(in, browse), closed.HandleOnce(in, sell), event.OneTransaction())
		require.NoError(t, h.Handle(e.ctx, eventViews("browser", "late")))
		require.Equal(t, []string{"other"}, e.effects())
	})
}

// Without a shared transaction, a route for batches still gets its events together, and a failure has its place.
func TestOneTransactionDependsOnTheLevelOfMySQL(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		for level, transactions := range map[string]int{"REPEATABLE-READ": 2, "READ-COMMITTED": 1, "SERIALIZABLE": 1} {
			in := e.with("tx_isolation='" + level + "'").inbox(level)
			txs := map[*sql.Tx]bool{}
			var sizes []int
			h := handlerOf(event.OneTransaction(),
				opened.HandleOnce(in, func(_ context.Context, tx *sql.Tx, _ *string, _ *rocketmq.MessageView) error {
					txs[tx] = true
					return nil
				}),
				event.BatchOnce(in, func(_ context.Context, tx *sql.Tx, events []event.Event[string]) error {
					txs[tx] = true
					sizes = append(sizes, len(events))
					if *events[len(events)-1].Value == "fails" {
						return errHandler
					}
					return nil
				}, closed))
			msgs := eventViews("a", "b", "c")
			msgs[2].Tag = closed.Tag
			require.NoError(t, h.Handle(e.ctx, msgs))
			require.Equal(t, []int{2}, sizes, level)
			require.Len(t, txs, transactions, level)

			msgs = eventViews("d", "e", "fails")
			msgs[2].Tag = closed.Tag
			want := []rocketmq.ConsumeOutcome{rocketmq.ConsumeDone, rocketmq.ConsumeDone, rocketmq.ConsumeRetry}
			require.Equal(t, want, outcomesOf(h.Handle(e.ctx, msgs), 3), level)
		}
	})
}

func TestSetLocalDoesNotReachTheNextEvent(t *testing.T) {
	on(t, []target{postgres, pq, pooledPGX}, func(t *testing.T, e *env) {
		e.exec("CREATE TABLE notes (event TEXT, tenant TEXT DEFAULT COALESCE(current_setting('app.tenant', true), ''), zone TEXT DEFAULT current_setting('TimeZone'))")
		for i, set := range []string{"SET LOCAL app.tenant = 'first'", "SET LOCAL TimeZone = 'Asia/Tokyo'"} {
			calls := 0
			in := e.inbox(sqlmq.PerGroup)
			h := handlerOf(event.OneTransaction(),
				opened.HandleOnce(in, func(ctx context.Context, tx *sql.Tx, _ *string, _ *rocketmq.MessageView) error {
					calls++
					return errorOf(tx.ExecContext(ctx, set))
				}),
				closed.HandleOnce(in, func(ctx context.Context, tx *sql.Tx, v *string, _ *rocketmq.MessageView) error {
					return errorOf(tx.ExecContext(ctx, "INSERT INTO notes (event) VALUES ($1)", *v))
				}))
			ctx := consumer.Info{Group: fmt.Sprint("g", i)}.NewContext(e.ctx)
			require.NoError(t, h.Handle(ctx, eventViews("a", "b")))
			require.NoError(t, h.Handle(ctx, eventViews("c", "d")))
			require.Equal(t, 3, calls, "only the first call is repeated")
		}
		require.Equal(t, 4, e.count("notes WHERE tenant = '' AND zone <> 'Asia/Tokyo'"))
	})
}
