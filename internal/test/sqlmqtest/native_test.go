package sqlmqtest

import (
	"context"
	"database/sql"
	"encoding/xml"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/contrib/pgxmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

var natives = []target{postgres, pooledPGX}

func (e *env) pool() *pgxpool.Pool {
	if e.pgxPool == nil {
		var err error
		e.pgxPool, err = pgxpool.New(e.ctx, e.dsn+"&pool_max_conns=20")
		require.NoError(e.t, err)
		e.t.Cleanup(e.pgxPool.Close) // it waits for connections that were not released
	}
	return e.pgxPool
}

func (e *env) native(opts ...sqlmq.Option) *pgxmq.Store {
	s, err := pgxmq.New(e.client, e.pool(), opts...)
	require.NoError(e.t, err)
	e.t.Cleanup(func() { require.NoError(e.t, s.Close()) })
	return s
}

func (e *env) nativeInbox(s *pgxmq.Store, group string) *pgxmq.Inbox {
	in, err := pgxmq.NewInbox(s, group)
	require.NoError(e.t, err)
	return in
}

func nativeEffect(ctx context.Context, tx pgx.Tx, name string) error {
	_, err := tx.Exec(ctx, "INSERT INTO effects VALUES ($1)", name)
	return err
}

func TestNativeOutbox(t *testing.T) {
	on(t, natives, func(t *testing.T, e *env) {
		s := e.native(sqlmq.WithIsolation(sql.LevelSerializable))
		msgs, want := numbered("k", 4)
		require.NoError(t, pgx.BeginFunc(e.ctx, e.pool(), func(tx pgx.Tx) error { return s.Add(e.ctx, tx, msgs[0]) }))
		e.relay(s.Store)
		require.ErrorIs(t, s.Add(e.ctx, nil, msgs[0]), rocketmq.ErrInvalidOption)
		require.ErrorIs(t, s.Transact(e.ctx, func(ctx context.Context, tx pgx.Tx) error { return errors.Join(s.Add(ctx, tx, msgs...), errHandler) }), errHandler)
		require.Panics(t, func() {
			_ = s.Transact(e.ctx, func(ctx context.Context, tx pgx.Tx) error { panic(errors.Join(s.Add(ctx, tx, msgs...), errHandler)) })
		})
		calls, level := 0, ""
		require.NoError(t, s.Transact(e.ctx, func(ctx context.Context, tx pgx.Tx) error {
			require.NoError(t, s.Add(ctx, tx, msgs[1:]...))
			if calls++; calls == 1 {
				return errorOf(tx.Exec(ctx, "DO 'BEGIN RAISE serialization_failure; END'"))
			}
			return tx.QueryRow(ctx, "SHOW transaction_isolation").Scan(&level)
		}))
		require.Equal(t, "serializable", level)
		e.untilSent()
		require.Equal(t, want, e.bodies("k"))
	})
}

func TestNativeInbox(t *testing.T) {
	on(t, natives, func(t *testing.T, e *env) {
		s := e.native()
		in := e.nativeInbox(s, "g")
		require.NoError(t, e.inbox("g").Each(e.apply).Handle(e.ctx, views("a")))
		for _, outcome := range []error{errHandler, nil, nil} {
			require.ErrorIs(t, in.Each(func(ctx context.Context, _ pgx.Tx, m *rocketmq.MessageView) error {
				require.ErrorIs(t, s.Store.Transact(ctx, nothing), rocketmq.ErrInvalidOption, "a *sql.Tx cannot join")
				return errors.Join(e.native().Transact(ctx, func(ctx context.Context, tx pgx.Tx) error { return nativeEffect(ctx, tx, m.ID) }), outcome)
			}).Handle(e.ctx, views("a", "b")), outcome)
		}
		batch := in.Batch(func(ctx context.Context, tx pgx.Tx, msgs []*rocketmq.MessageView) (err error) {
			for _, m := range msgs {
				err = errors.Join(err, nativeEffect(ctx, tx, m.ID))
			}
			return err
		})
		require.NoError(t, batch.Handle(e.ctx, views("c", "d")))
		require.NoError(t, batch.Handle(e.ctx, views("d", "e", "e")))

		calls := 0
		require.NoError(t, pgxmq.TypedWith(in, xml.Unmarshal, func(ctx context.Context, tx pgx.Tx, name *string, _ *rocketmq.MessageView) error {
			if calls++; calls == 1 {
				return errorOf(tx.Exec(ctx, "SELECT pg_terminate_backend(pg_backend_pid())"))
			}
			return nativeEffect(ctx, tx, *name)
		}).Handle(e.ctx, views("<n>f</n>")), "a lost connection costs no attempt")
		require.Equal(t, []string{"a", "b", "c", "d", "e", "f"}, e.effects())

		e.exec("DROP TABLE rocketmq_inbox")
		require.ErrorIs(t, batch.Handle(e.ctx, views("g")), sqlmq.ErrSchema)
	})
}

func TestNativeProducer(t *testing.T) {
	on(t, natives, func(t *testing.T, e *env) {
		p, err := pgxmq.NewProducer(e.native(), "shop")
		require.NoError(t, err)
		place := func(order string, then func(pgx.Tx) error) error {
			return errorOf(p.Send(e.ctx, message("", order), func(ctx context.Context, tx pgx.Tx) error { return errors.Join(nativeEffect(ctx, tx, order), then(tx)) }))
		}
		require.ErrorIs(t, place("failed", func(pgx.Tx) error { return errHandler }), txn.ErrRolledBack)
		require.ErrorIs(t, place("ignores an error", func(tx pgx.Tx) error { _, _ = tx.Exec(e.ctx, "SELECT 1/0"); return nil }), txn.ErrRolledBack)
		require.NoError(t, place("commits itself", func(tx pgx.Tx) error { return errors.Join(tx.Commit(e.ctx), errHandler) }))
		lost := e.cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "lost")
		require.NoError(t, place("checked", func(pgx.Tx) error { return nil }))
		lost.Remove()
		e.checkUntil(e.decided)
		require.Equal(t, []string{"checked", "commits itself"}, e.effects())
		require.ElementsMatch(t, e.effects(), e.firsts(""))
		require.NoError(t, p.Close(e.ctx))
	}, manual)
}
