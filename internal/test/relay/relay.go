// Package relay forwards TCP connections between real sockets, with a precise delay. It imports only the
// standard library, because bench/compare.sh copies it into older commits.
package relay

import (
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Relay forwards TCP connections, and delays both directions. It keeps reading while bytes
// wait, so it does not limit the bandwidth. Close ends the listener; a connection lasts until its peers close it.
type Relay struct {
	net.Listener
	Up, Down  atomic.Int64 // bytes that have been read from clients and from servers
	Plaintext atomic.Bool  // a client has begun without a TLS handshake

	delay *atomic.Int64
}

// Start listens on addr. delay has the nanoseconds for each direction, and may change at any time. With several
// servers, the relay is a load balancer: connections take turns, and pass over servers that refuse them.
func Start(addr string, delay *atomic.Int64, servers ...string) (*Relay, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	r := &Relay{Listener: l, delay: delay}
	go func() {
		for i := 0; ; i = (i + 1) % len(servers) {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go r.serve(client.(*net.TCPConn), slices.Concat(servers[i:], servers[:i]))
		}
	}()
	return r, nil
}

func (r *Relay) serve(client *net.TCPConn, servers []string) {
	defer client.Close()
	for _, addr := range servers {
		server, err := net.Dial("tcp", addr)
		if err != nil {
			continue
		}
		var wg sync.WaitGroup
		wg.Go(func() { r.forward(server.(*net.TCPConn), client, &r.Up) })
		r.forward(client, server, &r.Down)
		wg.Wait()
		_ = server.Close()
		return
	}
}

// Consecutive reads share a slab, so that small ones need little memory and nothing is copied.
type slab [256 << 10]byte

var slabs = sync.Pool{New: func() any { return new(slab) }}

// A chunk is the result of one read.
type chunk struct {
	data []byte
	due  time.Time
	last *slab // is free when data has been written
}

// forward copies one direction until src ends.
func (r *Relay) forward(dst *net.TCPConn, src io.Reader, count *atomic.Int64) {
	chunks := make(chan chunk, 8192) // far more than the reads during a delay
	go r.read(src, chunks, count)
	if err := deliver(dst, chunks); err != nil {
		// The other direction stays open, because it may still carry what the peer sent before it left.
		for range chunks { //revive:disable-line:empty-block discards them
		}
	}
	_ = dst.CloseWrite()
}

func (r *Relay) read(src io.Reader, chunks chan<- chunk, count *atomic.Int64) {
	defer close(chunks)
	const tlsHandshake = 0x16
	opening := count == &r.Up // the next byte is the first of a client
	for s, used := slabs.Get().(*slab), 0; ; {
		n, err := src.Read(s[used:])
		if err != nil {
			return
		}
		if opening && s[used] != tlsHandshake {
			r.Plaintext.Store(true)
		}
		opening = false
		count.Add(int64(n))
		c := chunk{data: s[used : used+n], due: time.Now().Add(time.Duration(r.delay.Load()))}
		if used += n; len(s)-used < 32<<10 {
			c.last, s, used = s, slabs.Get().(*slab), 0
		}
		chunks <- c
	}
}

// deliver writes the chunks when they are due. Those that are due together share a system call.
func deliver(dst net.Conn, chunks <-chan chunk) error {
	clock, err := newAlarm()
	if err != nil {
		return err
	}
	defer clock.close()
	var parts [][]byte
	var free []*slab
	for c, held := <-chunks; held; {
		if err := clock.sleep(time.Until(c.due)); err != nil {
			return err
		}
		parts, free = parts[:0], free[:0]
		for now := time.Now(); held && !c.due.After(now); {
			if parts = append(parts, c.data); c.last != nil {
				free = append(free, c.last)
			}
			if held = len(chunks) > 0; held {
				c = <-chunks
			}
		}
		all := net.Buffers(parts)
		if _, err := all.WriteTo(dst); err != nil {
			return err
		}
		for _, s := range free {
			slabs.Put(s)
		}
		if !held {
			c, held = <-chunks
		}
	}
	return nil
}
