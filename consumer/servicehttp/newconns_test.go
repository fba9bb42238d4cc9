package servicehttp_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/consumer/servicehttp"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

// running is a server whose ConnState reports new connections.
type running struct {
	addr     string
	accepted chan struct{}
	stop     context.CancelFunc
	ended    chan error
}

func start(t *testing.T, web *http.Server, drain time.Duration) *running {
	ctx, stop := context.WithCancel(t.Context())
	r := &running{accepted: make(chan struct{}, 1000), stop: stop, ended: make(chan error, 1)}
	web.Addr, web.ErrorLog = "127.0.0.1:0", log.New(io.Discard, "", 0)
	web.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			r.accepted <- struct{}{}
		}
	}
	server, err := servicehttp.NewServer(web, drain)
	require.NoError(t, err)
	go func() { r.ended <- server.Run(ctx) }()
	require.NoError(t, server.Ready(ctx))
	r.addr = server.Addr()
	return r
}

func (r *running) connect(t *testing.T) net.Conn {
	c, err := net.Dial("tcp", r.addr)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	<-r.accepted
	return c
}

func selfSigned(t *testing.T) (accept, dial *tls.Config) {
	c, err := servertls.SelfSigned()
	require.NoError(t, err)
	c.Dial.ServerName = "127.0.0.1"
	return c.Accept, c.Dial
}

func TestUnusedConnectionDoesNotFailTheShutdown(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for _, name := range []string{"plain", "no handshake", "http/1.1", "h2"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			accept, dial := selfSigned(t)
			web := &http.Server{}
			if name != "plain" {
				web.TLSConfig = accept
			}
			r := start(t, web, 3*time.Second)
			c := r.connect(t)
			if name == "http/1.1" || name == "h2" {
				dial.NextProtos = []string{name}
				secured := tls.Client(c, dial)
				require.NoError(t, secured.Handshake())
				require.Equal(t, name, secured.ConnectionState().NegotiatedProtocol)
			}
			r.stop()
			require.NoError(t, <-r.ended)
		})
	}
}

func TestRequestWhoseHeaderIsInFlightIsServed(t *testing.T) {
	r := start(t, &http.Server{Handler: http.NotFoundHandler()}, time.Minute)
	c := r.connect(t)
	_, err := io.WriteString(c, "GET / HTTP/1.1\r\n")
	require.NoError(t, err)
	r.stop()
	require.Eventually(t, func() bool {
		probe, err := net.Dial("tcp", r.addr)
		if err == nil {
			_ = probe.Close()
		}
		return err != nil
	}, time.Minute, time.Millisecond, "the listener is closed")
	_, err = io.WriteString(c, "Host: shop\r\n\r\n")
	require.NoError(t, err)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.NoError(t, <-r.ended)
}

// The first request of a connection still runs when the unused connections are closed.
func TestRunningRequestIsNotCut(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for _, name := range []string{"HTTP/1", "HTTP/1 with TLS", "HTTP/2", "HTTP/2 with TLS"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			secure, second := strings.HasSuffix(name, "TLS"), strings.HasPrefix(name, "HTTP/2")
			var protocols http.Protocols
			protocols.SetHTTP1(!second)
			protocols.SetHTTP2(second && secure)
			protocols.SetUnencryptedHTTP2(second && !secure)
			begun, finish := make(chan struct{}), make(chan struct{})
			web := &http.Server{Protocols: &protocols, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				close(begun)
				<-finish
			})}
			transport, scheme := &http.Transport{Protocols: &protocols}, "http://"
			defer transport.CloseIdleConnections()
			if secure {
				web.TLSConfig, transport.TLSClientConfig = selfSigned(t)
				scheme = "https://"
			}
			r := start(t, web, 4*time.Second)
			unused := r.connect(t)
			responded := make(chan error, 1)
			go func() {
				response, err := (&http.Client{Transport: transport}).Get(scheme + r.addr)
				if err == nil {
					err = response.Body.Close()
				}
				responded <- err
			}()
			<-begun
			r.stop()
			_, _ = io.Copy(io.Discard, unused) // until it is closed
			close(finish)
			require.NoError(t, <-responded)
			require.NoError(t, <-r.ended)
		})
	}
}
