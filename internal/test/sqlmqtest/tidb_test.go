package sqlmqtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// rewriting is a database whose statements pass through a function, to make MariaDB act like another server.
type rewriting struct {
	*env
	rewrite func(statement string) string
}

func (r rewriting) newStore(opts ...sqlmq.Option) *sqlmq.Store {
	db := sql.OpenDB(r)
	r.t.Cleanup(func() { db.Close() })
	s, err := sqlmq.New(r.client, db, r.dialect, opts...)
	require.NoError(r.t, err)
	return s
}

func (r rewriting) Driver() driver.Driver { return r.db.Driver() }

func (r rewriting) Connect(context.Context) (driver.Conn, error) {
	c, err := r.Driver().Open(r.dsn)
	return rewritingConn{c, r.rewrite}, err
}

type rewritingConn struct {
	driver.Conn
	rewrite func(string) string
}

func (c rewritingConn) ExecContext(ctx context.Context, statement string, args []driver.NamedValue) (driver.Result, error) {
	return c.Conn.(driver.ExecerContext).ExecContext(ctx, c.rewrite(statement), args)
}

func (c rewritingConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	return c.Conn.(driver.QueryerContext).QueryContext(ctx, c.rewrite(query), args)
}

func TestTiDBIsRefused(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		tidb := rewriting{e, strings.NewReplacer("VERSION()", "'8.0.11-TiDB-v8.5.1'").Replace}
		err := tidb.newStore(sqlmq.WithTablePrefix("new_")).CreateTables(e.ctx)
		require.ErrorIs(t, err, sqlmq.ErrSchema)
		require.ErrorContains(t, err, "TiDB")
		require.Zero(t, e.count("information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'new_meta'"))

		s := tidb.newStore()
		require.ErrorIs(t, s.Transact(e.ctx, nothing), sqlmq.ErrSchema)
		r, err := sqlmq.NewRelay(s)
		require.NoError(t, err)
		require.ErrorIs(t, r.Run(e.ctx), sqlmq.ErrSchema)
	})
}

// The database takes no lock for SKIP LOCKED, and a timer changes after the move has copied it.
func TestMoveChecksWhatItDeletes(t *testing.T) {
	for name, c := range map[string]struct {
		change func(e *env)
		left   int
	}{
		"cancelled": {func(e *env) { require.True(e.t, e.cancelTimer("changed")) }, 0},
		"replaced":  {func(e *env) { e.schedule("changed", rocketmq.DelayFor(time.Hour), message("k", "later")) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			on(t, []target{mariadb}, func(t *testing.T, e *env) {
				e.withTimers()
				copied, changed := make(chan struct{}), make(chan struct{})
				pause := sync.OnceFunc(func() {
					close(copied)
					receive(e, changed)
				})
				e.schedule("changed", rocketmq.DelayFor(0), message("k", "changed"))
				e.schedule("fires", rocketmq.DelayFor(0), message("k", "fires"))
				e.relay(rewriting{e, func(statement string) string {
					isCheck := strings.Contains(statement, "x'30'") // The relay's start tries its statements with this id.
					if strings.HasPrefix(statement, "DELETE `rocketmq_timers`") && !isCheck {
						pause()
					}
					return strings.Replace(statement, " FOR UPDATE SKIP LOCKED", "", 1)
				}}.newStore(sqlmq.WithTimers()))
				receive(e, copied)
				c.change(e)
				close(changed)
				require.NoError(t, e.store.WaitSent(e.ctx))
				require.Equal(t, []string{"fires"}, e.bodies("k"))
				require.Equal(t, c.left, e.count("rocketmq_timers"))
			})
		})
	}
}
