package faultnet

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// A Path is one direction of a connection. It keeps the order of the bytes. The zero value adds no delay.
type Path struct {
	Rate          int           // bytes a second; 0 is unlimited
	Packet        int           // the most bytes that arrive together; the default is 1024
	Buffer        int           // bytes that it takes from the sender at once; at least 16 packets
	Delay, Jitter time.Duration // each packet takes Delay, and a random part of Jitter

	// A tunnel takes nothing more from the sender until its full buffer is empty, as TCP does when it
	// reopens a large window. It delivers only every Tick, except at first.
	Tunnel bool
	Tick   time.Duration

	// Broken, if it is set, is called for each packet that is sent. True ends the connection before that packet.
	Broken func() bool
	// Open, if it is set, is called before a packet or the end of the connection arrives. It may block,
	// as a partition does. False loses the packet.
	Open func() bool
}

// Connect returns a client's connection that reaches server over two paths. When one end closes, the other
// gets what is in flight, and then the end. Once ctx has ended, all packets are lost.
func Connect(ctx context.Context, server net.Conn, up, down Path) net.Conn {
	near, far := net.Pipe()
	up.carry(ctx, server, far)
	down.carry(ctx, far, server)
	return addressedConn{near, server}
}

type packet struct {
	data []byte
	due  time.Time
}

// carry starts to copy src to dst, until src ends.
func (p Path) carry(ctx context.Context, dst, src net.Conn) {
	buf := make([]byte, cmp.Or(p.Packet, 1024))
	packets := make(chan packet, max(p.Buffer/len(buf), 16))
	open := func() bool { return p.Open == nil || p.Open() }
	g := run.NewGroup(context.Background())
	g.Go(func(context.Context) { p.send(ctx, src, buf, packets) })
	g.Go(func(context.Context) {
		defer dst.Close()
		for next := range packets {
			if sleepUntil(ctx, next.due) && open() {
				_, _ = dst.Write(next.data) // the other direction reports the end
			}
		}
		open()
	})
}

func (p Path) send(ctx context.Context, src net.Conn, buf []byte, packets chan<- packet) {
	defer close(packets)
	free := time.Now() // when all packets so far have left
	for total := 0; ; {
		n, err := src.Read(buf)
		if err != nil || p.Broken != nil && p.Broken() {
			return
		}
		free = time.Now().Add(max(time.Until(free), 0))
		if p.Rate > 0 {
			free = free.Add(time.Duration(n) * time.Second / time.Duration(p.Rate))
		}
		due := free.Add(p.Delay + rand.N(p.Jitter+1))
		if total += n; p.Tick > 0 && total > 256<<10 {
			due = due.Add(p.Tick / 2).Round(p.Tick)
		}
		packets <- packet{slices.Clone(buf[:n]), due}
		if p.Tunnel && len(packets) == cap(packets) {
			sleepUntil(ctx, free)
		}
	}
}

func sleepUntil(ctx context.Context, t time.Time) bool {
	return clock.Sleep(ctx, clock.Real(), time.Until(t))
}

type addressedConn struct {
	net.Conn
	server net.Conn
}

// LocalAddr implements net.Conn.
func (c addressedConn) LocalAddr() net.Addr { return c.server.LocalAddr() }

// RemoteAddr implements net.Conn.
func (c addressedConn) RemoteAddr() net.Addr { return c.server.RemoteAddr() }
