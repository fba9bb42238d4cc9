package servicehttp

import (
	"context"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
)

// newConns tracks the connections that have not sent the header of their first request. Browsers and load balancers open
// such connections in advance, and [http.Server.Shutdown] waits up to 6 s for them.
type newConns struct {
	mu      sync.Mutex
	conns   map[net.Conn]struct{}
	removed chan struct{} // wakes wait to check its condition again
}

// trackNewConns makes a server report its connections, and close the new ones when its Shutdown has begun. From then on
// net/http serves no further request of HTTP/1, so closing them loses none.
func trackNewConns(s *http.Server) *newConns {
	n := &newConns{conns: map[net.Conn]struct{}{}, removed: make(chan struct{}, 1)}
	if hasCustomProtocol(s) {
		return n
	}
	userHook := s.ConnState
	s.ConnState = func(c net.Conn, state http.ConnState) {
		n.setState(c, state)
		if userHook != nil {
			userHook(c, state)
		}
	}
	s.RegisterOnShutdown(n.closeAll)
	return n
}

// hasCustomProtocol reports whether a server passes TLS connections to a protocol other than HTTP. ConnState is not
// called when such a connection becomes active, so it would seem new while it is in use.
func hasCustomProtocol(s *http.Server) bool {
	for name := range s.TLSNextProto {
		if name != "h2" && name != "unencrypted_http2" {
			return s.TLSConfig != nil
		}
	}
	return false
}

func (n *newConns) setState(c net.Conn, state http.ConnState) {
	n.mu.Lock()
	if state == http.StateNew {
		n.conns[c] = struct{}{}
		n.mu.Unlock()
		return
	}
	_, wasNew := n.conns[c]
	delete(n.conns, c)
	n.mu.Unlock()
	if wasNew {
		select {
		case n.removed <- struct{}{}:
		default:
		}
	}
}

func (n *newConns) list() []net.Conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Keys(n.conns))
}

// wait returns when no connection is new, or when ctx ends.
func (n *newConns) wait(ctx context.Context) {
	for len(n.list()) > 0 {
		select {
		case <-n.removed:
		case <-ctx.Done():
			return
		}
	}
}

func (n *newConns) closeAll() {
	for _, c := range n.list() {
		_ = c.Close() // The client may have closed it first.
	}
}
