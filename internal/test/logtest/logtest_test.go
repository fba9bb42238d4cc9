package logtest_test

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestLinesHaveAllParts(t *testing.T) {
	var log logtest.Log
	require.Empty(t, log.Lines())
	fmt.Fprint(&log, "red apple\ngreen ")
	fmt.Fprint(&log, "apple\nred pepper\n")
	require.Equal(t, "red apple\ngreen apple\nred pepper\n", log.String())
	require.Len(t, log.Lines(), 3)
	require.Equal(t, []string{"red apple", "green apple"}, log.Lines("apple"))
	require.Equal(t, []string{"red apple"}, log.Lines("apple", "red"))
	require.Empty(t, log.Lines("green", "pepper"))
}

func TestLoggerKeepsTextAndRecords(t *testing.T) {
	var log logtest.Log
	logger := log.Logger(slog.LevelWarn).With("group", "G").WithGroup("queue")
	logger.Info("below the level")
	logger.Warn("stuck", "for", time.Second)
	require.Len(t, log.Lines(), 1)
	require.Contains(t, log.String(), "level=WARN msg=stuck group=G queue.for=1s\n")

	records := log.Records()
	require.Len(t, records, 1)
	require.Equal(t, "stuck", records[0].Message)
	require.Equal(t, 1, records[0].NumAttrs())
	for a := range records[0].Attrs {
		require.Equal(t, time.Second, a.Value.Any())
	}
}

func TestTakeEmptiesTheLog(t *testing.T) {
	var log logtest.Log
	log.Logger(slog.LevelInfo).Info("first")
	require.Len(t, log.Take(), 1)
	require.Empty(t, log.String())
	require.Empty(t, log.Records())
	require.Empty(t, log.Take())
	fmt.Fprintln(&log, "second")
	require.Equal(t, []string{"second"}, log.Take())
}

func TestAwaitAmongConcurrentWriters(t *testing.T) {
	const writers, lines = 4, 50
	var log logtest.Log
	var wg sync.WaitGroup
	for writer := range writers {
		wg.Go(func() {
			logger := log.Logger(slog.LevelInfo).With("writer", writer)
			for range lines - 1 {
				logger.Info("busy")
			}
			logger.Info("done")
		})
	}
	for writer := range writers {
		log.Await(t, time.Minute, "done", fmt.Sprint("writer=", writer))
	}
	require.Len(t, log.Lines(), writers*lines)
	require.Len(t, log.Records(), writers*lines)
	wg.Wait()
}

// The write itself wakes all waiters, and a log can serve one bubble after another.
func TestAwaitReturnsAtTheWrite(t *testing.T) {
	var log logtest.Log
	for range 2 {
		synctest.Test(t, func(t *testing.T) {
			const delay = 1234567 * time.Microsecond
			began := time.Now()
			time.AfterFunc(delay/2, func() { fmt.Fprintln(&log, "starting") })
			time.AfterFunc(delay, func() { fmt.Fprintln(&log, "ready") })
			var other sync.WaitGroup
			other.Go(func() { log.Await(t, time.Minute, "ready") })
			log.Await(t, time.Minute, "ready")
			other.Wait()
			log.Await(t, time.Minute, "starting")
			require.Equal(t, delay, time.Since(began))
		})
		log.Take()
	}
}

// fatalTB passes the message of Fatalf to a channel.
type fatalTB struct {
	testing.TB
	message chan string
}

func (f fatalTB) Fatalf(format string, args ...any) {
	f.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestAwaitFailsAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logtest.Log
		began := time.Now()
		time.AfterFunc(time.Second, func() { fmt.Fprintln(&log, "starting") })
		tb := fatalTB{t, make(chan string)}
		go log.Await(tb, time.Minute, "ready")
		require.Equal(t, "no line with [\"ready\"] after 1m0s; the log has:\nstarting\n", <-tb.message)
		require.Equal(t, time.Minute, time.Since(began))
	})
}
