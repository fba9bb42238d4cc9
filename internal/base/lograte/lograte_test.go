package lograte

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

// newLogger returns a logger whose lines have no time.
func newLogger(level slog.Level) (*slog.Logger, *Handler, *logtest.Log) {
	out := &logtest.Log{}
	h := New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}), slog.LevelDebug, slog.LevelWarn)
	return slog.New(h), h, out
}

// With a broker down for ten minutes one failure was logged 2,097 times.
func TestRepeatedFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		defer h.Close()
		const n = 10 * 60 * 4
		for i := range n {
			log.Warn("route not refreshed", "i", i)
			if i == 0 {
				require.Equal(t, []string{`level=WARN msg="route not refreshed" i=0`}, out.Take(), "at once")
			}
			time.Sleep(250 * time.Millisecond)
		}
		got := out.Take()
		assert.Equal(t, `level=WARN msg="route not refreshed" i=4 suppressed=3`, got[0], "a second later")
		assert.Equal(t, `level=WARN msg="route not refreshed" i=12 suppressed=7`, got[1], "two seconds later")
		assert.Less(t, len(got), 20)
		assert.Greater(t, len(got), 10, "at least one a minute")

		synctest.Sleep(2 * maxInterval)
		total := 1
		for _, line := range append(got, out.Take()...) {
			var suppressed int
			_, after, ok := strings.Cut(line, "suppressed=")
			require.True(t, ok, line)
			_, err := fmt.Sscan(after, &suppressed)
			require.NoError(t, err)
			total += suppressed
			if !strings.Contains(line, "were suppressed") {
				total++
			}
		}
		assert.Equal(t, n, total, "every line is accounted for")

		log.Warn("route not refreshed", "i", "new")
		assert.Equal(t, []string{`level=WARN msg="route not refreshed" i=new`}, out.Take(), "the next failure is told at once")
	})
}

// Nobody would know that more than one of a hundred messages failed.
func TestBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		defer h.Close()
		log = log.With("group", "g")
		for i := range 100 {
			log.Warn("message failed", "offset", i)
		}
		require.Equal(t, []string{`level=WARN msg="message failed" group=g offset=0`}, out.Take())
		time.Sleep(3 * time.Second)
		require.Equal(t, []string{`level=WARN msg="repeated log lines were suppressed" group=g line="message failed" suppressed=99`}, out.Take())
		time.Sleep(time.Hour)
		require.Empty(t, out.Take())
	})
}

func TestWhatIsNotLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelDebug)
		defer h.Close()
		for range 10 {
			log.Info("assignment changed")
			log.Debug("pull failed")
		}
		require.Len(t, out.Take(), 20, "info and debug lines")
		for i := range 5 {
			log.With("group", i).Warn("failed")
			log.WithGroup(fmt.Sprint("group", i)).Warn("failed")
			log.Warn(fmt.Sprint("failure ", i))
			log.Log(t.Context(), slog.LevelWarn+slog.Level(i), "level")
		}
		require.Len(t, out.Take(), 20, "each kind on its own")
		for range 10 {
			log.Warn("once in a while", "err", errors.New("x"))
			time.Sleep(calm + 2*time.Second)
		}
		require.Len(t, out.Take(), 10, "lines that are far apart")
	})
}

func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		for range 3 {
			log.Error("panic")
		}
		h.Close()
		require.Equal(t, []string{`level=ERROR msg=panic`, `level=ERROR msg="repeated log lines were suppressed" line=panic suppressed=2`}, out.Take())
		for range 3 {
			log.Error("panic")
		}
		require.Len(t, out.Take(), 3, "nothing is lost after Close")
		h.Close()
		require.Empty(t, out.Take())
	})
}

func TestMinimumLevel(t *testing.T) {
	var out logtest.Log
	log := slog.New(New(slog.NewTextHandler(&out, nil), slog.LevelWarn, slog.LevelWarn)).With("a", 1).WithGroup("b")
	log.Info("info")
	require.False(t, log.Enabled(context.Background(), slog.LevelInfo))
	require.Empty(t, out.Take())
	log.Warn("warning")
	require.Len(t, out.Take(), 1)
}

func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		defer h.Close()
		for i := range 3 * maxKinds {
			log.Warn(fmt.Sprint("failure ", i))
		}
		require.Len(t, out.Take(), 3*maxKinds)
		require.Len(t, h.kinds, maxKinds)
		time.Sleep(time.Minute)
		log.Warn("another")
		log.Warn("another")
		require.Len(t, out.Take(), 1)
		require.Len(t, h.kinds, 1, "failures that have ended are forgotten")
	})
}

func TestConcurrentUse(t *testing.T) {
	log, h, out := newLogger(slog.LevelInfo)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 1000 {
				log.Warn("failed")
			}
		})
	}
	wg.Wait()
	h.Close()
	require.Contains(t, out.Take()[0], "failed")
}

func TestEverNewAttributesDoNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		defer h.Close()
		for i := range 2 * maxKinds {
			log.With("group", i).Warn("failure")
		}
		require.Len(t, out.Take(), maxKinds+1)
	})
}

func TestLongValuesAreCut(t *testing.T) {
	log, h, out := newLogger(slog.LevelInfo)
	defer h.Close()
	long := strings.Repeat("x", 1<<20)
	log.With("group", long).Warn("refused", "client", long, "err", errors.New(long), "code", 1)
	line := out.Take()[0]
	require.Less(t, len(line), 64<<10)
	require.True(t, strings.HasSuffix(line, "x... code=1"))
}

func TestLongValuesAreCutInLinesThatAreNotLimited(t *testing.T) {
	log, h, out := newLogger(slog.LevelDebug)
	defer h.Close()
	long := strings.Repeat("x", 1<<20)
	log.Debug("refused", "client", long, "topics", []string{long})
	require.Less(t, len(out.Take()[0]), 64<<10)
}
