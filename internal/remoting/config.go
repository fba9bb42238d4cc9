package remoting

import (
	"log/slog"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Defaults of [Config].
const (
	DefaultIdleTimeout = 120 * time.Second // like Apache's client and server
	DefaultCallTimeout = 3 * time.Second
	DefaultWriteStall  = 10 * time.Second
	DefaultSilence     = 3 * time.Second
	DefaultHighWater   = 512 << 10 // well below keepBuffer, so that full buffers are reused
	DefaultMaxOutput   = 64 << 20
	DefaultReadBuffer  = 256 << 10
)

// Config configures the connections of a server or a pool. The zero value is usable:
// every field has a default.
type Config struct {
	// Imitates is the release of Apache that responses claim to be from, for tests.
	Imitates release.Release
	// MaxFrame is the largest frame that is accepted or sent, in bytes including the
	// length field. Zero means wire.DefaultMaxFrame (16 MiB). If a peer announces a
	// larger frame, its connection is closed before anything is allocated.
	MaxFrame int

	// IdleTimeout closes a connection without pending calls after nothing was sent or
	// received for this long. Zero means 120 s, negative means never. It is checked
	// eight times per timeout. It is also the time that a client has to complete a frame.
	// A pool dials again for calls that come in the last quarter.
	IdleTimeout time.Duration

	// CallTimeout bounds a [Conn.Call] whose context has no deadline. Zero
	// means 3 s.
	CallTimeout time.Duration

	// WriteStall closes a connection if output is waiting and the peer has not accepted
	// a byte for this long. Zero means 10 s, negative means never. A [Pool] waits longer
	// while calls are in transit; see transit.go.
	WriteStall time.Duration

	// Silence closes a connection when a call times out and the peer has sent nothing for
	// this long since that call, or since an earlier one that also timed out. The peer or
	// the network is dead, but TCP has not noticed yet. Zero means 3 s in a [Pool] and
	// never in a [Server]; negative means never.
	Silence time.Duration

	// OnSilence, if not nil, is called when a call has waited for 300 ms without anything
	// being received: the peer may hang. A call that has more than 5 s may be a long poll,
	// and must have waited for 30 % of its time. It is called once
	// for each silence, on the goroutine that checks all time limits, and must not block.
	OnSilence func(c *Conn, waited time.Duration)

	// OnLongSilence, if not nil, decides whether to close a silent connection while a [Supervised] call
	// waits on it. It is called at each tick from half of Silence on, and must not block.
	OnLongSilence func(c *Conn)

	// OnUnmatched, if not nil, is called with each response that belongs to no pending call. It runs
	// on the goroutine that reads, and must not block or keep the frame.
	OnUnmatched func(*Conn, *wire.Frame)

	// HighWater is how many bytes of output may be queued before Start and
	// Oneway wait for room, and a server stops reading requests. Zero means 512 KiB.
	HighWater int

	// MaxOutput is how many bytes of output, including late replies, may be queued
	// before the connection is closed. Zero means 64 MiB.
	MaxOutput int

	// ReadBuffer is the size up to which the input buffer grows with traffic. Zero means
	// 256 KiB; the minimum is 4 KiB. A larger frame gets a buffer of its own.
	ReadBuffer int

	// Encoding is the header encoding of [Conn.Call] and [Conn.CallOneway].
	// Codes that the binary form cannot carry (above 32767) are sent as JSON.
	// Replies always have the encoding of their request.
	Encoding wire.Encoding

	// Signer signs the requests of Call and CallOneway. Nil means that they are not signed.
	Signer wire.Signer

	// Namespace is sent with the same requests, see [wire.Head].
	Namespace string

	// Handler serves the peer's requests; usually [Mux.Serve]. If it is nil, the response to
	// every request is code 3.
	Handler Handler

	// OnRefusal, if not nil, is called when [Request.Reply] sends a code other than success.
	// It runs on the goroutine of the handler.
	OnRefusal func(r *Request, code int32, remark string)

	// OnAnswer, if not nil, is called before each response is queued. It must not block.
	OnAnswer func(Answer)

	// OnOpen is called once for each connection, before its first frame is read. OnClose is
	// called once with the cause, after the last Handler call on the connection's reader
	// has returned and all pending calls have failed. Both run on the connection's reader
	// with no lock held.
	OnOpen  func(*Conn)
	OnClose func(*Conn, error)

	// Clock is used for deadlines and idle connections. Nil means the system clock. That is
	// right for sockets, even if the server itself has a manual clock, except in tests of
	// idle connections.
	Clock clock.Clock

	// Logger receives panics of handlers (Error) and lost connections (Debug). Nil discards
	// the log.
	Logger *slog.Logger
}

// orDefault returns v, def if v is zero, or zero ("never") if v is negative.
func orDefault(v, def time.Duration) time.Duration {
	switch {
	case v == 0:
		return def
	case v < 0:
		return 0
	}
	return v
}

func (c Config) withDefaults() *Config {
	c.IdleTimeout = orDefault(c.IdleTimeout, DefaultIdleTimeout)
	c.WriteStall = orDefault(c.WriteStall, DefaultWriteStall)
	c.Silence = orDefault(c.Silence, 0)
	if c.MaxFrame <= 0 {
		c.MaxFrame = wire.DefaultMaxFrame
	}
	if c.CallTimeout <= 0 {
		c.CallTimeout = DefaultCallTimeout
	}
	if c.HighWater <= 0 {
		c.HighWater = DefaultHighWater
	}
	if c.MaxOutput <= 0 {
		c.MaxOutput = DefaultMaxOutput
	}
	if c.ReadBuffer <= 0 {
		c.ReadBuffer = DefaultReadBuffer
	}
	c.ReadBuffer = max(c.ReadBuffer, firstBuffer)
	if c.Clock == nil {
		c.Clock = clock.Real()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &c
}
