package sqlmqtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

const demotedConnections = 5

// demote makes the connections of e.db read-only, as a failover does. New ones can write.
func (e *env) demote() {
	statement := "SET default_transaction_read_only = on"
	if e.dialect == sqlmq.MySQL {
		statement = "SET SESSION TRANSACTION READ ONLY"
	}
	for range max(demotedConnections, e.db.Stats().Idle) {
		conn, err := e.db.Conn(e.ctx)
		require.NoError(e.t, err)
		defer conn.Close()
		require.NoError(e.t, errorOf(conn.ExecContext(e.ctx, statement)))
	}
}

// demoteNative is demote for the pool of pgx.
func (e *env) demoteNative() {
	for range demotedConnections {
		conn, err := e.pool().Acquire(e.ctx)
		require.NoError(e.t, err)
		defer conn.Release()
		require.NoError(e.t, errorOf(conn.Exec(e.ctx, "SET default_transaction_read_only = on")))
	}
}

// lib/pq is left out, because it overrides the setting with which the test makes a session read-only.
func TestReadOnlyConnectionsAreDropped(t *testing.T) {
	on(t, []target{postgres, bun, mariadb}, func(t *testing.T, e *env) {
		app := e.through(e.dsn)
		require.NoError(t, app.store.CheckTables(e.ctx))
		h := app.inbox("g").Each(e.apply)
		app.demote()
		require.True(t, postponed(h.Handle(e.ctx, views("a"))))
		require.NoError(t, h.Handle(e.ctx, views("a")))

		app.demote()
		add := func(ctx context.Context, tx *sql.Tx) error { return app.store.Add(ctx, tx, message("k", "x")) }
		require.Error(t, app.store.Transact(e.ctx, add))
		require.NoError(t, app.store.Transact(e.ctx, add))

		app.demote()
		e.relay(app.store)
		e.untilSent()
	})
}

func TestReadOnlyConnectionsOfPGXAreDropped(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		s := e.native()
		require.NoError(t, s.CheckTables(e.ctx))
		h := e.nativeInbox(s, "g").Each(func(context.Context, pgx.Tx, *rocketmq.MessageView) error { return nil })
		e.demoteNative()
		require.True(t, postponed(h.Handle(e.ctx, views("a"))))
		require.NoError(t, h.Handle(e.ctx, views("a")))

		e.add(message("k", "x"))
		e.demoteNative()
		e.relay(s.Store)
		e.untilSent()
	})
}

// The former primary gets no new rows, so no statement of the idle relay fails.
func TestIdleRelayLeavesAFormerPrimary(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		former := newEnv(t, e.target, e.newDSN(t))
		var failedOver atomic.Bool
		db := sql.OpenDB(movingAddress{e, func() string {
			if failedOver.Load() {
				return e.dsn
			}
			return former.dsn
		}})
		db.SetMaxOpenConns(1)
		t.Cleanup(func() { db.Close() })
		s, err := sqlmq.New(e.client, db, e.dialect)
		require.NoError(t, err)
		e.relay(s)

		failedOver.Store(true)
		require.NoError(t, errorOf(db.ExecContext(e.ctx, "SET SESSION TRANSACTION READ ONLY")))
		e.add(message("k", "x"))
		e.untilSent()
	})
}

// movingAddress is a database whose new connections go to the current primary.
type movingAddress struct {
	*env
	primary func() (dsn string)
}

func (a movingAddress) Driver() driver.Driver { return a.db.Driver() }

func (a movingAddress) Connect(context.Context) (driver.Conn, error) {
	return a.Driver().Open(a.primary())
}
