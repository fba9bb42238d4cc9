package producer_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// BenchmarkSend sends 1 KiB over loopback to a server that answers at once, so that
// mostly the client is measured. The server runs on the same machine.
func BenchmarkSend(b *testing.B) {
	for _, n := range []int{1, 16, 128} {
		b.Run(fmt.Sprintf("goroutines=%d", n), func(b *testing.B) {
			newRig(b).bench(b, b.N, func(r *rig, b *testing.B) error { return r.sync(b.N, n) })
		})
	}
}

// BenchmarkSendWithCancel is BenchmarkSend from one goroutine with a context that can end. That
// should cost no allocation.
func BenchmarkSendWithCancel(b *testing.B) {
	newRig(b).bench(b, b.N, func(r *rig, b *testing.B) error {
		return each(b.N, 1, func() error {
			_, err := r.p.Send(b.Context(), r.m)
			return err
		})
	})
}

// BenchmarkSendTraced is BenchmarkSend from one goroutine with traces. Their topic does not exist.
func BenchmarkSendTraced(b *testing.B) {
	newRigBehind(b, 0, rocketmq.WithTrace("")).bench(b, b.N, func(r *rig, b *testing.B) error { return r.sync(b.N, 1) })
}

// BenchmarkSendBehindNetwork sends to a server that answers after a round trip.
func BenchmarkSendBehindNetwork(b *testing.B) {
	for _, trip := range []time.Duration{2 * time.Millisecond, 20 * time.Millisecond} {
		for name, f := range map[string]func(r *rig, b *testing.B) error{
			"sync-128":    func(r *rig, b *testing.B) error { return r.sync(b.N, 128) },
			"async-plain": func(r *rig, b *testing.B) error { return r.async(b.N) },
			"async-keys":  func(r *rig, b *testing.B) error { return r.async(b.N, r.withKeys(1000)...) },
		} {
			b.Run(fmt.Sprintf("%s/%s", trip, name), func(b *testing.B) { newRigBehind(b, trip, nil).bench(b, b.N, f) })
		}
	}
}

// BenchmarkSendAsync sends from one goroutine with up to 256 messages in flight.
func BenchmarkSendAsync(b *testing.B) {
	newRig(b, producer.WithMaxInFlight(256), producer.WithMaxInFlightBytes(64<<20)).bench(b, b.N, func(r *rig, b *testing.B) error { return r.async(b.N) })
}

// BenchmarkSendAsyncLinger sends batches of at most 128 KiB, with the default window.
func BenchmarkSendAsyncLinger(b *testing.B) {
	newRig(b, producer.WithLinger(time.Millisecond, 128<<10)).bench(b, b.N, func(r *rig, b *testing.B) error { return r.async(b.N) })
}

// BenchmarkSendAsyncKeys uses sharding keys in turn, with the default window.
func BenchmarkSendAsyncKeys(b *testing.B) {
	for name, linger := range map[string]producer.Option{"plain": nil, "linger": producer.WithLinger(time.Millisecond, 128<<10)} {
		for _, keys := range []int{1, 1000} {
			b.Run(fmt.Sprintf("%s/keys=%d", name, keys), func(b *testing.B) {
				r := newRig(b, linger)
				ms := r.withKeys(keys)
				r.bench(b, b.N, func(r *rig, b *testing.B) error { return r.async(b.N, ms...) })
			})
		}
	}
}

// BenchmarkSendOneway sends from 16 goroutines and ends when everything is written.
func BenchmarkSendOneway(b *testing.B) {
	newRig(b).bench(b, b.N, func(r *rig, b *testing.B) error { return r.oneway(b.N, 16) })
}

// BenchmarkSendBatch sends batches of 32 messages of 200 B from four goroutines. All
// results are per batch, except msgs/s and those per message.
func BenchmarkSendBatch(b *testing.B) {
	newRig(b).bench(b, 32*b.N, func(r *rig, b *testing.B) error { return r.batch(b.N, 4, 32) })
}

// BenchmarkSendAllocations limits the allocations for a message, including those of the server.
func BenchmarkSendAllocations(b *testing.B) {
	const n = 12_800
	for name, tt := range map[string]struct {
		send  func(r *rig) error
		limit float64
	}{
		"sync-1":   {func(r *rig) error { return r.sync(n, 1) }, 1.3},
		"sync-128": {func(r *rig) error { return r.sync(n, 128) }, 1.3},
		"async":    {func(r *rig) error { return r.async(n) }, 1.3},
		"oneway":   {func(r *rig) error { return r.oneway(n, 16) }, 1},
		"batch":    {func(r *rig) error { return r.batch(n/32, 4, 32) }, 0.12},
	} {
		b.Run(name, func(b *testing.B) {
			r := newRig(b, producer.WithMaxInFlight(256))
			allocs := testing.AllocsPerRun(5, func() { require.NoError(b, tt.send(r)) }) / n
			b.ReportMetric(allocs, "allocs/msg")
			require.LessOrEqual(b, allocs, tt.limit)
		})
	}
}

// bench runs f, which sends n messages, and reports messages per second, and write calls and
// requests per message.
func (r *rig) bench(b *testing.B, n int, f func(r *rig, b *testing.B) error) {
	b.ReportAllocs()
	writes, requests := r.writes.Load(), r.requests.Load()
	b.ResetTimer()
	require.NoError(b, f(r, b))
	b.StopTimer()
	b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "msgs/s")
	b.ReportMetric(float64(r.writes.Load()-writes)/float64(n), "writes/msg")
	b.ReportMetric(float64(r.requests.Load()-requests)/float64(n), "requests/msg")
}

// rig is a producer connected over loopback to a broker that answers at once.
type rig struct {
	p        *producer.Producer
	writes   atomic.Int64 // write calls on the broker's connection
	requests atomic.Int64
	m        *rocketmq.Message
	small    []*rocketmq.Message
}

// newRig returns a rig whose producer has fetched the route and is connected.
func newRig(t testing.TB, opts ...producer.Option) *rig { return newRigBehind(t, 0, nil, opts...) }

// newRigBehind is newRig with a broker that answers after a round trip. ofClient may be nil.
func newRigBehind(t testing.TB, trip time.Duration, ofClient rocketmq.Option, opts ...producer.Option) *rig {
	c := newCluster(t)
	r := &rig{m: &rocketmq.Message{Topic: "bench", Body: make([]byte, 1024), Tag: "t", Keys: []string{"k"}, Properties: map[string]string{"a": "b"}}}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	c.topic("bench", 8, "b1="+ln.Addr().String())
	srv := remoting.NewServer(remoting.ServerConfig{Handler: func(q *remoting.Request) {
		if r.requests.Add(1); trip == 0 {
			answerInstantly(q)
			return
		}
		replier, n := q.Replier(), messagesIn(q.Frame())
		time.AfterFunc(trip, func() { replier.ReplyAppend(n) })
	}})
	require.NoError(t, srv.Serve(ln))
	t.Cleanup(func() { _ = srv.Close(context.Background()) })
	for range 32 {
		r.small = append(r.small, &rocketmq.Message{Topic: "bench", Body: make([]byte, 200)})
	}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "ns:9876" {
			return c.net.Dial(ctx, network, addr)
		}
		nc, err := new(net.Dialer).DialContext(ctx, network, addr)
		return countedConn{nc, &r.writes}, err
	}
	// Sends must not fail if a busy machine pauses for a few seconds.
	opts = append([]producer.Option{producer.WithTimeout(time.Minute), producer.WithAttemptTimeout(time.Minute)}, opts...)
	r.p, err = producer.New(c.client(rocketmq.WithDialer(dial), ofClient), opts...)
	require.NoError(t, err)
	require.NoError(t, r.sync(1, 1))
	return r
}

// countedConn counts write calls.
type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// each calls f n times from several goroutines. A goroutine stops at its first error.
func each(n, callers int, f func() error) error {
	var left atomic.Int64
	left.Store(int64(n))
	errs := make([]error, callers)
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if errs[i] = f(); errs[i] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (r *rig) sync(n, callers int) error {
	return each(n, callers, func() error {
		_, err := r.p.Send(context.Background(), r.m)
		return err
	})
}

// withKeys returns n messages with different sharding keys.
func (r *rig) withKeys(n int) []*rocketmq.Message {
	ms := make([]*rocketmq.Message, n)
	for i := range ms {
		ms[i] = r.m.Clone()
		ms[i].ShardingKey = fmt.Sprint("key", i)
	}
	return ms
}

// async sends ms in turn, by default r.m.
func (r *rig) async(n int, ms ...*rocketmq.Message) error {
	if ms == nil {
		ms = []*rocketmq.Message{r.m}
	}
	var failed error
	acked := 0
	done := func(_ rocketmq.SendResult, err error) { // callbacks never run concurrently
		if acked++; err != nil {
			failed = err
		}
	}
	for i := range n {
		r.p.SendAsync(context.Background(), ms[i%len(ms)], done)
	}
	if err := r.p.Flush(context.Background()); err != nil {
		return err
	}
	if failed == nil && acked != n {
		failed = fmt.Errorf("%d callbacks of %d sends", acked, n)
	}
	return failed
}

func (r *rig) oneway(n, callers int) error {
	err := each(n, callers, func() error { return r.p.SendOneway(context.Background(), r.m) })
	return errors.Join(err, r.p.Flush(context.Background()))
}

func (r *rig) batch(n, callers, size int) error {
	return each(n, callers, func() error {
		_, err := r.p.SendBatch(context.Background(), r.small[:size])
		return err
	})
}

// instant is the response to a send request with that many messages.
type instant int

// answerInstantly handles all requests of the broker.
func answerInstantly(q *remoting.Request) {
	q.ReplyAppend(messagesIn(q.Frame())) // does nothing for a one-way request
}

func messagesIn(f *wire.Frame) instant {
	n := instant(1)
	if f.Code == wire.ReqSendBatchMessage {
		it := wire.Batch(f.Body)
		for n = 0; ; n++ {
			if _, ok, err := it.Next(); err != nil || !ok {
				break
			}
		}
	}
	return n
}

// AppendResponse implements remoting.Responder.
func (n instant) AppendResponse(dst []byte, h wire.Head) []byte {
	const one = len("0A00000200002A9F0000000000000004,")
	h.Code = wire.RespSuccess
	e := wire.Begin(dst, h)
	a := wire.SendResponse{OffsetMsgID: offsetIDs[:max(0, int(n)*one-1)], QueueID: 1, QueueOffset: 42, TraceOn: true}
	a.EncodeExt(&e)
	return e.Finish(nil)
}

func (instant) ResponseCode() int32 { return wire.RespSuccess }

var offsetIDs = []byte(strings.Repeat("0A00000200002A9F0000000000000004,", 4096))
