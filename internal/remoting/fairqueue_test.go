package remoting

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestFairQueue(t *testing.T) {
	q, names := newFairQueue(4), map[*job]string{}
	push := func(name string) (dropped string) { // the first letter is the host
		j := &job{}
		names[j] = name
		return names[q.push(netip.AddrFrom4([4]byte{10, 0, 0, name[0]}), j)]
	}
	for _, name := range []string{"a1", "a2", "a3", "a4"} {
		require.Empty(t, push(name))
	}
	require.Equal(t, "a5", push("a5"))
	require.Equal(t, "a4", push("b1"))
	require.Equal(t, "a3", push("b2"))
	require.Equal(t, "b3", push("b3"))

	var order []string
	for q.len() > 0 {
		order = append(order, names[q.pop()])
	}
	require.Equal(t, []string{"a1", "b1", "a2", "b2"}, order)

	for _, name := range []string{"a1", "b1", "c1", "d1"} {
		require.Empty(t, push(name))
	}
	require.Equal(t, "e1", push("e1"), "the newcomer loses a tie")
	for range 4 {
		q.pop()
	}
	require.Empty(t, q.hosts)
	require.Zero(t, q.turns.Len())
}

// hostListener makes each connection come from another host.
type hostListener struct {
	net.Listener
	last byte
}

type hostConn struct {
	net.Conn
	remote net.Addr
}

func (c hostConn) RemoteAddr() net.Addr { return c.remote }

func (l *hostListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.last++
	return hostConn{nc, &net.TCPAddr{IP: net.IPv4(10, 0, 0, l.last), Port: 1}}, nil
}

func TestFloodOfOneHostLeavesWorkersToOthers(t *testing.T) {
	const queue = 5
	workers := NewWorkers(1, queue)
	defer workers.Close()
	started, proceed := make(chan string, queue+2), make(chan struct{})
	var mux Mux
	mux.Handle(codeEcho, OnReader(), echo)
	mux.Handle(codeWork, OnWorkers(workers), func(r *Request) {
		started <- string(r.Frame().Body)
		<-proceed
		echo(r)
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := NewServer(ServerConfig{Handler: mux.Serve})
	require.NoError(t, s.Serve(&hostListener{Listener: ln}))
	defer s.Close(context.Background())
	defer close(proceed)

	enqueue := func(c *Conn, body string) *call {
		x := &call{command: command{&wire.Command{Code: codeWork, Body: []byte(body)}, c.cfg, 0}, done: make(chan struct{})}
		_, err := c.Start(x, time.Time{}, Later)
		require.NoError(t, err)
		call1(t, c, codeEcho, "") // the server has now read x
		return x
	}
	flooder, other := get(t, newPool(t, PoolConfig{}), ln.Addr().String()), get(t, newPool(t, PoolConfig{}), ln.Addr().String())
	newest := enqueue(flooder, "flood")
	within(t, started, "the worker to start")
	for range queue {
		newest = enqueue(flooder, "flood")
	}
	honest := enqueue(other, "honest")
	within(t, newest.done, "the refusal")
	require.Equal(t, wire.RespSystemBusy, newest.frame.Code)

	for _, want := range []string{"flood", "honest", "flood"} {
		proceed <- struct{}{}
		require.Equal(t, want, within(t, started, "the next request"))
	}
	within(t, honest.done, "the response")
	require.Equal(t, wire.RespSuccess, honest.frame.Code)
}
