package consumer_test

import (
	"bytes"
	"regexp"
	"runtime"
	"runtime/pprof"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// eventTimeout is how long tests wait for an event in real time.
const eventTimeout = time.Minute

var bubbleID = regexp.MustCompile(`^goroutine \d+ \[[^]]*(synctest bubble \d+\])`)

// goroutines returns the number of goroutines in the caller's bubble when all of them
// are blocked. Tests that run in parallel are not counted.
func goroutines(t testing.TB) int {
	t.Helper()
	synctest.Wait()
	buf := make([]byte, 1<<20)
	for {
		n := runtime.Stack(buf, true)
		if n < len(buf) {
			buf = buf[:n]
			break
		}
		buf = make([]byte, 2*len(buf))
	}
	bubble := bubbleID.FindSubmatch(buf) // the caller is listed first
	require.NotNil(t, bubble, "not in a bubble: %.100s", buf)
	return bytes.Count(buf, bubble[1])
}

func TestGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := goroutines(t)
		pprof.SetGoroutineLabels(pprof.WithLabels(t.Context(), pprof.Labels("shown", "in the header")))
		stop := make(chan struct{})
		for range 3 {
			go func() { <-stop }()
		}
		synctest.Wait()
		require.Equal(t, before+3, goroutines(t))
		close(stop)
		synctest.Wait()
		require.Equal(t, before, goroutines(t))
	})
}
