package remoting

import (
	"context"
	"math"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Call sends a request and returns the response, whatever its code. The caller owns
// the frame. If ctx has no deadline, Config.CallTimeout applies. The error is
// [ErrTimeout] after the deadline, the cause of ctx if it was cancelled, [ErrGoAway],
// [ErrFrameTooLarge], or a [*ConnError].
func (c *Conn) Call(ctx context.Context, req *wire.Command) (*wire.Frame, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = c.cfg.Clock.Now().Add(c.cfg.CallTimeout)
	}
	return c.call(ctx, req, deadline, deadline)
}

// CallBy is like [Conn.Call], but also times out at the given time, unless the call is in transit
// then (see transit.go). Use it if request or response may be large.
func (c *Conn) CallBy(ctx context.Context, by time.Time, req *wire.Command) (*wire.Frame, error) {
	latest, ok := ctx.Deadline()
	if ok && latest.Before(by) {
		by = latest
	}
	return c.call(ctx, req, by, latest)
}

func (c *Conn) call(ctx context.Context, req *wire.Command, deadline, latest time.Time) (*wire.Frame, error) {
	x := &call{command: command{req, c.cfg, 0}, latest: latest}
	if err := x.start(ctx, c, x, deadline, Inline); err != nil {
		return nil, err
	}
	return x.wait(ctx)
}

// BeginCall is [Conn.CallBy] in two steps, for a caller that sends many requests in order. It returns when the
// request is in the output, and wait returns the response. The call is [Forwarded] to the named broker.
func (c *Conn) BeginCall(ctx context.Context, by time.Time, broker string, req *wire.Command) (wait func(context.Context) (*wire.Frame, error), err error) {
	x := &call{command: command{req, c.cfg, 0}, broker: broker}
	x.latest, _ = ctx.Deadline()
	return x.wait, x.start(ctx, c, x, by, Later)
}

// BeginSupervised is [Conn.BeginCall] for a call that is [Supervised].
func (c *Conn) BeginSupervised(ctx context.Context, by time.Time, broker string, req *wire.Command, s Supervised) (wait func(context.Context) (*wire.Frame, error), err error) {
	x := &supervisedCall{call{command: command{req, c.cfg, 0}, broker: broker}, s}
	x.latest, _ = ctx.Deadline()
	return x.wait, x.start(ctx, c, x, by, Later)
}

// start sends the request. self is x, or the exchange that embeds it.
func (x *call) start(ctx context.Context, c *Conn, self Exchange, deadline time.Time, m Mode) (err error) {
	if ctx.Err() != nil {
		return ctxError(ctx)
	}
	x.conn, x.done = c, make(chan struct{})
	x.token, err = c.StartContext(ctx, self, deadline, m)
	return err
}

func (x *call) wait(ctx context.Context) (*wire.Frame, error) {
	select {
	case <-x.done:
	case <-ctx.Done():
		if x.conn.Cancel(x.token) {
			return nil, ctxError(ctx)
		}
		<-x.done // Done is already being called
	}
	return x.frame, x.err
}

// CallOneway sends a request that has no response. It never waits: if the output
// buffer is full, it returns [ErrBusy].
func (c *Conn) CallOneway(req *wire.Command) error {
	return c.Oneway(command{req, c.cfg, wire.FlagOneway}, time.Time{}, Try)
}

// Notify is like [Conn.CallOneway], in the mode [Urgent].
func (c *Conn) Notify(req *wire.Command) error {
	return c.Oneway(command{req, c.cfg, wire.FlagOneway}, time.Time{}, Urgent)
}

// ctxError returns ErrTimeout if the deadline of ctx has passed, else its cause.
func ctxError(ctx context.Context) error {
	if cause := context.Cause(ctx); cause != context.DeadlineExceeded {
		return cause
	}
	return ErrTimeout
}

// command makes an Appender of a wire.Command.
type command struct {
	req  *wire.Command
	cfg  *Config
	flag int32
}

// AppendFrame implements Appender.
func (c command) AppendFrame(dst []byte, opaque int32) []byte {
	h := wire.Head{Flag: c.flag, Opaque: opaque, Encoding: c.cfg.Encoding, Signer: c.cfg.Signer, Namespace: c.cfg.Namespace}
	if c.req.Code > math.MaxInt16 {
		h.Encoding = wire.JSON // the binary form has 16 bits for the code
	}
	return c.req.Append(dst, h)
}

// BodySize implements Sized.
func (c command) BodySize() int { return len(c.req.Body) }

// call is the Exchange of Conn.Call.
type call struct {
	command
	broker string
	conn   *Conn
	token  Token
	latest time.Time
	done   chan struct{}
	frame  *wire.Frame
	err    error
}

// Broker implements Forwarded.
func (x *call) Broker() string { return x.broker }

// Latest implements Extendable.
func (x *call) Latest() time.Time { return x.latest }

// Done implements Exchange.
func (x *call) Done(f *wire.Frame, err error) {
	if x.err = err; err == nil {
		x.frame = f.Keep()
	}
	close(x.done)
}

var _ Exchange = (*call)(nil)

// supervisedCall is the Exchange of Conn.BeginSupervised.
type supervisedCall struct {
	call
	Supervised
}
