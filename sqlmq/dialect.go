package sqlmq

import (
	"errors"
	"slices"
	"strconv"
	"strings"
)

// Dialect is the kind of a database.
type Dialect uint8

// The supported databases.
const (
	PostgreSQL Dialect = iota + 1
	MySQL              // MySQL 8 and MariaDB 10.3 or later, with InnoDB
	SQLite             // 3.32 or later
)

// String returns the name of the database.
func (d Dialect) String() string {
	switch d {
	case PostgreSQL:
		return "PostgreSQL"
	case MySQL:
		return "MySQL"
	case SQLite:
		return "SQLite"
	}
	return "Dialect(" + strconv.Itoa(int(d)) + ")"
}

// pick returns the one of three texts that is meant for d.
func (d Dialect) pick(postgres, mysql, sqlite string) string {
	return [...]string{PostgreSQL: postgres, MySQL: mysql, SQLite: sqlite}[d]
}

// expander returns a function that turns a template into a statement. Templates have ? for
// parameters, and names in braces for tables and for what differs between databases.
func (d Dialect) expander(prefix string) func(template string) string {
	q := d.pick(`"`, "`", `"`)
	quote := func(name string) string { return q + strings.ReplaceAll(name, ".", q+"."+q) + q }
	local := prefix[strings.IndexByte(prefix, '.')+1:]
	words := []string{
		// Milliseconds since 1970 by the database's clock, whatever the time zone of the session.
		"{now}", d.pick(
			"CAST(date_part('epoch', statement_timestamp()) * 1000 AS BIGINT)",
			"(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000)",
			"CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)"),
		// MySQL reports a duplicate instead, because INSERT IGNORE would hide other errors, too.
		"{unless duplicate}", d.pick("ON CONFLICT DO NOTHING", "", "ON CONFLICT DO NOTHING"),
		// MySQL scans small tables, and then waits for rows that other transactions have not committed.
		"{by primary key}", d.pick("", "FORCE INDEX (PRIMARY)", ""),
		"{by lane}", d.pick("", "FORCE INDEX ("+quote(local+"outbox_lane")+")", ""),
		"{by state}", d.pick("", "FORCE INDEX ("+quote(local+"outbox_state")+")", ""),
	}
	for _, table := range []string{"meta", "outbox", "inbox", "outcomes"} {
		words = append(words, "{"+table+"}", quote(prefix+table))
	}
	for _, index := range []string{"outbox_state", "outbox_lane", "inbox_expiry", "outcomes_expiry"} {
		words = append(words, "{"+index+"}", quote(local+index))
	}
	replacer := strings.NewReplacer(words...)
	return func(template string) string {
		text := replacer.Replace(template)
		if d != PostgreSQL {
			return text
		}
		var b strings.Builder
		for n := 1; ; n++ {
			before, after, found := strings.Cut(text, "?")
			b.WriteString(before)
			if !found {
				return b.String()
			}
			b.WriteString("$" + strconv.Itoa(n))
			text = after
		}
	}
}

// Errors are recognized without their types, which belong to the drivers. Those of PostgreSQL
// have a method for the code; the others have it in their text.

func hasState(err error, states ...string) bool {
	var e interface{ SQLState() string }
	return errors.As(err, &e) && slices.Contains(states, e.SQLState())
}

func hasText(err error, texts ...string) bool {
	return err != nil && slices.ContainsFunc(texts, func(t string) bool { return strings.Contains(err.Error(), t) })
}

// conflict reports whether the database has refused a transaction because of another one.
func (d Dialect) conflict(err error) bool {
	switch d {
	case PostgreSQL:
		return hasState(err, "40001", "40P01")
	case MySQL:
		return hasText(err, "Error 1213", "Error 1020") // deadlock; MariaDB's snapshot isolation
	}
	return hasText(err, "database is locked", "database table is locked", "SQLITE_BUSY")
}

func (d Dialect) duplicate(err error) bool { return d == MySQL && hasText(err, "Error 1062") }

func (d Dialect) missingTable(err error) bool {
	switch d {
	case PostgreSQL:
		return hasState(err, "42P01")
	case MySQL:
		return hasText(err, "Error 1146")
	}
	return hasText(err, "no such table")
}
