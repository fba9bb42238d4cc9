package gateway

import (
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

const (
	// callCost is the memory of a handler without its messages. It comes on top of streamCost.
	callCost = 16 << 10
	// copies is how often the bytes of a message are in memory: encoded, decoded and for the broker.
	copies = 3
)

// meter charges the memory of a call to its connection.
type meter struct {
	http.ResponseWriter
	io.ReadCloser
	socket *remoting.Socket
	held   atomic.Int64 // negative after end
}

// hold records n more bytes, unless the call has ended; its reader may outlive it.
func (m *meter) hold(n int) {
	if m.held.Add(int64(n)) >= 0 {
		m.socket.Use(n)
	}
}

func (m *meter) end() { m.socket.Use(-int(m.held.Swap(-1 << 62))) }

// Read implements io.Reader.
func (m *meter) Read(b []byte) (int, error) {
	n, err := m.ReadCloser.Read(b)
	m.hold(copies * n)
	return n, err
}

// Write implements io.Writer.
func (m *meter) Write(b []byte) (n int, _ error) {
	m.hold(copies * len(b))
	defer m.hold(-copies * len(b))
	// net/http copies a write into one frame if the client allows that, and keeps the buffer with the connection.
	for part := range slices.Chunk(b, maxFrame) {
		written, err := m.ResponseWriter.Write(part)
		n += written
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// Flush implements http.Flusher.
func (m *meter) Flush() { m.ResponseWriter.(http.Flusher).Flush() }

// FlushError is for http.ResponseController.
func (m *meter) FlushError() error { return http.NewResponseController(m.ResponseWriter).Flush() }

// Unwrap is for http.ResponseController.
func (m *meter) Unwrap() http.ResponseWriter { return m.ResponseWriter }

// endlessMeter is the meter for Telemetry, which lasts as long as its client. Its limits apply to
// each message.
type endlessMeter struct {
	*meter
	control *http.ResponseController
	prefix  int   // how many bytes of the current message's prefix have been read
	left    int64 // bytes of the message after the prefix
	pending int   // held for the current message
	backlog int   // held for what may arrive while the stream is not read
}

// prefixSize is the size of the flag and the length before each message.
const prefixSize = 5

func newEndlessMeter(m *meter) *endlessMeter {
	e := &endlessMeter{meter: m, control: http.NewResponseController(m.ResponseWriter)}
	_ = e.control.SetReadDeadline(time.Time{}) // HTTP/2 supports both
	_ = e.control.SetWriteDeadline(time.Time{})
	return e
}

// Read implements io.Reader. It never reads past the end of a prefix or message.
func (e *endlessMeter) Read(b []byte) (n int, err error) {
	e.hold(-e.backlog)
	if e.prefix == prefixSize && e.left == 0 {
		e.hold(-e.pending)
		e.prefix, e.pending = 0, 0
	}
	if e.prefix < prefixSize {
		n, err = e.readPrefix(b[:min(len(b), prefixSize-e.prefix)])
	} else {
		n, err = e.meter.Read(b[:min(int64(len(b)), e.left)])
		e.left -= int64(n)
		e.pending += copies * n
	}
	e.backlog = window
	e.hold(e.backlog)
	return n, err
}

func (e *endlessMeter) readPrefix(b []byte) (int, error) {
	n, err := e.ReadCloser.Read(b)
	for _, c := range b[:n] {
		if e.prefix++; e.prefix > 1 {
			e.left = e.left<<8 | int64(c)
		}
	}
	if e.left > maxRequest {
		return 0, &http.MaxBytesError{Limit: maxRequest}
	}
	return n, err
}

// Write implements io.Writer. It starts the time limit that Flush ends.
func (e *endlessMeter) Write(b []byte) (int, error) {
	_ = e.control.SetWriteDeadline(time.Now().Add(callTimeout))
	return e.meter.Write(b)
}

// Flush implements http.Flusher.
func (e *endlessMeter) Flush() {
	e.meter.Flush()
	_ = e.control.SetWriteDeadline(time.Time{})
}
