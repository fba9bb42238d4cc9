package producer_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
)

// These tests limit what a message costs in allocations and write calls, including the
// broker at the other end of the loopback, which adds next to nothing. The results do
// not depend on the speed of the machine. The comments state the costs on an idle
// machine.

// cost is what a message costs on average.
type cost struct{ allocs, bytes, writes float64 }

func (c cost) String() string {
	return fmt.Sprintf("%.3f allocations, %.1f bytes, %.3f write calls per message", c.allocs, c.bytes, c.writes)
}

// within reports whether no value of c exceeds its limit. Zero means no limit.
func (c cost) within(limit cost) bool {
	ok := func(is, most float64) bool { return most == 0 || is <= most }
	return ok(c.allocs, limit.allocs) && ok(c.bytes, limit.bytes) && ok(c.writes, limit.writes)
}

// measure calls f, which sends n messages, for some rounds and returns the cost of a message.
// Garbage collection is off, because it would empty the pools.
func (r *rig) measure(t *testing.T, rounds, n int, f func() error) cost {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var from, to runtime.MemStats
	writes := r.writes.Load()
	runtime.ReadMemStats(&from)
	for range rounds {
		require.NoError(t, f())
	}
	runtime.ReadMemStats(&to)
	per := 1 / float64(rounds*n)
	return cost{
		allocs: float64(to.Mallocs-from.Mallocs) * per,
		bytes:  float64(to.TotalAlloc-from.TotalAlloc) * per,
		writes: float64(r.writes.Load()-writes) * per,
	}
}

// gate runs f once to warm up, and then measures up to five times until the cost is within the
// limit. Other load on the machine changes how many messages share a write call. It also makes
// sends pile up, so that pooled buffers grow. They grow only once, but by more than a short run
// may allocate, so each measurement is three times as long as the one before.
// Code that costs more for each message fails all five.
func (r *rig) gate(t *testing.T, n int, limit cost, f func() error) {
	t.Helper()
	require.NoError(t, f())
	var c cost
	for _, rounds := range []int{1, 3, 9, 27, 81} {
		if c = r.measure(t, rounds, n, f); c.within(limit) {
			t.Log(c)
			return
		}
	}
	t.Errorf("%v; the limits are %v", c, limit)
}

// setUpGate skips the test under the race detector, and sets GOMAXPROCS to 2: with a
// processor for each sender, fewer messages would share a write call.
func setUpGate(t *testing.T) {
	if raceEnabled {
		t.Skip("sync.Pool drops values at random under the race detector")
	}
	before := runtime.GOMAXPROCS(2)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// Synchronous sends of 1, 16 and 128 callers: 1 allocation, 64 bytes, and 1.0, 0.2 and
// 0.05 write calls.
func TestSendCost(t *testing.T) {
	slow.Test(t)
	setUpGate(t)
	for _, tt := range []struct {
		callers int
		writes  float64
	}{{1, 1.2}, {16, 0.5}, {128, 0.2}} {
		t.Run(fmt.Sprint(tt.callers), func(t *testing.T) {
			const n = 3200
			r := newRig(t)
			r.gate(t, n, cost{1.3, 100, tt.writes}, func() error { return r.sync(n, tt.callers) })
		})
	}
}

// A context that can be canceled costs no additional allocation.
func TestSendAllocations(t *testing.T) {
	setUpGate(t)
	r := newRig(t)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for name, ctx := range map[string]context.Context{"background": context.Background(), "can end": ctx} {
		require.LessOrEqual(t, testing.AllocsPerRun(500, func() {
			if _, err := r.p.Send(ctx, r.m); err != nil {
				t.Error(err)
			}
		}), 1.0, name)
	}
}

// The rig wraps its connection, which turns off the fast path of a single sender. This test does not.
func TestSingleSenderReadsItsResponse(t *testing.T) {
	var requests atomic.Int64
	var seen atomic.Bool
	stacks := make([]byte, 1<<20)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	srv := remoting.NewServer(remoting.ServerConfig{Config: remoting.Config{Handler: func(r *remoting.Request) {
		if requests.Add(1)%100 == 0 && bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("remoting.(*Conn).readOwn")) {
			seen.Store(true)
		}
		answerInstantly(r)
	}}})
	require.NoError(t, srv.Serve(ln))
	t.Cleanup(func() { _ = srv.Close(context.Background()) })
	c := newCluster(t)
	c.topic("bench", 8, "b1="+ln.Addr().String())
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "ns:9876" {
			return c.net.Dial(ctx, network, addr)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	p, err := producer.New(c.client(rocketmq.WithDialer(dial)), producer.WithTimeout(time.Minute), producer.WithAttemptTimeout(time.Minute))
	require.NoError(t, err)
	for start := time.Now(); !seen.Load(); {
		require.Less(t, time.Since(start), time.Minute, "the sender never reads its own response")
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "bench", Body: []byte("x")})
		require.NoError(t, err)
	}
}

// Asynchronous sends: 1 allocation, 65 bytes, and 0.01 write calls while the window is
// full.
func TestSendAsyncCost(t *testing.T) {
	setUpGate(t)
	const window = 256
	t.Run("room", func(t *testing.T) {
		r := newRig(t, producer.WithMaxInFlight(window), producer.WithMaxInFlightBytes(64<<20))
		r.gate(t, 10*window, cost{1.3, 100, 0.2}, func() error {
			for range 10 {
				if err := r.async(window); err != nil {
					return err
				}
			}
			return nil
		})
	})
	t.Run("full window", func(t *testing.T) {
		const n = 25 * window
		r := newRig(t, producer.WithMaxInFlight(window), producer.WithMaxInFlightBytes(64<<20))
		r.gate(t, n, cost{1.3, 100, 0.2}, func() error { return r.async(n) })
	})
}

// One-way sends cost next to nothing, even while they wait for room in the connection's
// output.
func TestSendOnewayCost(t *testing.T) {
	setUpGate(t)
	// Nothing makes these senders wait. With a processor of its own, the flusher would write as often
	// as the machine lets it.
	runtime.GOMAXPROCS(1)
	const n = 10_000
	r := newRig(t)
	r.gate(t, n, cost{1, 100, 0.2}, func() error { return r.oneway(n, 16) })
}

// Batches of 32: 0.1 allocations, 200 bytes and 0.02 write calls per message.
func TestSendBatchCost(t *testing.T) {
	setUpGate(t)
	const batches, size = 400, 32
	r := newRig(t)
	r.gate(t, batches*size, cost{0.12, 250, 1.2 / size}, func() error { return r.batch(batches, 4, size) })
}
