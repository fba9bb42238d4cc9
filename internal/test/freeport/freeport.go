// Package freeport reserves TCP ports for servers that must know their port before they start. A server that
// can take a listener, or report its address, should listen on port 0 instead.
//
// The package imports only the standard library, because bench/compare.sh copies it into older commits.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// The ports are divided into ranges. A reservation is a listener in the middle of a range, which all
// processes can see, and which ends with its process.
const (
	first  = 12_000
	ranges = 2_000
	width  = 10
)

// Reserve returns a port p such that p-2 to p+1 are free, because a broker also listens on p-2 and p+1.
// No call in any process returns these ports again before release is called. They lie below the ports
// of outgoing connections, so that no connection takes one while its server is down.
func Reserve() (port int, release func(), err error) {
	for range 1000 {
		port = first + width*rand.N(ranges)
		if release, ok := reserve(port); ok {
			return port, release, nil
		}
	}
	return 0, nil, errors.New("no free range of ports")
}

// Port is like [Reserve], and releases the port when the test ends.
func Port(tb testing.TB) int {
	tb.Helper()
	port, release, err := Reserve()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(release)
	return port
}

// Addr is like [Port], and returns an address on 127.0.0.1. Until the test listens there, connections are refused.
func Addr(tb testing.TB) string {
	tb.Helper()
	return fmt.Sprint("127.0.0.1:", Port(tb))
}

// reserve reserves the range of a port, unless the range is reserved or in use.
func reserve(port int) (release func(), ok bool) {
	lock, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+width/2))
	if err != nil {
		return nil, false
	}
	release = func() { _ = lock.Close() }
	for p := port - 2; p <= port+1; p++ {
		if !isFree(p) {
			release()
			return nil, false
		}
	}
	return release, true
}

// isFree checks all interfaces, on which brokers of 4.x listen.
func isFree(port int) bool {
	l, err := net.Listen("tcp", fmt.Sprint(":", port))
	if err != nil {
		return false
	}
	_ = l.Close()
	return true
}
