package main

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq/internal/test/relay"
)

// dialEcho connects to an echo through a relay.
func dialEcho(t *testing.T, oneWay time.Duration) *net.TCPConn {
	echo, err := listenEcho()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = echo.Close() })
	var delay atomic.Int64
	delay.Store(int64(oneWay))
	r, err := relay.Start("127.0.0.1:0", &delay, echo.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	c, err := net.Dial("tcp", r.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.(*net.TCPConn)
}

// A relay that waited for each slab before it read the next would need more than 30 s.
func TestRelayDelaysWithoutLimit(t *testing.T) {
	const oneWay = 250 * time.Millisecond
	c, sent := dialEcho(t, oneWay), make([]byte, 32<<20) // 128 slabs
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	start := time.Now()
	if err := ping(c); err != nil || time.Since(start) < 2*oneWay {
		t.Fatalf("an answer after %v: %v", time.Since(start), err)
	}
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	go func() {
		for rest := sent; len(rest) > 0; {
			n := min(len(rest), 1+rand.N(100_000))
			_, _ = c.Write(rest[:n]) // the reader reports what is missing
			rest = rest[n:]
		}
		_ = c.CloseWrite() // must not overtake the data
	}()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back, or others: %v", len(got), len(sent), err)
	}
}

func TestLinkMeasuresItsRoundTrip(t *testing.T) {
	l, err := startLink("127.0.0.1:0", "")
	if err != nil {
		t.Fatal(err)
	}
	defer l.stop()
	if err := l.set(10 * time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if d := time.Duration(l.delay.Load()); d < 4*time.Millisecond || d > 5*time.Millisecond {
		t.Errorf("a delay of %v in each direction", d)
	}
	if p, err := l.watch(func() (point, error) { return point{Total: 1}, nil }); err != nil || p.RoundTrip < 8 || p.Total != 1 {
		t.Errorf("%+v, %v", p, err)
	}
}
