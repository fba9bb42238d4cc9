package grpcmq_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func plainHTTP2() *http.Protocols {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return protocols
}

// forwardTo returns a handler that passes calls on to a proxy.
func forwardTo(t *testing.T, proxy string) http.Handler {
	transport := &http.Transport{Protocols: plainHTTP2()}
	t.Cleanup(transport.CloseIdleConnections)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: proxy})
	forward.Transport = transport
	forward.FlushInterval = -1
	forward.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	return forward
}

// balance starts a balancer of HTTP/2 in front of a proxy, and returns its address. A call is passed on if admit
// returns true.
func balance(t *testing.T, proxy string, streams int, admit func(http.ResponseWriter, *http.Request) bool) string {
	forward := forwardTo(t, proxy)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if admit(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	s.Config.Protocols = plainHTTP2()
	s.Config.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: streams}
	s.Start()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestConnectionsDrainAfterGoAway(t *testing.T) {
	b := newProxy(t)
	var calls atomic.Int32
	addr := balance(t, b.Endpoints(), 128, func(w http.ResponseWriter, _ *http.Request) bool {
		if calls.Add(1)%40 == 0 {
			w.Header().Set("Connection", "close") // net/http turns it into GOAWAY
		}
		return true
	})
	var log logtest.Log
	c := connect(t, addr, grpcmq.Only(), warningsTo(&log))
	var got seen
	push, err := consumer.NewPush(c, "g", got.subscribe("plain", nil))
	require.NoError(t, err)
	require.NoError(t, start(t, push))
	p := newProducer(t, c, producer.WithAutoBatch(false), producer.WithRetries(0), producer.WithTimeout(time.Minute))
	var senders sync.WaitGroup
	for range 8 {
		senders.Go(func() {
			for range 50 {
				_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "plain", Body: []byte("x")})
				assert.NoError(t, err)
			}
		})
	}
	senders.Wait()
	require.Len(t, got.await(t, 400)[""], 400)
	require.Len(t, b.Messages("plain"), 400)
	require.Empty(t, log.String())
}

func TestRoundRobinBalancerCausesAWarning(t *testing.T) {
	other := forwardTo(t, newProxy(t).Endpoints())
	var heartbeats atomic.Int32
	addr := balance(t, newProxy(t).Endpoints(), 128, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/Heartbeat") {
			return true
		}
		body, _ := io.ReadAll(r.Body) // the client may be closing
		r.Body = io.NopCloser(bytes.NewReader(body))
		// All of Apache's proxies know a consumer, so it makes no difference which one gets its heartbeats.
		if bytes.Contains(body, []byte("billing")) || heartbeats.Add(1)%2 == 0 {
			return true
		}
		other.ServeHTTP(w, r)
		return false
	})
	var log logtest.Log
	push, err := consumer.NewPush(connect(t, addr, grpcmq.Only(), warningsTo(&log)), "billing", new(seen).subscribe("plain", nil))
	require.NoError(t, err)
	require.NoError(t, start(t, push))
	log.Await(t, time.Minute, "hash $http_x_mq_client_id")
}

// The stream of the consumer's session takes the only one that a connection has.
func TestFullConnectionGetsAnother(t *testing.T) {
	b := newProxy(t)
	c := connect(t, balance(t, b.Endpoints(), 1, func(http.ResponseWriter, *http.Request) bool { return true }), grpcmq.Only())
	var got seen
	push, err := consumer.NewPush(c, "g", got.subscribe("plain", nil))
	require.NoError(t, err)
	require.NoError(t, start(t, push))
	send(t, newProducer(t, c), "plain", "", "a", "b")
	require.ElementsMatch(t, []string{"a", "b"}, got.await(t, 2)[""])
}

func TestStatus413DividesABatch(t *testing.T) {
	b := newProxy(t)
	addr := balance(t, b.Endpoints(), 128, func(w http.ResponseWriter, r *http.Request) bool {
		if r.ContentLength > 64<<10 {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return false
		}
		return true
	})
	p := newProducer(t, connect(t, addr, grpcmq.Only()))
	ms := make([]*rocketmq.Message, 50)
	for i := range ms {
		ms[i] = &rocketmq.Message{Topic: "plain", Body: make([]byte, 4<<10)}
	}
	_, err := p.SendBatch(t.Context(), ms)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "plain", Body: make([]byte, 100<<10)})
	require.ErrorContains(t, err, "client_max_body_size")
	require.False(t, rocketmq.IsRetryable(err))
	require.Len(t, b.Messages("plain"), len(ms))
}

// At a port for TLS, nginx responds to anything else with HTTP/1.1.
func TestResponseInHTTP1NamesTLS(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(s.Close)
	require.ErrorContains(t, connect(t, s.Listener.Addr().String(), grpcmq.Only()).Ping(t.Context()), "rocketmq.WithTLS")
}

func TestAbandonedSendEndsItsCall(t *testing.T) {
	ctx, abandon := context.WithCancel(t.Context())
	var ended atomic.Bool
	addr := balance(t, newProxy(t).Endpoints(), 128, func(_ http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/SendMessage") {
			return true
		}
		abandon()
		<-r.Context().Done()
		ended.Store(true)
		return false
	})
	_, err := newProducer(t, connect(t, addr, grpcmq.Only())).Send(ctx, &rocketmq.Message{Topic: "plain", Body: []byte("x")})
	require.ErrorIs(t, err, context.Canceled)
	eventually.Require(t, "the call has ended", ended.Load)
}

func TestOnewaySendsBlockAtAFrozenProxy(t *testing.T) {
	slow.Test(t)
	for _, c := range []struct {
		name           string
		size, accepted int
	}{
		{"256 sends", 1, 256},
		{"8 MiB", 1 << 20, 7}, // each counts with its properties
		{"one that is larger", 9 << 20, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newProxy(t, testbroker.Virtual())
				p := newProducer(t, connect(t, b.Endpoints(), rocketmq.WithDialer(b.Dial)), producer.WithMaxBody(10<<20))
				send(t, p, "plain", "", "first")
				b.Freeze("proxy")
				m := &rocketmq.Message{Topic: "plain", Body: make([]byte, c.size)}
				total := 3 * c.accepted
				var sent atomic.Int32
				var sender sync.WaitGroup
				sender.Go(func() {
					for range total {
						assert.NoError(t, p.SendOneway(t.Context(), m))
						sent.Add(1)
					}
				})
				time.Sleep(500 * time.Millisecond)
				assert.EqualValues(t, c.accepted, sent.Load())
				b.Thaw("proxy")
				sender.Wait()
				require.NoError(t, p.Flush(t.Context()))
				if c.size <= rocketmq.MaxBody { // the proxy refuses more
					require.Equal(t, 1+total, len(b.Messages("plain")))
				}
			})
		})
	}
}
