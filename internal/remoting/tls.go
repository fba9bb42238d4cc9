package remoting

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// tlsHandshake is the first byte of a TLS connection. No frame begins with it, because that
// frame would have 350 MB.
const tlsHandshake = 0x16

var errPlain = errors.New("plain connection, but the server requires TLS")

// handshake reads the first byte of a connection. It returns the TLS connection, or the plain
// one and the byte.
func (s *Server) handshake(ctx context.Context, raw net.Conn) (net.Conn, []byte, error) {
	if s.cfg.IdleTimeout > 0 {
		_ = raw.SetReadDeadline(time.Now().Add(s.cfg.IdleTimeout))
	}
	first := make([]byte, 1)
	if _, err := raw.Read(first); err != nil {
		return nil, nil, err
	}
	_ = raw.SetReadDeadline(time.Time{})
	if first[0] != tlsHandshake {
		if s.tlsOnly {
			if first[0] == 0 || first[0] == 'P' { // as in all frames below 16 MiB and in HTTP/2, but not in the text of a health check
				s.cfg.Logger.Warn("client without TLS refused, TLS is required", "addr", raw.RemoteAddr().String())
			}
			return nil, nil, errPlain
		}
		return raw, first, nil
	}
	nc, err := s.acceptTLS(ctx, raw, first)
	return nc, nil, err
}

// clientTLS returns the configuration for a connection to addr. Without a ServerName the
// certificate is verified for the host of addr.
func clientTLS(cfg *tls.Config, addr string) *tls.Config {
	if cfg.ServerName != "" || cfg.InsecureSkipVerify {
		return cfg
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return cfg
	}
	cfg = cfg.Clone()
	cfg.ServerName = host
	return cfg
}

// atHandshake reports whether the unused input begins with a TLS handshake. Only the reader
// may call it.
func (in *input) atHandshake() bool {
	const majorVersion = 3
	return bytes.HasPrefix(in.buf[in.r:in.w], []byte{tlsHandshake, majorVersion})
}

// alerted reports whether err is a TLS alert from the peer.
func alerted(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// hungUp reports whether the peer has closed or reset a connection without giving a reason.
func hungUp(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return (op.Op == "read" || op.Op == "write") && !op.Timeout() && !errors.Is(err, net.ErrClosed)
	}
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// explainHandshake adds a hint to the error of a handshake with e, if there is one.
func (p *Pool) explainHandshake(e *entry, err error) error {
	switch {
	case p.tlsOption == "" || e.answered.Load():
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%w (check RootCAs and ServerName in %s)", err, p.tlsOption)
	case alerted(err):
		return fmt.Errorf("%w (check Certificates and the TLS versions in %s)", err, p.tlsOption)
	case hungUp(err) || errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%w (if the server does not use TLS, remove %s)", err, p.tlsOption)
	}
	return err
}

// hintAtEnd returns the hint for the error that ends a connection to e. A server that refuses
// a client looks like one that has died, so there is none if it has ever answered.
func (p *Pool) hintAtEnd(e *entry, c *Conn, op string, err error) string {
	if c.received.Load() > 0 {
		e.answered.Store(true)
	}
	switch {
	case p.tlsOption == "" || e.answered.Load() || op == "close" || !hungUp(err) && !alerted(err):
		return ""
	case p.tls == nil:
		return "if the server requires TLS, use " + p.tlsOption
	}
	// In TLS 1.3 the client has finished its handshake when the server looks at the certificate.
	return "if the server requires a client certificate, check Certificates in " + p.tlsOption
}

// atHTTP2 is like atHandshake for the preface of HTTP/2.
func (in *input) atHTTP2() bool { return bytes.HasPrefix(in.buf[in.r:in.w], []byte("PRI ")) }

// HTTPHead is the number of bytes that [IsHTTP] needs.
const HTTPHead = 9

// IsHTTP reports whether the first bytes from a server are HTTP. An HTTP/2 server begins with its settings,
// or its refusal of the client. As one of our frames, these would have no header.
func IsHTTP(head []byte) bool {
	const lengthSize, settings, goAway = 3, 4, 7
	return bytes.HasPrefix(head, []byte("HTTP/")) || len(head) > lengthSize && (head[lengthSize] == settings || head[lengthSize] == goAway) &&
		bytes.HasPrefix(head[lengthSize+1:], []byte{0, 0, 0, 0, 0})
}
