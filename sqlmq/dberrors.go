package sqlmq

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
)

// Errors are recognized without their types, which belong to the drivers. Those of PostgreSQL
// have a method for the code; the others have it in their text.

// sqlState returns the SQLSTATE of an error of PostgreSQL, or "" for any other error.
func sqlState(err error) string {
	var (
		common interface{ SQLState() string }
		bun    interface{ Field(byte) string }
		oldPQ  interface{ Get(byte) string }
	)
	switch {
	case errors.As(err, &common):
		return common.SQLState()
	case errors.As(err, &bun):
		return bun.Field('C')
	case errors.As(err, &oldPQ):
		return oldPQ.Get('C')
	}
	return ""
}

// hasState reports whether the SQLSTATE of an error begins with one of the prefixes.
func hasState(err error, prefixes ...string) bool {
	state := sqlState(err)
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(state, p) })
}

func hasText(err error, texts ...string) bool {
	return err != nil && slices.ContainsFunc(texts, func(t string) bool { return strings.Contains(err.Error(), t) })
}

// is reports whether err has one of the codes that are meant for d. They are separated by commas.
func (d Dialect) is(err error, postgres, mysql, sqlite string) bool {
	codes := d.pick(postgres, mysql, sqlite)
	if err == nil || codes == "" {
		return false
	}
	for code := range strings.SplitSeq(codes, ",") {
		if d == PostgreSQL && hasState(err, code) || d == MySQL && hasText(err, "Error "+code) || d == SQLite && hasText(err, code) {
			return true
		}
	}
	return false
}

// conflict reports whether the database has refused a transaction because of another one. MySQL's codes
// are those of a deadlock, of MariaDB's snapshot isolation, and of group replication.
func (d Dialect) conflict(err error) bool {
	return d.is(err, "40001,40P01", "1213,1020,3101", "database is locked,database table is locked,SQLITE_BUSY") ||
		errors.Is(err, errInjectedConflict)
}

// refusedCommit reports whether an error of COMMIT proves a rollback: a conflict, a deferred constraint, or
// an exception in a deferred trigger.
func (d Dialect) refusedCommit(err error) bool {
	if errors.Is(err, errInjectedConflict) || errors.Is(err, errInjectedRefusal) {
		return true
	}
	if d != PostgreSQL {
		return d.is(err, "", "1213,3101", "FOREIGN KEY constraint failed,database is locked,SQLITE_BUSY")
	}
	// A trigger can raise any code. These codes leave the outcome open, because they say so, or report
	// a failure of the connection, the server, a pooler or a foreign server.
	unknown := hasState(err, "08", "40003", "53", "57", "58", "F0", "HV", "XX")
	return sqlState(err) != "" && !unknown
}

func (d Dialect) duplicate(err error) bool { return d.is(err, "", "1062", "") }
func (d Dialect) denied(err error) bool    { return d.is(err, "42501", "1142,1143", "") }

func (d Dialect) readOnly(err error) bool {
	// lib/pq begins with READ WRITE, which a standby refuses with the code of any unsupported feature.
	standby := d.is(err, "0A000", "", "") && hasText(err, "read-write mode during recovery")
	return standby || d.is(err, "25006", "1290,1792,1836", "readonly database")
}

// otherSession reports whether a prepared statement is missing or exists already, as happens behind a pooler.
func (d Dialect) otherSession(err error) bool { return d.is(err, "26000,42P05", "", "") }

func (d Dialect) diskFull(err error) bool { return d.is(err, "53100", "1021", "disk is full") }

// outage reports whether the server says that it is shutting down, read-only or out of something.
func (d Dialect) outage(err error) bool {
	return d.readOnly(err) || d.diskFull(err) || d.is(err, "08,53,57P,58", "1047,1053,1114,1927", "disk I/O error")
}

// disconnected reports whether the error of a driver means that it has lost its connection.
func disconnected(err error) bool {
	_, network := errors.AsType[*net.OpError](err)
	return network || errors.Is(err, driver.ErrBadConn) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		hasText(err, "invalid connection", "conn closed")
}

const (
	noAnswer   = "the database does not answer, or the pool has no free connection"
	poolerHint = "behind a pooler that does not keep prepared statements, set default_query_exec_mode=cache_describe for pgx, or max_prepared_statements in PgBouncer 1.21 or later"
)

var (
	errNoTables = errors.New("call CreateTables, or apply the statements of DDL")
	errNoTimers = errors.New("call CreateTables, or apply the statements that DDL returns for WithTimers")
)

// failed describes the error of one of the package's own statements.
func (s *Store) failed(what string, err error) error {
	d, hint := s.dialect, ""
	switch {
	case err == nil, errors.Is(err, ErrSchema):
		return err
	case d.is(err, "42P01", "1146", "no such table,no such index"):
		return fmt.Errorf("%w: %w: %w", ErrSchema, err, errNoTables)
	case d.denied(err):
		return fmt.Errorf("%w: %s: %w; docs/reference/DATABASE.md has the grants", ErrSchema, what, err)
	case d.is(err, "42703,42P10", "1054,1176", "no such column,has no column,does not match any PRIMARY KEY"):
		return fmt.Errorf("%w: they differ from those of DDL: %s: %w", ErrSchema, what, err)
	case errors.Is(err, context.DeadlineExceeded):
		hint = "; " + noAnswer
	case d.is(err, "", "1067", ""):
		hint = "; create them in a session without EMPTY_STRING_IS_NULL in its sql_mode"
	case d == MySQL && hasText(err, `parsing "\x00`):
		hint = "; character_set_results must be compatible with ASCII"
	case d.readOnly(err):
		hint = "; connect to the primary, and turn off " + d.pick("default_transaction_read_only", "read_only and transaction_read_only", "query_only")
	case d.otherSession(err):
		hint = "; " + poolerHint
	}
	return fmt.Errorf("sqlmq: %s: %w%s", what, err, hint)
}
