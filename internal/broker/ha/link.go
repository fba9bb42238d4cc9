package ha

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// link is a connection between a master and a replica. It closes itself when its context
// ends, and when the peer sends nothing or accepts nothing for the timeout.
type link struct {
	conn    net.Conn
	ctx     context.Context // its cause is why the connection was closed
	cancel  context.CancelCauseFunc
	timeout time.Duration
	silent  clock.Timer // runs since the last read
	stuck   clock.Timer // runs during a write
	out     net.Buffers
}

// secured is a TLS connection whose Close does not wait for a peer that accepts no data.
type secured struct{ *tls.Conn }

// Close closes the connection without an alert.
func (s secured) Close() error { return s.NetConn().Close() }

func newLink(ctx context.Context, conn net.Conn, c clock.Clock, timeout time.Duration) *link {
	l := &link{conn: conn, timeout: timeout}
	l.ctx, l.cancel = context.WithCancelCause(ctx)
	context.AfterFunc(l.ctx, func() { _ = conn.Close() })
	l.silent = c.AfterFunc(timeout, func() { l.cancel(fmt.Errorf("no data received for %s", timeout)) })
	l.stuck = c.AfterFunc(timeout, func() { l.cancel(fmt.Errorf("no data accepted for %s", timeout)) })
	l.stuck.Stop()
	return l
}

// close closes the connection, if it is open, and returns why it was closed: the first
// cause counts.
func (l *link) close(cause error) error {
	l.cancel(cause)
	l.silent.Stop()
	l.stuck.Stop()
	_ = l.conn.Close()
	return context.Cause(l.ctx)
}

// Read implements io.Reader. An error is the cause if the connection was closed here.
func (l *link) Read(b []byte) (int, error) {
	n, err := l.conn.Read(b)
	if n > 0 {
		l.silent.Reset(l.timeout)
		return n, nil
	}
	return 0, l.explain(err)
}

// write writes head and data with one system call and without a copy. Only one goroutine
// may call it.
func (l *link) write(head, data []byte) error {
	l.stuck.Reset(l.timeout)
	var err error
	if len(data) == 0 {
		_, err = l.conn.Write(head)
	} else {
		l.out = append(l.out[:0], head, data)
		out := l.out
		_, err = l.out.WriteTo(l.conn)
		l.out = out
	}
	l.stuck.Stop()
	return l.explain(err)
}

func (l *link) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case l.ctx.Err() != nil:
		return context.Cause(l.ctx)
	case err == io.EOF:
		return errClosedByPeer
	}
	return err
}
