package consumer_test

import (
	"log/slog"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

// logRecords is the log of a client, with the questions that these tests ask about its records.
type logRecords struct{ logtest.Log }

func (l *logRecords) option() rocketmq.Option { return rocketmq.WithLogger(l.Logger(slog.LevelDebug)) }

// count returns the number of records with a level.
func (l *logRecords) count(level slog.Level) int {
	n := 0
	for _, r := range l.Records() {
		if r.Level == level {
			n++
		}
	}
	return n
}

// find returns the records with a message, in order.
func (l *logRecords) find(message string) (found []slog.Record) {
	for _, r := range l.Records() {
		if r.Message == message {
			found = append(found, r)
		}
	}
	return found
}

// attrs returns the attributes of the records with a message, in order.
func (l *logRecords) attrs(message string) (all []map[string]any) {
	for _, r := range l.find(message) {
		all = append(all, attrsOf(r))
	}
	return all
}

func attrsOf(r slog.Record) map[string]any {
	attrs := map[string]any{}
	r.Attrs(func(a slog.Attr) bool { attrs[a.Key] = a.Value.Any(); return true })
	return attrs
}

// times returns how often a line was logged, including suppressed repetitions.
func (l *logRecords) times(line string) int {
	n := 0
	for _, r := range l.Records() {
		if r.Message == line {
			n++
		}
		if attrs := attrsOf(r); attrs["line"] == line || attrs["line"] == nil && r.Message == line {
			if suppressed, ok := attrs["suppressed"].(int64); ok {
				n += int(suppressed)
			}
		}
	}
	return n
}

// with returns the number of records that have an attribute.
func (l *logRecords) with(attr string) int {
	n := 0
	for _, r := range l.Records() {
		if _, ok := attrsOf(r)[attr]; ok {
			n++
		}
	}
	return n
}
