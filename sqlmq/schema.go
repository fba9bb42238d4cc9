package sqlmq

import (
	"context"
	"errors"
	"strconv"
	"strings"
)

const schemaVersion = 1

var (
	tables  = [...]string{"meta", "outbox", "inbox", "outcomes"}
	indexes = [...]struct{ table, name, columns string }{
		{"outbox", "outbox_state", "(state, due_ms, seq)"},
		{"outbox", "outbox_lane", "(state, lane)"},
		{"inbox", "inbox_expiry", "(expires_ms)"},
		{"outcomes", "outcomes_expiry", "(expires_ms)"},
	}
)

// ErrSchema means that the tables cannot be used: they are missing, have a version that this library
// does not know, or belong to another namespace, or a privilege or setting of the database is wrong.
// The text says which.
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
	table := func(name string, columns []string) {
		var after []string
		for _, index := range indexes {
			switch {
			case "{"+index.table+"}" != name:
			case d == MySQL:
				columns = append(columns, "INDEX {"+index.name+"} "+index.columns)
			default:
				after = append(after, expand("CREATE INDEX IF NOT EXISTS {"+index.name+"} ON "+name+" "+index.columns))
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
	})
	table("{inbox}", []string{
		"id " + d.pick("BYTEA", "BINARY(32)", "BLOB") + " NOT NULL PRIMARY KEY",
		"expires_ms BIGINT NOT NULL",
	})
	table("{outcomes}", []string{
		"id " + id + " NOT NULL PRIMARY KEY",
		"committed SMALLINT NOT NULL",
		"expires_ms BIGINT",
	})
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

// CreateTables creates the tables unless they exist, and then calls [Store.CheckTables]. Several
// processes may call it at the same time. See also [DDL].
func (s *Store) CreateTables(ctx context.Context) error {
	if err := s.CheckTables(ctx); !errors.Is(err, errNoTables) {
		return err
	}
	// PostgreSQL's IF NOT EXISTS fails if another session creates the same object meanwhile.
	raced := func(err error) bool { return s.dialect.conflict(err) || hasState(err, "23505", "42P07", "42710") }
	for _, statement := range statements(s.dialect, s.prefix) {
		if err := repeat(ctx, raced, func() error {
			_, err := s.db.ExecContext(ctx, statement)
			return err
		}); err != nil {
			return s.failed("create tables", err)
		}
	}
	return s.CheckTables(ctx)
}
