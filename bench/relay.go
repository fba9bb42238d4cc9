package main

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A relay forwards TCP connections, and delays both directions. It keeps reading while bytes
// wait, so it does not limit the bandwidth.
type relay struct {
	net.Listener
	delay *atomic.Int64 // nanoseconds in each direction
	bytes atomic.Int64  // read in both directions
}

func startRelay(addr, to string, delay *atomic.Int64) (*relay, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	r := &relay{Listener: l, delay: delay}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go r.serve(client.(*net.TCPConn), to)
		}
	}()
	return r, nil
}

func (r *relay) serve(client *net.TCPConn, to string) {
	defer client.Close()
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer server.Close()
	var wg sync.WaitGroup
	wg.Go(func() { r.forward(server.(*net.TCPConn), client) })
	r.forward(client, server)
	wg.Wait()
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
func (r *relay) forward(dst *net.TCPConn, src io.Reader) {
	chunks := make(chan chunk, 8192) // far more than the reads during a delay
	go r.read(src, chunks)
	if err := deliver(dst, chunks); err != nil {
		// The other direction stays open, because it may still carry what the peer sent before it left.
		for range chunks { //revive:disable-line:empty-block discards them
		}
	}
	_ = dst.CloseWrite()
}

func (r *relay) read(src io.Reader, chunks chan<- chunk) {
	defer close(chunks)
	for s, used := slabs.Get().(*slab), 0; ; {
		n, err := src.Read(s[used:])
		if err != nil {
			return
		}
		r.bytes.Add(int64(n))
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
