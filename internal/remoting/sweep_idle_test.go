package remoting

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// timedCall is an Exchange that tells when it has ended.
type timedCall chan time.Time

func (timedCall) AppendFrame(dst []byte, opaque int32) []byte {
	e := wire.Begin(dst, wire.Head{Code: wire.ReqPullMessage, Opaque: opaque})
	return e.Finish(nil)
}

func (x timedCall) Done(*wire.Frame, error) { x <- time.Now() }

func startTimed(t *testing.T, c *Conn, limit time.Duration) timedCall {
	t.Helper()
	x := make(timedCall, 1)
	_, err := c.Start(x, time.Now().Add(limit), Try)
	require.NoError(t, err)
	return x
}

// muteConn returns a connection whose peer never answers, and when that is reported.
func muteConn(t *testing.T) (*Conn, <-chan time.Time) {
	t.Helper()
	reported := make(chan time.Time, 1)
	var cfg PoolConfig
	cfg.OnSilence = func(*Conn, time.Duration) { reported <- time.Now() }
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		return client, nil
	}
	p := newPool(t, cfg)
	startTimed(t, get(t, p, "broker-b:10911"), time.Hour) // another one that is idle
	return get(t, p, "broker-a:10911"), reported
}

func TestIdlingDelaysNoLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reported := muteConn(t)
		began := time.Now()
		poll := startTimed(t, c, 30*time.Second)
		for range 100 {
			synctest.Sleep(tick)
			require.False(t, c.watched.Load())
		}
		require.WithinDuration(t, began.Add(9*time.Second), <-reported, tick)
		require.WithinDuration(t, began.Add(30*time.Second), <-poll, tick)
	})
}

func TestCallEndsIdling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, reported := muteConn(t)
		startTimed(t, c, 30*time.Second)
		time.Sleep(idleSweep / 2)
		began := time.Now()
		call := startTimed(t, c, 400*time.Millisecond)
		require.WithinDuration(t, began.Add(time.Duration(minSilence)), <-reported, tick)
		require.WithinDuration(t, began.Add(400*time.Millisecond), <-call, tick)
	})
}
