package servicehttp

import (
	"context"
	"maps"
	"net"
	"net/http"
	"sync"
)

// newConns tracks connections until their first request has ended. Browsers and load balancers open connections
// in advance, and [http.Server.Shutdown] waits up to 6 s for those that stay unused.
type newConns struct {
	mu      sync.Mutex
	conns   map[net.Conn]http.ConnState
	removed chan struct{} // wakes wait to check its condition again
}

// trackNewConns makes a server report its connections, and close the new ones when its Shutdown has begun. From then on
// net/http serves no further request of HTTP/1, so closing them loses none.
func trackNewConns(s *http.Server) *newConns {
	n := &newConns{conns: map[net.Conn]http.ConnState{}, removed: make(chan struct{}, 1)}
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
	s.RegisterOnShutdown(n.closeUnused)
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

// setState keeps a connection that has become active, because net/http still drops its request if Shutdown begins just then.
func (n *newConns) setState(c net.Conn, state http.ConnState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, tracked := n.conns[c]
	if state == http.StateNew || tracked && state == http.StateActive {
		n.conns[c] = state
		return
	}
	delete(n.conns, c)
	select {
	case n.removed <- struct{}{}:
	default:
	}
}

func (n *newConns) states() map[net.Conn]http.ConnState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.conns)
}

// wait returns when no connection is tracked, or when ctx ends.
func (n *newConns) wait(ctx context.Context) {
	for len(n.states()) > 0 {
		select {
		case <-n.removed:
		case <-ctx.Done():
			return
		}
	}
}

func (n *newConns) closeUnused() {
	for c, state := range n.states() {
		if state == http.StateNew {
			_ = c.Close() // The client may have closed it first.
		}
	}
}
