// Package logtest catches what the code under test logs. It imports only the standard library, so the
// tests of every package can use it.
package logtest

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Log keeps what is written to it. Its methods may be called concurrently. The zero value is an empty log.
type Log struct {
	mu      sync.Mutex // guards all below
	text    strings.Builder
	records []slog.Record

	// written is closed by the next write, and is nil unless Await waits. Await makes the channel, so that
	// it belongs to the waiter's synctest bubble: time in a bubble stands still during a wait for any other channel.
	written chan struct{}
}

// Logger returns a logger that writes the records of at least a level to l, in the format of [slog.TextHandler].
func (l *Log) Logger(level slog.Level) *slog.Logger {
	return slog.New(handler{slog.NewTextHandler(l, &slog.HandlerOptions{Level: level}), l})
}

// Write implements io.Writer, for other handlers and for the output of programs. It never fails.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	l.text.Write(b)
	written := l.written
	l.written = nil
	l.mu.Unlock()

	if written != nil {
		close(written)
	}
	return len(b), nil
}

// String returns the text of the log.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Lines returns the lines that contain all parts, without their line ends.
func (l *Log) Lines(parts ...string) []string { return linesWith(l.String(), parts) }

// Records returns the records that the loggers from [Log.Logger] have received, for tests of the types and
// values of attributes. Attributes from [slog.Logger.With] are only in the text.
func (l *Log) Records() []slog.Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.records)
}

// Take empties the log, and returns the lines that it had.
func (l *Log) Take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := linesWith(l.text.String(), nil)
	l.text.Reset()
	l.records = nil
	return lines
}

// Await waits until the log has a line that contains all parts, and ends the test if that takes longer than limit.
// Earlier lines count, unless [Log.Take] has removed them.
//
// In a synctest bubble, limit is virtual time, and the writers must be in the same bubble.
func (l *Log) Await(tb testing.TB, limit time.Duration, parts ...string) {
	tb.Helper()
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for {
		found, written := l.findOrWatch(parts)
		if found {
			return
		}
		select {
		case <-written:
		case <-timeout.C:
			tb.Fatalf("no line with %q after %v; the log has:\n%s", parts, limit, l)
		}
	}
}

// findOrWatch reports whether a line contains all parts. If not, it returns a channel that the next write closes.
func (l *Log) findOrWatch(parts []string) (found bool, written <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(linesWith(l.text.String(), parts)) > 0 {
		return true, nil
	}
	if l.written == nil {
		l.written = make(chan struct{})
	}
	return false, l.written
}

func linesWith(text string, parts []string) (found []string) {
	for line := range strings.Lines(text) {
		lacks := func(part string) bool { return !strings.Contains(line, part) }
		if !slices.ContainsFunc(parts, lacks) {
			found = append(found, strings.TrimSuffix(line, "\n"))
		}
	}
	return found
}

// handler keeps each record, and passes it to the text handler that it embeds.
type handler struct {
	slog.Handler
	log *Log
}

// Handle implements slog.Handler. It keeps the record first, so that the record is there when Await finds its line.
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	h.log.mu.Lock()
	h.log.records = append(h.log.records, r.Clone())
	h.log.mu.Unlock()
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.log}
}

// WithGroup implements slog.Handler.
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.log}
}
