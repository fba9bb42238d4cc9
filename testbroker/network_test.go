package testbroker_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Everything works with TLS, including rules and frozen servers.
func TestTLS(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	test := func(t *testing.T, opts ...testbroker.Option) {
		c := testbroker.New(t, append(opts, testbroker.TLS(), testbroker.Strict(), testbroker.Topic("T", 1))...)
		got := newBodies()
		stop := consume(t, c.Client(t), "G", "T", got)
		p := newProducer(t, c)
		send(t, p, "T", "a", 10)
		lost := c.On(testbroker.SendMessage).AfterApply().Times(1).Disconnect()
		send(t, p, "T", "b", 1)
		require.Equal(t, 1, lost.Hits())
		require.Len(t, c.Messages("T"), 12)
		held := c.On(testbroker.SendMessage).Hold()
		done := make(chan error, 2)
		for range 2 {
			go func() {
				_, err := p.Send(context.Background(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
				done <- err
			}()
		}
		require.NoError(t, held.Wait(t.Context(), 2))
		c.Freeze("broker-a")
		held.Release()
		c.Thaw("broker-a")
		require.NoError(t, errors.Join(<-done, <-done))
		c.Kill("broker-a")
		c.Restart("broker-a")
		send(t, p, "T", "c", 10)
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Equal(t, 22, got.count())
		stop()
		require.NoError(t, p.Close(t.Context()))
	}
	t.Run("sockets", func(t *testing.T) { test(t) })
	t.Run("virtual", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, testbroker.Virtual()) })
	})
}

func TestMutualTLS(t *testing.T) {
	c := testbroker.New(t, testbroker.MutualTLS(), testbroker.Topic("T", 1), testbroker.Logger(slog.New(slog.DiscardHandler)))
	require.NoError(t, c.Client(t).Ping(t.Context()))

	anonymous := c.TLSConfig()
	anonymous.Certificates = nil
	err := c.Client(t, rocketmq.WithTLS(anonymous)).Ping(t.Context())
	require.ErrorIs(t, err, rocketmq.ErrConnection)
	require.ErrorContains(t, err, "check Certificates")
}

// Clients without TLS are rejected, and the log says why.
func TestTLSIsRequired(t *testing.T) {
	var log logtest.Log
	c := testbroker.New(t, testbroker.TLS(), testbroker.Topic("T", 1), testbroker.Logger(log.Logger(slog.LevelInfo)))
	plain, err := rocketmq.NewClient(rocketmq.WithNameServers(c.NameServers()...))
	require.NoError(t, err)
	require.ErrorIs(t, plain.Ping(t.Context()), rocketmq.ErrConnection)
	require.NoError(t, plain.Close(t.Context()))
	require.Contains(t, log.String(), "TLS is required")

	other, err := rocketmq.NewClient(rocketmq.WithNameServers(c.NameServers()...), rocketmq.WithTLS(&tls.Config{}))
	require.NoError(t, err)
	var unknown *tls.CertificateVerificationError
	require.ErrorAs(t, other.Ping(t.Context()), &unknown)
	require.NoError(t, other.Close(t.Context()))

	configured, err := rocketmq.NewClient(rocketmq.WithNameServers(c.NameServers()...), rocketmq.WithTLS(c.TLSConfig()))
	require.NoError(t, err)
	require.NoError(t, configured.Ping(t.Context()))
	require.NoError(t, configured.Close(t.Context()))
	require.Nil(t, testbroker.New(t).TLSConfig())
}

func TestDialCanBeWrapped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		var dialed atomic.Int32
		cl := c.Client(t, rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			dialed.Add(1)
			time.Sleep(100 * time.Millisecond) // a slow network
			return c.Dial(ctx, network, addr)
		}))
		p, err := producer.New(cl)
		require.NoError(t, err)
		began := time.Now()
		send(t, p, "T", "m", 1)
		require.Equal(t, 200*time.Millisecond, time.Since(began).Truncate(time.Millisecond))
		require.EqualValues(t, 2, dialed.Load(), "the name server and the broker")
	})
}

// After AddBroker, running consumers also consume the queues of the new broker.
func TestAddBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 2))
		c.CreateTopic("U", 1)
		got := newBodies()
		stop := consume(t, c.Client(t), "G", "T", got)
		send(t, newProducer(t, c), "T", "a", 10)
		require.Equal(t, "broker-b", c.AddBroker())
		require.Equal(t, []string{"broker-a", "broker-b"}, c.Brokers())
		require.NotEqual(t, c.Addr("broker-a"), c.Addr("broker-b"))
		p := newProducer(t, c)
		qs, err := p.Queues(t.Context(), "U")
		require.NoError(t, err)
		require.Len(t, qs, 2)
		send(t, p, "T", "b", 10)
		require.NoError(t, c.WaitIdle(t.Context()), "consumers have to notice the broker first")
		require.Equal(t, 20, got.count())
		stop()
		addr := c.Addr("broker-b")
		c.Restart("broker-b")
		require.Equal(t, addr, c.Addr("broker-b"))
	})
}

// Clients log warnings to the test's log, but not after the test has ended.
func TestClientsLogToTheTest(t *testing.T) {
	t.Setenv("TESTBROKER_LOG", "1")
	for _, by := range []string{"Client", "ClientOptions"} {
		t.Run(by, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fakeTB{T: t}
				c := testbroker.New(f, testbroker.Virtual(), testbroker.Topic("T", 1))
				cl := c.Client(f)
				if by == "ClientOptions" {
					var err error
					cl, err = rocketmq.NewClient(c.ClientOptions()...)
					require.NoError(t, err)
				}
				stop := consume(t, cl, "G", "T", newBodies())
				c.Kill("broker-a")
				time.Sleep(5 * time.Second)
				warned := slices.ContainsFunc(f.lines(), func(line string) bool {
					return strings.Contains(line, "level=WARN") && !strings.Contains(line, "server=")
				})
				require.True(t, warned, "%s", f.lines())
				c.Restart("broker-a")
				time.Sleep(5 * time.Second)
				stop()
				f.end()
				require.Empty(t, f.errors)
				require.NoError(t, cl.Close(t.Context())) // possibly after the test
			})
		})
	}
}
