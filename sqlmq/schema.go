package sqlmq

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

const schemaVersion = 1

type index struct{ table, name, columns string }

// The timers come last in both lists, because they are optional.
var (
	tables  = [...]string{"meta", "outbox", "inbox", "outcomes", "timers"}
	indexes = [...]index{
		{"outbox", "outbox_state", "(state, due_ms, seq)"},
		{"outbox", "outbox_lane", "(state, lane)"},
		{"inbox", "inbox_expiry", "(expires_ms)"},
		{"outcomes", "outcomes_expiry", "(expires_ms)"},
		{"timers", "timers_due", "(due_ms, id)"},
	}
)

// schema returns the tables and indexes that a store uses.
func (c *config) schema() ([]string, []index) {
	if c.timers {
		return tables[:], indexes[:]
	}
	return tables[:len(tables)-1], indexes[:len(indexes)-1]
}

// ErrSchema means that the tables cannot be used: they are missing, have a version that this library
// does not know, or belong to another namespace, or a privilege or setting of the database is wrong.
// The text says which.
var ErrSchema = errors.New("sqlmq: unusable tables")

// DDL returns the statements with which [Store.CreateTables] creates the tables, for a migration
// tool. Each ends with a semicolon, and can be repeated. Of the options, only [WithTablePrefix]
// and [WithTimers] change them. The error is [rocketmq.ErrInvalidOption].
func DDL(d Dialect, opts ...Option) (string, error) {
	c, bad := newConfig(d, opts)
	if err := bad.err(); err != nil {
		return "", err
	}
	return strings.Join(c.statements(d), ";\n\n") + ";\n", nil
}

func (c *config) statements(d Dialect) []string {
	w := ddlWriter{dialect: d, expand: d.expander(c.prefix)}
	w.addCommonTables()
	if c.timers {
		w.addTimers()
	}
	return w.statements
}

// ddlWriter collects the statements that create tables.
type ddlWriter struct {
	dialect    Dialect
	expand     func(template string) string
	statements []string
}

func (w *ddlWriter) addTable(name string, columns []string) {
	d := w.dialect
	var after []string
	for _, index := range indexes {
		switch {
		case "{"+index.table+"}" != name:
		case d == MySQL:
			columns = append(columns, "INDEX {"+index.name+"} "+index.columns)
		default:
			after = append(after, w.expand("CREATE INDEX IF NOT EXISTS {"+index.name+"} ON "+name+" "+index.columns))
		}
	}
	w.statements = append(w.statements, w.expand("CREATE TABLE IF NOT EXISTS "+name+" (\n  "+strings.Join(columns, ",\n  ")+"\n)"+d.pick("", " ENGINE=InnoDB", "")))
	w.statements = append(w.statements, after...)
}

// addVersion comes after the tables, because the row says that they are complete.
func (w *ddlWriter) addVersion(row int) {
	unlessDuplicate := w.dialect.pick("ON CONFLICT DO NOTHING", "ON DUPLICATE KEY UPDATE id = id", "ON CONFLICT DO NOTHING")
	w.statements = append(w.statements, w.expand(fmt.Sprintf("INSERT INTO {meta} (id, version) VALUES (%d, %d) %s", row, schemaVersion, unlessDuplicate)))
}

// idType is the type of a column with the id of a message. MySQL's text types ignore case and trailing spaces.
func (d Dialect) idType() string { return d.pick("VARCHAR(64)", "VARBINARY(64)", "TEXT") }

func (w *ddlWriter) addCommonTables() {
	d := w.dialect
	id := d.idType()
	w.addTable("{outbox}", []string{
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
	w.addTable("{inbox}", []string{
		"id " + d.pick("BYTEA", "BINARY(32)", "BLOB") + " NOT NULL PRIMARY KEY",
		"expires_ms BIGINT NOT NULL",
	})
	w.addTable("{outcomes}", []string{
		"id " + id + " NOT NULL PRIMARY KEY",
		"committed SMALLINT NOT NULL",
		"expires_ms BIGINT",
	})
	w.addTable("{meta}", []string{
		"id INTEGER NOT NULL PRIMARY KEY",
		"version INTEGER NOT NULL",
		"relay BIGINT NOT NULL DEFAULT 0",
		"relay_until_ms BIGINT NOT NULL DEFAULT 0",
	})
	w.addVersion(outboxRow)
}

func (w *ddlWriter) addTimers() {
	d := w.dialect
	w.addTable("{timers}", []string{
		"id " + d.pick("BYTEA", "BINARY(32)", "BLOB") + " NOT NULL PRIMARY KEY", // see timerID
		"timer_key " + d.pick("BYTEA", "BLOB", "BLOB") + " NOT NULL",
		"message_id " + d.idType() + " NOT NULL",
		"topic VARCHAR(255) NOT NULL",
		"lane BIGINT NOT NULL",
		"added_ms BIGINT NOT NULL",
		"due_ms BIGINT NOT NULL",
		"message " + d.pick("BYTEA", "LONGBLOB", "BLOB") + " NOT NULL",
	})
	w.addVersion(timersRow)
}

// CreateTables creates the tables unless they exist, and then calls [Store.CheckTables]. Several
// processes may call it at the same time. See also [DDL].
func (s *Store) CreateTables(ctx context.Context) error {
	var statements []string
	switch err := s.CheckTables(ctx); {
	case errors.Is(err, errNoTables):
		statements = s.statements(s.dialect)
	case errors.Is(err, errNoTimers):
		// The other statements would wait for the running transactions of a service, and block its new ones.
		w := ddlWriter{dialect: s.dialect, expand: s.expand}
		w.addTimers()
		statements = w.statements
	default:
		return err
	}
	// PostgreSQL's IF NOT EXISTS fails if another session creates the same object meanwhile.
	raced := func(err error) bool { return s.dialect.conflict(err) || hasState(err, "23505", "42P07", "42710") }
	for _, statement := range statements {
		if err := repeat(ctx, raced, func() error {
			_, err := s.db.ExecContext(ctx, statement)
			return err
		}); err != nil {
			return s.failed("create tables", err)
		}
	}
	return s.CheckTables(ctx)
}
