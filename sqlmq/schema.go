package sqlmq

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const schemaVersion = 1

// ErrSchema means that the tables are missing, or have a version that this library does not know.
var ErrSchema = errors.New("sqlmq: unusable tables")

// DDL returns the statements with which [Store.CreateTables] creates the tables, for a migration
// tool. Each ends with a semicolon, and can be repeated. Of the options, only [WithTablePrefix]
// changes them. The error is [rocketmq.ErrInvalidOption].
func DDL(d Dialect, opts ...Option) (string, error) {
	c, bad := newConfig(d, opts)
	if err := bad.err(); err != nil {
		return "", err
	}
	return strings.Join(statements(d, c.prefix), ";\n\n") + ";\n", nil
}

func statements(d Dialect, prefix string) (all []string) {
	expand := d.expander(prefix)
	table := func(name string, columns []string, indexes ...string) {
		var after []string
		for _, index := range indexes {
			indexName, on, _ := strings.Cut(index, " ")
			if d == MySQL {
				columns = append(columns, "INDEX "+index)
			} else {
				after = append(after, expand("CREATE INDEX IF NOT EXISTS "+indexName+" ON "+name+" "+on))
			}
		}
		all = append(all, expand("CREATE TABLE IF NOT EXISTS "+name+" (\n  "+strings.Join(columns, ",\n  ")+"\n)"+d.pick("", " ENGINE=InnoDB", "")))
		all = append(all, after...)
	}
	id := d.pick("VARCHAR(64)", "VARBINARY(64)", "TEXT") // MySQL's text types ignore case and trailing spaces

	table("{outbox}", []string{
		// Numbers must not be used again, or a slow relay would delete a new row.
		"seq " + d.pick("BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY", "BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT"),
		"message_id " + id + " NOT NULL",
		"topic VARCHAR(255) NOT NULL",
		"lane BIGINT NOT NULL",
		"added_ms BIGINT NOT NULL",
		"state SMALLINT NOT NULL DEFAULT 0",
		"due_ms BIGINT NOT NULL DEFAULT 0",
		"failures INTEGER NOT NULL DEFAULT 0",
		"last_error VARCHAR(1000) NOT NULL DEFAULT ''",
		"message " + d.pick("BYTEA", "LONGBLOB", "BLOB") + " NOT NULL",
	}, "{outbox_state} (state, due_ms, seq)", "{outbox_lane} (state, lane)")
	table("{inbox}", []string{
		"id " + d.pick("BYTEA", "BINARY(32)", "BLOB") + " NOT NULL PRIMARY KEY",
		"expires_ms BIGINT NOT NULL",
	}, "{inbox_expiry} (expires_ms)")
	table("{outcomes}", []string{
		"id " + id + " NOT NULL PRIMARY KEY",
		"committed SMALLINT NOT NULL",
		"expires_ms BIGINT",
	}, "{outcomes_expiry} (expires_ms)")
	table("{meta}", []string{
		"id INTEGER NOT NULL PRIMARY KEY",
		"version INTEGER NOT NULL",
		"relay BIGINT NOT NULL DEFAULT 0",
		"relay_until_ms BIGINT NOT NULL DEFAULT 0",
	})
	// Last, because it says that the tables are complete.
	return append(all, expand("INSERT INTO {meta} (id, version) VALUES (1, "+strconv.Itoa(schemaVersion)+") "+
		d.pick("ON CONFLICT DO NOTHING", "ON DUPLICATE KEY UPDATE id = id", "ON CONFLICT DO NOTHING")))
}

// CreateTables creates the tables unless they exist. Several processes may call it at the same
// time. The error is [ErrSchema] if the tables have another version. See also [DDL].
func (s *Store) CreateTables(ctx context.Context) error {
	if err := s.readSchema(ctx); !errors.Is(err, errNoTables) {
		return err
	}
	// PostgreSQL's IF NOT EXISTS fails if another session creates the same object meanwhile.
	raced := func(err error) bool { return s.dialect.conflict(err) || hasState(err, "23505", "42P07", "42710") }
	for _, statement := range statements(s.dialect, s.prefix) {
		if err := repeat(ctx, raced, func() error {
			_, err := s.db.ExecContext(ctx, statement)
			return err
		}); err != nil {
			return fmt.Errorf("sqlmq: create tables: %w", err)
		}
	}
	return s.readSchema(ctx)
}

// CheckTables returns [ErrSchema] unless the tables exist and have a known version. A service whose
// tables come from a migration tool should call it before it consumes: an [Inbox] without tables
// fails every message, which uses up its attempts.
func (s *Store) CheckTables(ctx context.Context) error { return s.readSchema(ctx) }

var errNoTables = errors.New("call CreateTables, or apply the statements of DDL")

// checkSchema is readSchema until that has succeeded.
func (s *Store) checkSchema(ctx context.Context) error {
	if s.checked.Load() {
		return nil
	}
	return s.readSchema(ctx)
}

func (s *Store) readSchema(ctx context.Context) error {
	var version int
	err := s.queryRow(ctx, s.expand("SELECT version FROM {meta} WHERE id = 1"), nil, &version)
	if err == nil && version != schemaVersion {
		return fmt.Errorf("%w: %s* have version %d, but this library only knows version %d; upgrade it", ErrSchema, s.prefix, version, schemaVersion)
	}
	if err == nil {
		err = s.queryRow(ctx, s.expand("SELECT COUNT(*) FROM {outbox}, {inbox}, {outcomes} WHERE 1 = 0"), nil, new(int))
	}
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("%w: %smeta has no version: %w", ErrSchema, s.prefix, errNoTables)
	case err != nil:
		return s.failed("read the version of the tables, in the dialect of "+s.dialect.String(), err)
	}
	s.checked.Store(true)
	return nil
}

// failed describes the error of one of the package's own statements.
func (s *Store) failed(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case s.dialect.missingTable(err):
		return fmt.Errorf("%w: %w: %w", ErrSchema, err, errNoTables)
	}
	return fmt.Errorf("sqlmq: %s: %w", what, err)
}
