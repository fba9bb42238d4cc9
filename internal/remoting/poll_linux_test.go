package remoting

import (
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// slowPeer only gets its input once polling has ended.
type slowPeer struct{ net.Conn }

func (p slowPeer) Read(b []byte) (int, error) {
	_, _ = p.Write([]byte{1})
	return p.Conn.Read(b)
}

func TestPollingOnlyWhereItPays(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	nc, err := net.Dial("tcp", rawServer(t, func(nc net.Conn) { _, _ = io.Copy(nc, nc) }))
	require.NoError(t, err)
	defer nc.Close()
	require.NoError(t, nc.SetDeadline(time.Now().Add(time.Minute))) // a read that parks while muted would hang
	var p poller
	p.open(nc)
	polls := func(reads int, worth time.Duration) (n int) {
		p.spin = func(fd uintptr) bool { n++; return p.poll(fd) }
		for range reads {
			p.arm(worth)
			_, err := p.Read(make([]byte, 1))
			require.NoError(t, err)
		}
		return n
	}
	p.nc = slowPeer{nc}
	require.Zero(t, polls(10, 0), "not armed")
	require.Equal(t, maxMisses, polls(500, time.Hour))
	require.Equal(t, 2, polls(2*257, time.Hour))

	p.nc = nc
	_, err = nc.Write(make([]byte, 1000)) // from now on, input is always there
	require.NoError(t, err)
	polls(257, time.Hour)
	require.Equal(t, 100, polls(100, time.Hour))
	require.Equal(t, maxMisses, polls(500, 1), "hits that take too long")
}

func TestServerPollsForSingleClient(t *testing.T) {
	g := NewGuard(Limits{})
	a, b := &Conn{guard: g, memory: new(account)}, &Conn{guard: g, memory: new(account)}
	armed := func(c *Conn, replies, reads int) int {
		c.unsent, c.unsentBytes = replies, 200*replies
		c.poller.skips = reads // arm counts them down
		for range reads {
			c.expectRequest()
		}
		return reads - c.poller.skips
	}
	require.Equal(t, 5, armed(a, 1, aloneAfter+4))
	require.Zero(t, armed(b, 1, 1)+armed(a, 1, aloneAfter-1), "another connection is busy")
	require.Zero(t, armed(a, 30, 100), "the client is busy")
	require.Zero(t, armed(a, 0, 100), "the responses come later")
}
