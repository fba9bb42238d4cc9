package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A load balancer without a backend accepts connections and closes them. An idle
// producer must pause between connections.
func TestHeartbeatsToAPeerThatHangsUp(t *testing.T) {
	for name, hangUp := range map[string]int{"at once": 0, "at the heartbeat": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
				if hangUp == 0 {
					ln := c.listen("b1:0")
					var accepting sync.WaitGroup
					accepting.Go(func() {
						for nc, err := ln.Accept(); err == nil; nc, err = ln.Accept() {
							_ = nc.Close()
						}
					})
					t.Cleanup(func() { _ = ln.Close(); accepting.Wait() })
				} else {
					c.broker("b1:0").on(wire.ReqHeartBeat, func(q *remoting.Request) { q.Conn().Close(nil) })
				}
				var dials atomic.Int32
				r := c.runtime(Config{NameServers: []string{"ns:1"}})
				dial := r.cfg.Dial
				r.cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
					if addr == "b1:0" {
						dials.Add(1)
						time.Sleep(time.Millisecond) // otherwise a loop without a wait would never end here
					}
					return dial(ctx, network, addr)
				}
				_, err := r.Route(t.Context(), "a")
				require.NoError(t, err)
				r.RegisterProducer("p", ProducerHooks{})
				time.Sleep(time.Minute)
				assert.Less(t, dials.Load(), int32(40), "heartbeats and probes")
				assert.Greater(t, dials.Load(), int32(5))
			})
		})
	}
}

// If a failure is logged, its end is logged, too.
func TestRecoveryIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ns := c.nameServer("ns:1")
		ns.know("a", routeOf(1, "b1=b1:0"))
		b := c.broker("b1:0")
		var log logtest.Log
		var mu sync.Mutex
		var resolver error
		r := c.runtime(Config{Logger: log.Logger(slog.LevelInfo), Resolve: func(context.Context) ([]string, error) {
			mu.Lock()
			defer mu.Unlock()
			return []string{"ns:1"}, resolver
		}})
		resolve := func(err error) {
			mu.Lock()
			defer mu.Unlock()
			resolver = err
		}
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.RegisterProducer("p", ProducerHooks{})
		synctest.Wait()
		require.NotContains(t, strings.Join(log.Take(), "\n"), "again")

		b.stop()
		time.Sleep(5 * time.Second)
		require.Contains(t, strings.Join(log.Take(), "\n"), "broker does not answer")
		b = c.broker("b1:0")
		time.Sleep(10 * time.Second)
		require.Equal(t, 1, b.count(wire.ReqHeartBeat), "long before the next period")
		require.Contains(t, strings.Join(log.Take(), "\n"), "broker answers again")

		ns.stop()
		resolve(errors.New("no DNS"))
		time.Sleep(time.Minute)
		text := strings.Join(log.Take(), "\n")
		require.Contains(t, text, "no name server responded")
		require.Contains(t, text, "the resolver of name servers failed")
		resolve(nil)
		c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
		time.Sleep(40 * time.Second)
		text = strings.Join(log.Take(), "\n")
		require.Contains(t, text, "route refreshes succeed again")
		require.Contains(t, text, "the resolver of name servers succeeds again")
		time.Sleep(10 * time.Minute)
		require.NotContains(t, strings.Join(log.Take(), "\n"), "again")
	})
}

// The connection stays open here, so the pauses between dials do not slow heartbeats down.
func TestFailedHeartbeatsKeepTheirPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
		b := c.broker("b1:0")
		b.on(wire.ReqHeartBeat, func(q *remoting.Request) { q.Reply(wire.RespSystemError, "no", nil, nil) })
		r := c.runtime(Config{NameServers: []string{"ns:1"}})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.RegisterProducer("p", ProducerHooks{})
		for range 100 {
			r.beats.sendSoon()
			synctest.Wait()
		}
		require.Equal(t, 1, b.count(wire.ReqHeartBeat))
	})
}

// The probe of a broker must not hide why the broker cannot be reached.
func TestHealthKeepsTheCauseOfAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
		r := c.runtime(Config{NameServers: []string{"ns:1"}})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.Suspect("b1:0")
		time.Sleep(time.Second)
		require.True(t, r.Down("b1:0"))
		broker := r.Health()[1]
		require.ErrorIs(t, broker.LastError, ErrUnavailable)
		require.ErrorIs(t, broker.LastError, ErrConnection)
	})
}
