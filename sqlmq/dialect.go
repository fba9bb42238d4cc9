package sqlmq

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Dialect is the kind of a database.
type Dialect uint8

// The supported databases.
const (
	PostgreSQL Dialect = iota + 1
	MySQL              // MySQL 8 and MariaDB 10.3 or later, with InnoDB; not TiDB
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

// durable is an expression of PostgreSQL whose value is 0. It makes its transaction wait for the disk when it commits. With
// synchronous_commit=off, a crash could otherwise undo a transaction whose message has left.
const durable = "CASE WHEN current_setting('synchronous_commit') <> 'off' THEN 0 WHEN set_config('synchronous_commit', 'local', true) IS NOT NULL THEN 0 END"

// expander returns a function that replaces the names in braces of a template: tables, and what
// differs between databases. It leaves the ? of parameters.
func (d Dialect) expander(prefix string) func(template string) string {
	q := d.pick(`"`, "`", `"`)
	quote := func(name string) string { return q + strings.ReplaceAll(name, ".", q+"."+q) + q }
	local := prefix[strings.IndexByte(prefix, '.')+1:]
	// PostgreSQL drops a column from ORDER BY if it is compared with =, and other indexes then have the order, too.
	inSpan := func(state int) string {
		const plain = "state = %d ORDER BY seq"
		return "due_ms = 0 AND seq > ? AND seq <= ? AND " + fmt.Sprintf(d.pick("state = ANY('{%d}') ORDER BY state, seq", plain, plain), state)
	}
	words := []string{
		// Milliseconds since 1970 by the database's clock, whatever the time zone of the session.
		"{now}", d.pick(
			"CAST(date_part('epoch', statement_timestamp()) * 1000 AS BIGINT)",
			"(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000)",
			"CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)"),
		"{divided by}", d.pick("/", "DIV", "/"), // of integers
		"{durably}", d.pick("+ "+durable, "", ""),
		// MySQL reports a duplicate instead, because INSERT IGNORE would hide other errors, too.
		"{unless duplicate}", d.pick("ON CONFLICT (id) DO NOTHING", "", "ON CONFLICT (id) DO NOTHING"),
		"{ready}", strconv.Itoa(stateReady), "{deferred}", strconv.Itoa(stateDeferred),
		"{parked}", strconv.Itoa(stateParked), "{waiting}", strconv.Itoa(stateWaiting),
		"{in list}", d.pick("= ANY(?)", "IN (?)", "IN (?)"),
		"{size}", d.pick("OCTET_LENGTH(message)", "OCTET_LENGTH(message)", "LENGTH(message)"),
		"{exact topic}", d.pick("topic", "CAST(topic AS BINARY)", "topic"),
		"{ready in span}", inSpan(stateReady), "{parked in span}", inSpan(stateParked),
		"{in its lane}", d.pick("h.lane BETWEEN o.lane AND o.lane ORDER BY h.lane", "h.lane = o.lane", "h.lane = o.lane"),
		// MySQL scans small tables, and then waits for rows that other transactions have not committed.
		"{by primary key}", d.pick("", "FORCE INDEX (PRIMARY)", ""),
	}
	for _, table := range tables {
		words = append(words, "{"+table+"}", quote(prefix+table))
	}
	for _, index := range indexes {
		name := quote(local + index.name)
		words = append(words, "{"+index.name+"}", name, "{by "+index.name+"}", d.pick("", "FORCE INDEX ("+name+")", "INDEXED BY "+name))
	}
	return strings.NewReplacer(words...).Replace
}

// replaceParameters replaces each ? of a statement.
func replaceParameters(statement string, with func(b []byte, i int) []byte) string {
	b := make([]byte, 0, 2*len(statement))
	for i := 0; ; i++ {
		before, after, found := strings.Cut(statement, "?")
		if b = append(b, before...); !found {
			return string(b)
		}
		b, statement = with(b, i), after
	}
}

// withParameters returns a statement whose arguments the driver binds.
func (d Dialect) withParameters(statement string) string {
	if d != PostgreSQL {
		return statement
	}
	return replaceParameters(statement, func(b []byte, i int) []byte { return strconv.AppendInt(append(b, '$'), int64(i+1), 10) })
}

// withLiterals returns a statement that contains its arguments. Text is written as numbers, so
// that neither its content nor a setting for quotes, escapes or encodings can change the statement.
func (d Dialect) withLiterals(statement string, args []any) string {
	return replaceParameters(statement, func(b []byte, i int) []byte {
		switch v := args[i].(type) {
		case int:
			return strconv.AppendInt(b, int64(v), 10)
		case []int64:
			return append(appendList(append(b, d.pick("'{", "", "")...), v), d.pick("}'", "", "")...)
		case []byte:
			return fmt.Appendf(b, d.pick("decode('%x', 'hex')", "x'%x'", "x'%x'"), v)
		case string:
			return fmt.Appendf(b, d.pick("convert_from(decode('%x', 'hex'), 'UTF8')", "x'%x'", "char(%s)"), d.spell(v))
		}
		return strconv.AppendInt(b, args[i].(int64), 10)
	})
}

// spell returns a text, or for SQLite its code points, because its databases can be in UTF-16.
func (d Dialect) spell(text string) []byte {
	if d != SQLite {
		return []byte(text)
	}
	var b []byte
	for part := range slices.Chunk([]rune(text), 100) { // a function has at most 127 arguments
		if b != nil {
			b = append(b, ") || char("...)
		}
		b = appendList(b, part)
	}
	return b
}

func appendList[T int64 | rune](b []byte, list []T) []byte {
	for i, n := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, int64(n), 10)
	}
	return b
}
