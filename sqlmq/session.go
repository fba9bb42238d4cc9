package sqlmq

// Relays and checks reach the database in two ways: read and write.
// Neither leaves anything in a session or relies on it, because a pooler may give each transaction
// another one. Neither holds a lock on rows between two round trips, so a frozen process blocks no other.
// Only the move of timers in MySQL and SQLite has to; see moveInSteps.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// The most rows that a statement changes or reads with their messages, and that it reads without them.
// MariaDB turns lists of 1000 into joins.
const (
	pageRows = 512
	scanRows = 4096
)

// repeat calls f until it succeeds, fails with an error that is not temporary, or has failed too often.
func repeat(ctx context.Context, temporary func(error) bool, f func() error) error {
	var pauses *retry.Backoff
	for n, began := 1, time.Now(); ; n++ {
		err := f()
		if err == nil || !temporary(err) || n >= 10 && time.Since(began) >= 10*time.Second {
			return err
		}
		if pauses == nil {
			pauses = retry.Policy{Min: time.Millisecond, Max: 100 * time.Millisecond}.New()
		}
		select {
		case <-time.After(pauses.Next()):
		case <-ctx.Done():
			return fmt.Errorf("%w, after: %w", ctx.Err(), err)
		}
	}
}

// onConnection calls f with a connection, and again after a conflict or if the connection was dead or read-only.
func (s *Store) onConnection(ctx context.Context, f func(*sql.Conn) error) error {
	return repeat(ctx, s.dialect.conflict, func() error {
		for left := s.db.Stats().Idle; ; left-- {
			conn, err := s.db.Conn(ctx)
			if err != nil {
				return err
			}
			err = f(conn)
			demoted := s.dialect.demoted(err)
			if demoted {
				s.dropConnection(ctx, conn)
			}
			_ = conn.Close() // a dead one is closed already
			dropped := demoted || errors.Is(err, driver.ErrBadConn)
			if !dropped || left == 0 {
				return err
			}
		}
	})
}

// fixedPlans returns the statements that make PostgreSQL's plans independent of its statistics, which
// are always wrong for a queue. What remains is to follow the index that has the order of a query, so
// each query must have an ORDER BY that only its index provides.
func (s *Store) fixedPlans() string {
	const always = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off; " +
		"SET LOCAL enable_indexscan = on; SET LOCAL enable_tidscan = on; SET LOCAL jit = off; SET LOCAL max_parallel_workers_per_gather = 0; "
	if s.postgres13.Load() {
		return always + "SET LOCAL enable_incremental_sort = off; SET LOCAL plan_cache_mode = force_generic_plan; "
	}
	return always
}

// execAll runs statements that are separated by "; ", and returns the result of the last. PostgreSQL gets
// them in one message, unless a wrapper of the driver prepares every statement.
func (s *Store) execAll(ctx context.Context, conn *sql.Conn, script string) (res sql.Result, err error) {
	together := false
	_ = conn.Raw(func(c any) error { // if conn is closed, the statement fails, too
		_, together = c.(driver.ExecerContext)
		return nil
	})
	if together && s.dialect == PostgreSQL {
		return conn.ExecContext(ctx, script)
	}
	for statement := range strings.SplitSeq(script, "; ") {
		if res, err = conn.ExecContext(ctx, statement); err != nil {
			break
		}
	}
	return res, err
}

// script returns the statements for a template, with its arguments in them.
func (s *Store) script(template string, args []any) string {
	return s.dialect.pick(s.fixedPlans(), "", "") + s.dialect.withLiterals(s.expand(template), args)
}

// write runs and commits one statement. It has no parameters: drivers prepare and bind those in two
// round trips, and a pooler can bind them to another client's statement.
func (s *Store) write(ctx context.Context, template string, args ...any) (rows int64, err error) {
	script := s.script(template, args)
	if s.dialect == PostgreSQL { // the statements of one message are a transaction
		script = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; " + script
	}
	err = s.onConnection(ctx, func(conn *sql.Conn) error {
		res, err := s.execAll(ctx, conn, script)
		if err == nil {
			rows, err = res.RowsAffected()
		}
		return err
	})
	return rows, err
}

// A snapshot is a transaction whose queries see the same committed rows, and lock none. moveInSteps uses its methods in another kind of transaction.
type snapshot struct {
	*Store
	ctx  context.Context
	conn *sql.Conn
}

// read calls f with a snapshot, perhaps more than once. The transaction is not marked as read-only,
// because proxies send those to replicas.
func (s *Store) read(ctx context.Context, f func(v *snapshot) error) error {
	begin := s.dialect.pick(
		"BEGIN ISOLATION LEVEL REPEATABLE READ; "+s.fixedPlans()+"SET LOCAL bytea_output = hex; SET LOCAL idle_in_transaction_session_timeout = 30000",
		"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION",
		"BEGIN")
	return s.inTransaction(ctx, begin, sql.LevelRepeatableRead, f)
}

// inTransaction calls f between the statements of begin, which set the given level, and a commit.
func (s *Store) inTransaction(ctx context.Context, begin string, level sql.IsolationLevel, f func(v *snapshot) error) error {
	return s.onConnection(ctx, func(conn *sql.Conn) error {
		_, err := s.execAll(ctx, conn, begin)
		if s.dialect.is(err, "", "1295", "") { // a wrapper of the driver has prepared START TRANSACTION, which MySQL cannot
			tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: level})
			if err != nil {
				return err
			}
			defer tx.Rollback()
			if err := f(&snapshot{s, ctx, conn}); err != nil {
				return err
			}
			return tx.Commit()
		}
		if err == nil {
			err = f(&snapshot{s, ctx, conn})
		}
		if err == nil {
			_, err = conn.ExecContext(ctx, "COMMIT"+s.dialect.plainEnd())
		}
		if err != nil {
			s.dialect.abandon(ctx, conn)
		}
		return err
	})
}

// plainEnd follows COMMIT and ROLLBACK, to override MySQL's completion_type.
func (d Dialect) plainEnd() string { return d.pick("", " AND NO CHAIN NO RELEASE", "") }

// abandon keeps a connection from returning to its pool with an open transaction.
func (d Dialect) abandon(ctx context.Context, conn *sql.Conn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if _, err := conn.ExecContext(ctx, "ROLLBACK"+d.plainEnd()); err != nil && !hasText(err, "no transaction is active") {
		_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // closes it
	}
}

// each scans each row of a query into dest, and then calls f. The query needs a LIMIT, which
// overrides MySQL's sql_select_limit.
func (v *snapshot) each(template string, args, dest []any, f func()) error {
	query := v.expand(template)
	if v.dialect == PostgreSQL { // pgx keeps a prepared statement for each text
		query, args = v.dialect.withParameters(query), slices.Clone(args)
		for i, arg := range args {
			if list, ok := arg.([]int64); ok {
				args[i] = "{" + string(appendList(nil, list)) + "}"
			}
		}
	} else {
		query, args = v.dialect.withLiterals(query, args), nil
	}
	rows, err := v.conn.QueryContext(v.ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		f()
	}
	return rows.Err()
}

// first scans the first row of a query, and reports whether there is one.
func (v *snapshot) first(template string, args []any, dest ...any) (found bool, err error) {
	err = v.each(template+" LIMIT 1", args, dest, func() { found = true })
	return found, err
}

// one is like first, but fails with [sql.ErrNoRows].
func (v *snapshot) one(template string, args []any, dest ...any) error {
	found, err := v.first(template, args, dest...)
	if err == nil && !found {
		return sql.ErrNoRows
	}
	return err
}

// deleteByKeys returns the template of a DELETE for n primary keys. More conditions may follow with AND.
func (s *Store) deleteByKeys(table, column string, n int) string {
	return "DELETE " + s.dialect.pick("", table+" ", "") + s.fromKeys(table, column, n)
}

// fromKeys returns the FROM and WHERE of a statement for n primary keys.
func (s *Store) fromKeys(table, column string, n int) string {
	if s.dialect != MySQL {
		return "FROM " + table + " WHERE " + column + " IN (?" + strings.Repeat(", ?", n-1) + ")"
	}
	// With IN, MariaDB scans a small table in spite of FORCE INDEX. A join looks up each key.
	return "FROM (SELECT ? AS k" + strings.Repeat(" UNION ALL SELECT ?", n-1) + ") wanted " +
		"STRAIGHT_JOIN " + table + " {by primary key} ON " + column + " = k WHERE TRUE"
}

// statementTimeout limits the reads and writes that no caller waits for.
const statementTimeout = 30 * time.Second

// readBriefly is read with that limit.
func (s *Store) readBriefly(ctx context.Context, f func(v *snapshot) error) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	return s.read(ctx, f)
}
