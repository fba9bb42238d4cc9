package remoting

import (
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// untilStalled sends size bytes to a peer that never reads, and returns how long the connection lasts
// by its own clock. The clock stands still until ready returns true.
func untilStalled(t *testing.T, size int, accepted func(*net.TCPConn), ready func(*Conn) bool) time.Duration {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	m := clock.NewManual(time.Now())
	c := get(t, newPool(t, PoolConfig{Clock: m, Silence: -1}), ln.Addr().String())
	peer, err := ln.Accept()
	require.NoError(t, err)
	defer peer.Close()
	accepted(peer.(*net.TCPConn))
	began, ended := m.Now(), make(chan error, 1)
	x := &call{command: command{&wire.Command{Code: 1, Body: make([]byte, size)}, c.cfg, 0}, done: make(chan struct{})}
	_, err = c.Start(x, began.Add(time.Hour), Later)
	require.NoError(t, err)
	go func() { <-x.done; ended <- x.err }()
	require.Eventually(t, func() bool { return ready(c) }, time.Minute, time.Millisecond)
	require.Eventually(t, func() bool {
		m.Advance(time.Second / 4)
		return len(ended) > 0
	}, time.Minute, time.Millisecond)
	require.ErrorIs(t, <-ended, ErrStalled)
	return m.Now().Sub(began)
}

// The peer may be a tunnel, which takes more only when it has passed on most of its buffer. So it has
// the time that the request needs on the slowest line.
func TestPeerThatStopsTakingALargeRequest(t *testing.T) {
	slow.Test(t)
	const size = 2 << 20
	took := untilStalled(t, size, func(*net.TCPConn) {}, func(*Conn) bool { return true })
	require.GreaterOrEqual(t, took, size/slowestRate*time.Second)
	require.Less(t, took, time.Hour)
}

// A tunnel at least acknowledges packets. A dead host is given up much sooner.
func TestHostThatAcknowledgesNothing(t *testing.T) {
	slow.Test(t)
	const size = 15 << 20
	dropPackets := func(peer *net.TCPConn) {
		raw, err := peer.SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			//lint:ignore SA1019 its successor is in a module that this package does not import
			require.NoError(t, syscall.AttachLsf(int(fd), []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}}))
		}))
	}
	took := untilStalled(t, size, dropPackets, func(c *Conn) bool { return hostLost(c.raw) })
	require.Less(t, took, size/slowestRate*time.Second/2)
}
