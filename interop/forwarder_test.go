//go:build interop

package interop

import (
	"bufio"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// A forwarder maps a port to another one, as Docker does. With several, it is a load balancer: connections
// take turns, and pass over ports that refuse them.
type forwarder struct {
	addr      string
	up, down  byteCount
	plaintext atomic.Bool // a connection began without a TLS handshake
}

type byteCount struct{ atomic.Int64 }

func (c *byteCount) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

func startForwarder(t *testing.T, to ...string) *forwarder {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	f := &forwarder{addr: l.Addr().String()}
	go func() {
		for turn := 0; ; turn = (turn + 1) % len(to) {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go f.forward(client, slices.Concat(to[turn:], to[:turn]))
		}
	}()
	return f
}

func (f *forwarder) forward(client net.Conn, to []string) {
	defer client.Close()
	server, err := net.Dial("tcp", to[0])
	for _, next := range to[1:] {
		if err != nil {
			server, err = net.Dial("tcp", next)
		}
	}
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		const tlsHandshake = 0x16
		in := bufio.NewReader(client)
		if first, err := in.Peek(1); err == nil && first[0] != tlsHandshake {
			f.plaintext.Store(true)
		}
		_, _ = io.Copy(server, io.TeeReader(in, &f.up))
	}()
	_, _ = io.Copy(client, io.TeeReader(server, &f.down))
}
