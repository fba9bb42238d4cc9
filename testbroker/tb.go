package testbroker

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"sync"
)

// TB is the part of *testing.T and *testing.B that the cluster uses.
//
// If it also has the method Failed, as they do, logs are only written when the test has failed.
type TB interface {
	Helper()
	Name() string
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
	Logf(format string, args ...any)
	Cleanup(f func())
	TempDir() string
	Context() context.Context
}

// failer is a TB that knows whether the test has failed.
type failer interface{ Failed() bool }

// failed reports whether a test is known to have failed. It is for clean-up functions, which
// package testing runs before it marks a test that panics as failed.
func failed(tb TB) bool {
	f, ok := tb.(failer)
	return ok && f.Failed() || bytes.Contains(debug.Stack(), []byte("\npanic("))
}

// logVariable is the environment variable that, set to 1, shows logs while a test runs.
const logVariable = "TESTBROKER_LOG"

// keptLines is how many lines a log holds back at least. It drops older ones.
const keptLines = 10_000

// testLog holds lines back until the end of a test, and writes them to its log if it has failed.
// It is closed before the test ends, because logging afterwards panics.
type testLog struct {
	atOnce bool // nothing is held back

	mu      sync.Mutex // guards the fields below; held while logging, so that close waits for it
	tb      TB         // nil: closed
	lines   []string
	dropped int
}

// newTestLog returns a log that ends with the test's clean-up.
func newTestLog(tb TB) *testLog {
	_, knows := tb.(failer)
	w := &testLog{tb: tb, atOnce: !knows || os.Getenv(logVariable) == "1"}
	tb.Cleanup(w.close)
	return w
}

func (w *testLog) logger(level slog.Level) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

// Write logs one record of slog's text handler.
func (w *testLog) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch line := string(bytes.TrimSpace(b)); {
	case w.tb == nil:
	case w.atOnce:
		w.tb.Logf("%s", line)
	case len(w.lines) == 2*keptLines:
		w.lines, w.dropped = append(slices.Delete(w.lines, 0, keptLines), line), w.dropped+keptLines
	default:
		w.lines = append(w.lines, line)
	}
	return len(b), nil
}

func (w *testLog) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if failed(w.tb) {
		if w.dropped > 0 {
			w.tb.Logf("testbroker: the first %d lines of the log are left out; %s=1 shows all", w.dropped, logVariable)
		}
		for _, line := range w.lines {
			w.tb.Logf("%s", line)
		}
	}
	w.tb, w.lines = nil, nil
}
