package remoting

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Hosts, by the last byte of their address.
const goodHost, badHost = 1, 2

// guarded is a server in virtual time whose clients choose their host.
type guarded struct {
	*Server
	t      *testing.T
	net    *pipeNet
	closed chan error // why connections ended
}

// serveGuarded also checks that everything is given back in the end.
func serveGuarded(t *testing.T, l Limits, secure *tls.Config, h Handler) *guarded {
	g := &guarded{t: t, net: newPipeNet(), closed: make(chan error, 1000)}
	g.Server = NewServer(ServerConfig{Guard: NewGuard(l), TLS: secure,
		Handler: h, OnClose: func(_ *Conn, err error) { g.closed <- err }})
	require.NoError(t, g.Serve(g.net))
	t.Cleanup(func() {
		require.NoError(t, g.Close(context.Background()))
		require.Zero(t, g.guard.memory.used.Load())
		require.Empty(t, g.guard.memory.conns)
		require.Empty(t, g.guard.conns.hosts)
		require.Empty(t, g.guard.handshakes.hosts)
		require.Empty(t, g.guard.computing)
	})
	return g
}

type fromHost struct {
	net.Conn
	host byte
}

func (c fromHost) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host)} }

// connect opens a connection, and sends as much of data as the server takes.
func (g *guarded) connect(host byte, data []byte) net.Conn {
	client, server := net.Pipe()
	g.t.Cleanup(func() { _ = client.Close() })
	g.net.conns <- fromHost{server, host}
	if data != nil {
		go func() { _, _ = client.Write(data) }()
	}
	synctest.Wait()
	return client
}

func roundTrip(nc net.Conn, size int) error {
	if _, err := nc.Write(frameOf(1, make([]byte, size))); err != nil {
		return err
	}
	_, err := (&input{max: firstBuffer}).next(nc, 0, func() {})
	return err
}

func requests(n int) []byte { return bytes.Repeat(frameOf(1, nil), n) }

func discard(nc net.Conn) {
	go func() { _, _ = io.Copy(io.Discard, nc) }()
	synctest.Wait()
}

func TestRequestsOfASlowReaderWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var served atomic.Int32
		body := make([]byte, DefaultHighWater/2)
		g := serveGuarded(t, Limits{}, nil, func(r *Request) { served.Add(1); r.Reply(0, "", nil, body) })
		nc := g.connect(goodHost, requests(300)) // more than MaxOutput
		require.EqualValues(t, 1, served.Load())
		_, err := io.CopyN(io.Discard, nc, 2*trialBytes)
		require.NoError(t, err)
		synctest.Wait()
		require.InDelta(t, 2*trialBytes/len(body), served.Load(), 2)
		discard(nc)
		require.EqualValues(t, 300, served.Load())
		require.Empty(t, g.closed)
	})
}

func TestUnansweredRequestsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const sent = 70_000
		held := make(chan Replier, sent)
		g := serveGuarded(t, Limits{}, nil, func(r *Request) { held <- r.Replier() })
		discard(g.connect(goodHost, requests(sent)))
		require.InDelta(t, maxHeld/(requestCost+len(requests(1))), len(held), 1)
		require.GreaterOrEqual(t, g.guard.memory.used.Load(), int64(maxHeld))
		for range sent {
			(<-held).Reply(0, "", nil, nil)
		}
		synctest.Wait()
		require.Zero(t, g.list()[0].held.Load())
	})
}

func TestRequestThatIsAnsweredAtOnceIsNotHeld(t *testing.T) {
	for _, h := range []Handler{
		func(r *Request) { r.Replier(); echo(r) },
		func(r *Request) { r.Replier().Reply(0, "", nil, nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			g := serveGuarded(t, Limits{}, nil, h)
			discard(g.connect(goodHost, new(wire.Command).Append(requests(1), wire.Head{Flag: wire.FlagOneway})))
			require.Zero(t, g.list()[0].held.Load())
		})
	}
}

func TestOneConnectionCannotFillTheWorkerQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		workers := NewWorkers(1, 2*maxActive)
		t.Cleanup(workers.Close)
		var mux Mux
		var served atomic.Int32
		release := make(chan struct{})
		mux.Handle(codeEcho, OnWorkers(workers), func(r *Request) { <-release; served.Add(1); echo(r) })
		g := serveGuarded(t, Limits{}, nil, mux.Serve)
		discard(g.connect(badHost, requests(1000)))
		discard(g.connect(goodHost, requests(1)))
		queued := workers.queue.len()
		close(release)
		synctest.Wait()
		require.Equal(t, maxActive, queued)
		require.EqualValues(t, 1001, served.Load(), "none was refused")
	})
}

func TestBudgetShedsSlowClientsBeforeLargeOnes(t *testing.T) {
	frame := frameOf(1, make([]byte, 600<<10))
	for name, attack := range map[string][]byte{"unread response": frame, "incomplete frame": frame[:len(frame)-1]} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const limit = 16 << 20
				g := serveGuarded(t, Limits{Memory: limit}, nil, echo)
				for range 40 {
					g.connect(badHost, attack)
					require.LessOrEqual(t, g.guard.memory.used.Load(), int64(limit))
				}
				require.ErrorIs(t, <-g.closed, errShed)
				time.Sleep(2 * time.Second)
				require.NoError(t, roundTrip(g.connect(badHost, nil), 4<<20))
			})
		})
	}
}

func TestEmptyBuffersDoNotExhaustTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serveGuarded(t, Limits{Memory: 4 << 20}, nil, echo)
		for range 50 {
			require.NoError(t, roundTrip(g.connect(goodHost, nil), 200<<10))
		}
		require.Empty(t, g.closed)
	})
}

func TestQuietConnectionReturnsItsBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serveGuarded(t, Limits{}, nil, echo)
		nc := g.connect(goodHost, nil)
		require.NoError(t, roundTrip(nc, 200<<10))
		time.Sleep(DefaultIdleTimeout / 2)
		require.NoError(t, roundTrip(nc, 0))
		synctest.Wait()
		require.Less(t, g.list()[0].memory.used.Load(), int64(2*firstBuffer))
	})
}

func TestFrameMustArriveInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serveGuarded(t, Limits{}, nil, echo)
		frame := frameOf(1, make([]byte, 1000))
		slow, steady := g.connect(badHost, nil), g.connect(goodHost, frame[:10])
		discard(steady)
		for i := range 150 {
			_, _ = slow.Write(frame[i : i+1])
			_, err := steady.Write(append(bytes.Clone(frame[10:]), frame[:10]...)) // always in the middle of a frame
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		require.Len(t, g.closed, 1)
		require.ErrorIs(t, <-g.closed, errSlowFrame)
	})
}

func TestHostWithMostConnectionsLoses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := serveGuarded(t, Limits{Connections: 2}, nil, echo)
		first, second := g.connect(badHost, nil), g.connect(badHost, nil)
		require.Error(t, roundTrip(g.connect(badHost, nil), 0))
		require.NoError(t, roundTrip(g.connect(goodHost, nil), 0))
		require.Error(t, roundTrip(second, 0))
		require.Error(t, roundTrip(g.connect(3, nil), 0), "no host has more than the new one")
		require.NoError(t, roundTrip(first, 0))
		require.NoError(t, first.Close())
		synctest.Wait()
		require.NoError(t, roundTrip(g.connect(3, nil), 0))
	})
}

func TestFailedAuthenticationSlowsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const right, wrong = 0, 1
		g := serveGuarded(t, Limits{}, nil, func(r *Request) {
			if len(r.Frame().Body) == wrong {
				r.Conn().Penalize()
			}
			echo(r)
		})
		attempts := func(host byte, password, n int) time.Duration {
			nc, began := g.connect(host, nil), time.Now()
			for range n {
				require.NoError(t, roundTrip(nc, password))
			}
			return time.Since(began)
		}
		require.Zero(t, attempts(badHost, wrong, 200))
		require.Equal(t, time.Second, attempts(badHost, wrong, 21), "a new connection does not help")
		require.Zero(t, attempts(badHost, right, 10))
		require.Zero(t, attempts(goodHost, wrong, 10))
		time.Sleep(maxDebt)
		require.Zero(t, attempts(badHost, wrong, 200))
	})
}

// serveGuardedTLS also returns a function that performs a handshake and a call.
func serveGuardedTLS(t *testing.T) (*guarded, func(net.Conn) error) {
	server, client := certificate(t)
	g := serveGuarded(t, Limits{}, server, echo)
	return g, func(nc net.Conn) error { return roundTrip(tls.Client(nc, clientTLS(client, "127.0.0.1:1")), 0) }
}

func clientHello() []byte {
	client, server := net.Pipe()
	defer server.Close()
	go func() { _ = tls.Client(client, &tls.Config{ServerName: "broker"}).Handshake() }()
	hello := make([]byte, 16<<10)
	n, _ := server.Read(hello)
	return hello[:n]
}

func TestHalfOpenHandshakesLockNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, use := serveGuardedTLS(t)
		g.guard.handshakes.max = 4
		hello := clientHello()
		for range 5 {
			g.connect(badHost, hello)
			g.connect(badHost, hello[:20])
		}
		require.Equal(t, 4, g.guard.conns.taken)
		require.Empty(t, g.guard.computing)
		require.NoError(t, use(g.connect(goodHost, nil)))
		g.connect(badHost, hello)
		time.Sleep(staleHandshake)
		require.NoError(t, use(g.connect(badHost, nil)), "not even clients of the same host")
		synctest.Sleep(g.timeout)
		require.Zero(t, g.guard.handshakes.taken)
	})
}

func TestHandshakesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, _ := certificate(t)
		var computing atomic.Int32
		release := make(chan struct{})
		defer close(release)
		server.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { computing.Add(1); <-release; return nil, nil }
		g := serveGuarded(t, Limits{}, server, echo)
		for range cap(g.guard.computing) + 2 {
			g.connect(goodHost, clientHello())
		}
		require.EqualValues(t, cap(g.guard.computing), computing.Load())
	})
}

func TestFailingHostGetsFewHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, use := serveGuardedTLS(t)
		hello, began := clientHello(), time.Now()
		for range 70 {
			require.NoError(t, g.connect(badHost, hello).Close())
		}
		require.Error(t, use(g.connect(badHost, nil)))
		require.NoError(t, use(g.connect(goodHost, nil)))
		require.Zero(t, time.Since(began))
		time.Sleep(maxWait / 2)
		require.NoError(t, use(g.connect(badHost, nil)))
		require.Greater(t, time.Since(began), maxWait)
	})
}

func TestStaleHandshakesAreChargedUntilTheySucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p penalties
		host := hostOf(fromHost{host: goodHost})
		debt := func() time.Duration {
			synctest.Wait()
			p.mu.Lock()
			defer p.mu.Unlock()
			return max(time.Until(p.paid[host]), 0)
		}
		succeeds, fails := p.beginHandshake(host, clock.Real()), p.beginHandshake(host, clock.Real())
		require.Zero(t, debt())
		time.Sleep(staleHandshake)
		require.Equal(t, 2*failureCost, debt())
		succeeds(true)
		fails(false)
		require.Equal(t, failureCost, debt())

		p.charge(host, time.Now(), allowedDebt/2)
		p.beginHandshake(host, clock.Real())
		require.Equal(t, allowedDebt/2+2*failureCost, debt(), "a host that has failed often pays at once")
	})
}

func TestWastedConnectionsAreCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, use := serveGuardedTLS(t)
		debt := func(host byte) time.Duration {
			<-g.closed
			return max(time.Until(g.guard.penalties.paid[hostOf(fromHost{host: host})]), 0)
		}
		g.connect(badHost, []byte("this is no frame"))
		require.Equal(t, failureCost, debt(badHost))
		for life, want := range map[time.Duration]time.Duration{0: churnCost, shortLife: 0} {
			nc := g.connect(goodHost, nil)
			require.NoError(t, use(nc))
			time.Sleep(life)
			require.NoError(t, nc.Close())
			require.Equal(t, want, debt(goodHost))
		}
	})
}

func TestHandshakeSizeIsLimited(t *testing.T) {
	socket := &tlsSocket{Conn: readConn{Reader: bytes.NewReader(make([]byte, 2*maxHandshakeBytes))}}
	_, err := io.Copy(io.Discard, socket)
	require.ErrorIs(t, err, errHandshakeSize)
}
