package apache

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
)

// ReservePort returns a port p such that p-2 to p+1 are free, because a broker also listens on p-2 and p+1.
// No call in any process returns these ports again before release is called. They lie below the ports
// of outgoing connections, so that no connection takes one while its server is down.
func ReservePort() (port int, release func(), err error) {
	const first, ranges, width = 12_000, 2_000, 10
	for range 1000 {
		port = first + width*rand.N(ranges)
		lock, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+width/2))
		if err != nil {
			continue
		}
		if isFree(port-2) && isFree(port-1) && isFree(port) && isFree(port+1) {
			return port, func() { _ = lock.Close() }, nil
		}
		_ = lock.Close()
	}
	return 0, nil, errors.New("no free range of ports")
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
