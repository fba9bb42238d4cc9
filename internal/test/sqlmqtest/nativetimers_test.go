package sqlmqtest

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/pgxmq"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type pgxWork = func(ctx context.Context, tx pgx.Tx) error

// inEachPGXTransaction runs test with a relay and a manual clock, once for each way to begin a pgx.Tx.
func inEachPGXTransaction(t *testing.T, test func(t *testing.T, e *env, s *pgxmq.Store, transact func(pgxWork) error)) {
	ways := map[string]func(*env, *pgxmq.Store, pgxWork) error{
		"Transact": func(e *env, s *pgxmq.Store, work pgxWork) error { return s.Transact(e.ctx, work) },
		"inbox": func(e *env, s *pgxmq.Store, work pgxWork) error {
			handler := e.nativeInbox(s, "g").Each(func(ctx context.Context, tx pgx.Tx, _ *rocketmq.MessageView) error { return work(ctx, tx) })
			return handler.Handle(e.ctx, views(rand.Text()))
		},
		"own": func(e *env, _ *pgxmq.Store, work pgxWork) error {
			return pgx.BeginFunc(e.ctx, e.pool(), func(tx pgx.Tx) error { return work(e.ctx, tx) })
		},
	}
	t.Parallel()
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			on(t, natives, func(t *testing.T, e *env) {
				s := e.native(sqlmq.WithTimers())
				require.NoError(t, s.CreateTables(e.ctx))
				e.relay(s.Store)
				test(t, e, s, func(work pgxWork) error { return way(e, s, work) })
			}, testbroker.ManualClock(time.Time{}))
		})
	}
}

func TestNativeTimers(t *testing.T) {
	inEachPGXTransaction(t, func(t *testing.T, e *env, s *pgxmq.Store, transact func(pgxWork) error) {
		schedule := func(key string, after time.Duration, outcome error) error {
			return transact(func(ctx context.Context, tx pgx.Tx) error {
				return errors.Join(s.Schedule(ctx, tx, key, rocketmq.DelayFor(after), message("k", key)), outcome)
			})
		}
		cancel := func(key string, outcome error) (inTime bool) {
			require.ErrorIs(t, transact(func(ctx context.Context, tx pgx.Tx) (err error) {
				inTime, err = s.Cancel(ctx, tx, "orders", "", key)
				return errors.Join(err, outcome)
			}), outcome)
			return inTime
		}
		require.NoError(t, schedule("fires", time.Hour, nil))
		require.NoError(t, schedule("moved", time.Minute, nil))
		require.NoError(t, schedule("moved", fortnight, nil))
		require.NoError(t, schedule("cancelled", time.Minute, nil))
		require.ErrorIs(t, schedule("rolled back", time.Minute, errHandler), errHandler)
		require.True(t, cancel("cancelled", nil))
		require.False(t, cancel("cancelled", nil))
		require.True(t, cancel("fires", errHandler), "the rollback keeps the timer")

		e.cluster.Advance(fortnight - time.Millisecond)
		require.Equal(t, []string{"fires"}, e.bodies("k"))
		require.False(t, cancel("fires", nil), "it has fired")
		e.cluster.Advance(time.Millisecond)
		require.Equal(t, []string{"fires", "moved"}, e.bodies("k"))
	})
}

func TestEventTimersWithPGX(t *testing.T) {
	inEachPGXTransaction(t, func(t *testing.T, e *env, s *pgxmq.Store, transact func(pgxWork) error) {
		record := func(ctx context.Context, tx pgx.Tx, v *string, m *rocketmq.MessageView) error {
			return nativeEffect(ctx, tx, m.Tag+" "+*v)
		}
		in := e.nativeInbox(s, "readers")
		router := event.Router{opened.HandleOnce(in, record), closed.HandleOnce(in, record)}
		reader, err := consumer.NewPush(e.client, "readers", router.Subscribe())
		require.NoError(t, err)
		e.cluster.Run(t, reader)
		cancel := func(typ event.Type[string], key string) (inTime bool) {
			require.NoError(t, transact(func(ctx context.Context, tx pgx.Tx) (err error) {
				inTime, err = typ.Cancel(ctx, s, tx, key)
				return err
			}))
			return inTime
		}

		due := rocketmq.DeliverAt(e.cluster.Now().Add(fortnight))
		require.NoError(t, transact(func(ctx context.Context, tx pgx.Tx) error {
			return errors.Join(
				opened.Schedule(ctx, s, tx, "1", due, new("one")),
				closed.Schedule(ctx, s, tx, "1", due, new("one")),
				closed.Schedule(ctx, s, tx, "2", due, new("two")),
			)
		}))
		require.True(t, cancel(closed, "1"))
		require.False(t, cancel(opened, "2"), "each type has its own keys")

		e.cluster.Advance(fortnight - time.Millisecond)
		require.Empty(t, e.cluster.Messages("orders"))
		e.cluster.Advance(time.Millisecond)
		require.NoError(t, e.cluster.WaitSettled(e.ctx, s))
		require.Equal(t, []string{"closed two", "opened one"}, e.effects())
		require.False(t, cancel(closed, "2"), "it has fired")
	})
}

func TestNativeTimersRefuseMistakes(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		refused := func(s *pgxmq.Store, tx pgx.Tx) {
			require.ErrorIs(t, s.Schedule(e.ctx, tx, "k", rocketmq.DelayFor(time.Hour), message("k", "never")), rocketmq.ErrInvalidOption)
			_, err := s.Cancel(e.ctx, tx, "orders", "", "k")
			require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		}
		refused(e.native(sqlmq.WithTimers()), nil)
		require.NoError(t, pgx.BeginFunc(e.ctx, e.pool(), func(tx pgx.Tx) error {
			refused(e.native(), tx)
			return nil
		}))
	})
}
