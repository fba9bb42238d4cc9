package gateway

import (
	"crypto/tls"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestOnePortForTLSAndPlain(t *testing.T) {
	cfg, err := servertls.SelfSigned()
	require.NoError(t, err)
	r := newRig(t, Config{TLS: cfg})
	require.Contains(t, r.client(nil).hello(), "hello")
	require.Contains(t, r.client(cfg.Dial).hello(), "hello")
}

func TestRemotingClientLearnsItsMistake(t *testing.T) {
	r := newRig(t, Config{})
	pool := remoting.NewPool(remoting.PoolConfig{Dial: r.net.Dial, TLSOption: "WithTLS"})
	defer pool.Close()
	_, err := pool.Call(t.Context(), testAddr, &wire.Command{Code: wire.ReqGetRouteInfoByTopic, Ext: &wire.TopicRequest{Topic: "orders"}})
	require.ErrorContains(t, err, "this port is for gRPC")
	require.NotContains(t, err.Error(), "TLS")
}

func TestClientCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, err := servertls.SelfSigned()
		require.NoError(t, err)
		cfg.Accept.ClientAuth, cfg.Accept.ClientCAs = tls.RequireAndVerifyClientCert, cfg.Dial.RootCAs
		renewable := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return cfg.Accept, nil }}
		r := newRig(t, Config{TLS: servertls.Config{Accept: renewable, Required: true}})
		require.NotContains(t, r.client(nil).hello(), "hello")
		require.Contains(t, r.log.String(), "client without TLS refused")
		require.NotContains(t, r.client(cfg.Dial.Clone()).hello(), "hello")
		cfg.Dial.Certificates = cfg.Accept.Certificates
		require.Contains(t, r.client(cfg.Dial).hello(), "hello")
	})
}

func TestRejectedHeaders(t *testing.T) {
	r := newRig(t, Config{})
	for _, tc := range []struct{ key, value, want string }{
		{"Content-Type", "application/json", "^415"},
		{"Content-Type", "application/proto", "^415"},
		{"Content-Type", "application/grpc-web", "^415"},
		{"Content-Type", "application/grpc+json", "^415"},
		{"Origin", "https://example.com", "^415"},
		{"Grpc-Encoding", "gzip", "turn off gRPC compression"},
		{"X-Huge", strings.Repeat("x", 2*maxHeader), "header list larger"}, // clients learn the limit; net/http enforces it
	} {
		c := r.client(nil)
		require.Contains(t, c.hello(), "hello")
		c.header.Set(tc.key, tc.value)
		require.Regexp(t, tc.want, c.hello())
	}
}

func TestHugeMessages(t *testing.T) {
	slow.Test(t)
	c := newRig(t, Config{}).client(nil)
	for method, limit := range map[string]int{"SendMessage": maxSend, "ReceiveMessage": maxPoll, "AckMessage": maxRequest, "Telemetry": maxRequest} {
		require.Greater(t, len(c.call(method, make([]byte, limit-prefixSize))), limit, method)
		require.Contains(t, c.call(method, make([]byte, limit+1)), "too large", method)
	}
}

func TestTooManyCalls(t *testing.T) {
	r := newRig(t, Config{})
	for range maxCalls {
		r.calls.Enter()
		defer r.calls.Leave()
	}
	require.Contains(t, r.client(nil).hello(), "too many calls")
}

func TestCloseLetsSendsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{})
		c, began := r.client(nil), time.Now()
		endless, idle := io.Pipe()
		defer idle.Close()
		_, err := c.open("Telemetry", endless)
		require.NoError(t, err)
		body, w := io.Pipe()
		res, err := c.open("SendMessage", body)
		require.NoError(t, err)
		time.AfterFunc(drainTime/2, func() {
			_, _ = w.Write(framed([]byte("hello")))
			_ = w.Close()
		})
		require.NoError(t, r.Close(t.Context()))
		require.Equal(t, drainTime/2, time.Since(began))
		got, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Contains(t, string(got), "hello")
	})
}

func TestStalledCallsEnd(t *testing.T) {
	for name, tc := range map[string]struct {
		method string
		sent   []byte
	}{
		"incomplete request": {"SendMessage", framed([]byte("hello"))[:7]},
		"unread response":    {"AckMessage", framed(make([]byte, 512<<10))},
		"unread telemetry":   {"Telemetry", framed(make([]byte, 512<<10))},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Config{})
			body, w := io.Pipe()
			defer w.Close()
			_, err := r.client(nil).open(tc.method, body)
			require.NoError(t, err)
			_, _ = w.Write(tc.sent)
			time.Sleep(callTimeout - time.Second)
			require.EqualValues(t, 1, r.calls.Inside(), name)
			time.Sleep(2 * time.Second)
			require.Zero(t, r.calls.Inside(), name)
		})
	}
}

func TestTelemetryOutlastsTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Config{Guard: remoting.NewGuard(remoting.Limits{Memory: 4 << 20})})
		body, w := io.Pipe()
		defer w.Close()
		res, err := r.client(nil).open("Telemetry", body)
		require.NoError(t, err)
		msg := framed(make([]byte, 100<<10))
		for range 100 {
			time.Sleep(5 * time.Minute)
			_, _ = w.Write(msg)
			_, err = io.ReadFull(res.Body, msg)
			require.NoError(t, err)
		}
	})
}

func liveMemory() int64 {
	var m runtime.MemStats
	runtime.GC() //revive:disable-line:call-to-gc garbage must not count
	runtime.GC() //revive:disable-line:call-to-gc empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// The figures include the attackers, who are in the same process.
func TestMemoryIsBounded(t *testing.T) {
	slow.Test(t)
	const limit = 32 << 20
	for _, tc := range []struct {
		name, method   string
		conns, streams int
		sent           []byte
	}{
		{"idle streams", "Telemetry", 10, 400, nil},
		{"incomplete messages", "SendMessage", 40, 1, framed(make([]byte, 8<<20))[:4<<20]},
		{"unread responses", "Telemetry", 40, 8, framed(make([]byte, 512<<10))},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Config{Guard: remoting.NewGuard(remoting.Limits{Memory: limit})})
			before, peak := liveMemory(), int64(0)
			for range tc.conns {
				c := r.client(nil)
				for range tc.streams {
					body, w := io.Pipe()
					if _, err := c.open(tc.method, body); err == nil {
						_, _ = w.Write(tc.sent)
					}
				}
				time.Sleep(100 * time.Millisecond)
				peak = max(peak, liveMemory()-before)
				require.Contains(t, r.client(nil).hello(), "hello")
			}
			t.Logf("%d %s: at most %d MiB with a budget of %d", tc.conns*tc.streams, tc.name, peak>>20, limit>>20)
			require.Less(t, peak, int64(2*limit))
			require.Contains(t, r.log.String(), "too much memory")
		})
	}
}
