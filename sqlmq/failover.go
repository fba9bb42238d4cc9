package sqlmq

// After a failover, a pool keeps its connections to the former primary, which is read-only. New connections reach
// the new primary, but a pool opens none while it has idle ones. So a connection that is read-only is closed.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"time"
)

// demoted reports whether err comes from a server that may have been the primary when the connection was opened.
func (d Dialect) demoted(err error) bool { return d != SQLite && d.readOnly(err) }

// endIfReadOnly lets a session of PostgreSQL end itself. It has a condition, because a pooler may choose another session.
const endIfReadOnly = "SET LOCAL ROLE NONE; SELECT pg_terminate_backend(pg_backend_pid()) WHERE current_setting('transaction_read_only') = 'on'"

// dropConnection closes a read-only connection.
func (s *Store) dropConnection(ctx context.Context, conn *sql.Conn) {
	if s.dialect == PostgreSQL {
		// Closing conn may only return its session to another pool, such as pgxpool or PgBouncer.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _ = s.execAll(ctx, conn, endIfReadOnly) // It fails if it has worked.
	}
	_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // closes it
}

// dropReadOnly closes idle connections until one can write. Its statement changes no row. It needs no privilege either,
// because servers check first whether they are read-only.
func (s *Store) dropReadOnly(ctx context.Context) {
	if s.dialect == SQLite {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, _ = s.write(ctx, updateNoLease) // The statements that have work to do report a database that stays read-only.
}
