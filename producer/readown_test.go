package producer_test

import (
	"bytes"
	"context"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/producer"
)

// The rig wraps its connection, which turns off the fast path of a single sender. This test does not.
func TestSingleSenderReadsItsResponse(t *testing.T) {
	var requests atomic.Int64
	var seen atomic.Bool
	stacks := make([]byte, 1<<20)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	srv := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) {
		if requests.Add(1)%100 == 0 && bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("remoting.(*Conn).readOwn")) {
			seen.Store(true)
		}
		answerInstantly(r)
	}})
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
