package remoting

import (
	"log/slog"
	"net"
)

// LimitListener limits the open connections of ln to n, as described for [Guard.Admit]. It is for
// servers of other protocols, such as HTTP.
func LimitListener(ln net.Listener, n int, log *slog.Logger) net.Listener {
	return &limitedListener{ln, NewGuard(Limits{Connections: n}), log}
}

type limitedListener struct {
	net.Listener
	guard *Guard
	log   *slog.Logger
}

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if leave, ok := l.guard.Admit(nc, l.log); ok {
			return &admittedConn{nc, leave}, nil
		}
	}
}

type admittedConn struct {
	net.Conn
	leave func()
}

// Close implements net.Conn.
func (c *admittedConn) Close() error {
	c.leave()
	return c.Conn.Close()
}
