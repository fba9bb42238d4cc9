package remoting

import (
	"fmt"
	"runtime/debug"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Handler serves one request. The request and its frame are only valid until the handler
// returns. To respond later, keep [Request.Replier] and copy the necessary data. A handler
// on the connection's reader must not block. If a handler panics, or returns without calling
// a reply method, Replier or [Request.Drop], the response is code 1. Panics are logged with
// their stack.
type Handler func(r *Request)

// Responder encodes a response, for hot paths and large bodies. AppendResponse sets the code
// and remark of h, appends one frame with that head to dst, and returns the extended slice.
// It is called at most once, before the reply method returns, with the output buffer locked,
// so it must not block or use the connection. It is not called for one-way requests and
// closed connections.
type Responder interface {
	AppendResponse(dst []byte, h wire.Head) []byte
	// ResponseCode returns the code that AppendResponse sets.
	ResponseCode() int32
}

// Request is a request of the peer. It must not be used concurrently.
type Request struct {
	c        *Conn
	f        *wire.Frame
	late     bool // the handler is not on the reader, so the flusher writes the response
	settled  bool // answered, dropped, or left to a Replier
	answered bool
	origin   origin
	deferred bool // left to a Replier
	size     int  // of the frame, in bytes
}

// Frame returns the frame of the request.
func (r *Request) Frame() *wire.Frame { return r.f }

// Conn returns the connection of the request.
func (r *Request) Conn() *Conn { return r.c }

// Reply sends the response, in the encoding of the request. ext may be nil. One-way requests
// get no response, and if Reply is called several times, only the first response is sent.
// Reply never blocks. If the connection is lost, so is the response.
func (r *Request) Reply(code int32, remark string, ext wire.ExtEncoder, body []byte) {
	if code != wire.RespSuccess && r.c.cfg.OnRefusal != nil && !r.answered {
		r.c.cfg.OnRefusal(r, code, remark)
	}
	r.ReplyAppend(&wireResponse{wire.Command{Code: code, Remark: remark, Ext: ext, Body: body}})
}

// ReplyAppend is like [Request.Reply], but a encodes the response.
func (r *Request) ReplyAppend(a Responder) {
	if r.answered {
		return
	}
	r.answered, r.settled = true, true
	p := Replier{c: r.c, opaque: r.f.Opaque, encoding: r.f.Encoding, oneway: r.f.IsOneway(), origin: r.origin}
	p.reply(a, r.late)
}

// Replier returns a value for responding later, after the handler has returned. The request counts
// against the limits of its connection until it is answered, so answer one-way requests, too.
func (r *Request) Replier() Replier {
	r.settled, r.deferred = true, true
	return Replier{r.c, r.f.Opaque, r.f.Encoding, r.f.IsOneway(), r.cost(), r.origin}
}

// cost estimates the bytes that the request needs while it waits. Handlers keep parts of the header;
// bodies are in the store or in an output buffer by then.
func (r *Request) cost() int { return requestCost + r.size - len(r.f.Body) }

// Drop sends no response. The peer's call times out.
func (r *Request) Drop() { r.settled = true }

// Replier sends the response to a request, once, from any goroutine and at any time. The zero
// Replier sends nothing. Replying never blocks. If a peer does not read its responses and more
// than Config.MaxOutput bytes are queued, its connection is closed.
type Replier struct {
	c        *Conn
	opaque   int32
	encoding wire.Encoding
	oneway   bool
	cost     int // released by the response
	origin   origin
}

// Conn returns the connection of the request. When its Done channel is closed, the response
// is no longer needed.
func (p Replier) Conn() *Conn { return p.c }

// Reply is like [Request.Reply].
func (p Replier) Reply(code int32, remark string, ext wire.ExtEncoder, body []byte) {
	p.reply(&wireResponse{wire.Command{Code: code, Remark: remark, Ext: ext, Body: body}}, true)
}

// ReplyAppend is like [Request.ReplyAppend].
func (p Replier) ReplyAppend(a Responder) { p.reply(a, true) }

// reply queues the response. The flusher writes late ones; the reader writes its own when it
// has no more requests.
func (p Replier) reply(a Responder, late bool) {
	if p.cost > 0 {
		p.c.release(p.cost)
	}
	if p.c != nil && p.c.cfg.OnAnswer != nil {
		p.report(a, late)
	}
	if p.oneway || p.c == nil {
		return
	}
	c := p.c
	h := wire.Head{Flag: wire.FlagResponse, Opaque: p.opaque, Encoding: p.encoding, JavaVersion: int32(c.cfg.Imitates)}
	queued, err := c.out.reply(c.cfg.MaxFrame, a, h)
	if err == ErrFrameTooLarge {
		remark := "answer is larger than the frame limit of " + strconv.Itoa(c.cfg.MaxFrame) + " bytes"
		a = &wireResponse{wire.Command{Code: wire.RespSystemError, Remark: remark}}
		queued, err = c.out.reply(c.cfg.MaxFrame, a, h)
	}
	if err != nil {
		return // the connection is gone
	}
	if queued > c.cfg.MaxOutput {
		c.Close(ErrOverflow)
		return
	}
	c.memory.enforce()
	if queued >= c.cfg.HighWater || queued >= trialOutput && c.onTrial() {
		c.backlog.Store(true)
	}
	if !late && queued < eagerReplies {
		c.unsent, c.unsentBytes = c.unsent+1, queued
		return
	}
	if c.out.claim() {
		c.launch(Later, true)
	}
}

// eagerReplies is how many bytes of responses the reader collects while it still has
// requests.
const eagerReplies = 256 << 10

type wireResponse struct{ wire.Command }

// AppendResponse implements Responder.
func (w *wireResponse) AppendResponse(dst []byte, h wire.Head) []byte { return w.Append(dst, h) }

// ResponseCode implements Responder.
func (w *wireResponse) ResponseCode() int32 { return w.Code }

// serve runs the handler for the current frame of the reader, which has size bytes.
func (c *Conn) serve(size int) {
	r := &c.req
	if c.cfg.OnAnswer != nil {
		r.origin = origin{c.frame.Code, nanos(c.base, c.cfg.Clock.Now())}
	}
	r.settled, r.answered, r.deferred, r.size = false, false, false, size
	if c.draining != nil && c.draining.Load() && c.frame.Version > lastWithoutGoAway && !c.frame.IsOneway() {
		r.Reply(wire.RespGoAway, "shutting down, use another connection", nil, nil)
		return
	}
	c.begin()
	r.run(c.cfg.Handler)
	c.end()
}

// lastWithoutGoAway is V5_3_1: later versions understand GO_AWAY.
const lastWithoutGoAway = 475

// begin and end count the running handlers.
func (c *Conn) begin() { c.active.Add(1) }

func (c *Conn) end() {
	if c.active.Add(-1) == 0 && c.draining != nil && c.draining.Load() {
		c.idle()
	}
}

// run calls the handler. If it panics or does not respond, run sends an error.
func (r *Request) run(h Handler) {
	if h == nil {
		h = notSupported
	}
	defer func() {
		if p := recover(); p != nil {
			r.c.cfg.Logger.Error("handler panicked", "addr", r.c.peer, "code", r.f.Code, "err", p, "stack", string(debug.Stack()))
			r.Reply(wire.RespSystemError, fmt.Sprintf("handler panicked: %v", p), nil, nil)
		}
	}()
	h(r)
	if r.deferred && !r.answered {
		r.c.hold(r.cost())
	}
	if !r.settled && !r.f.IsOneway() {
		r.Reply(wire.RespSystemError, "request was not answered", nil, nil)
	}
}

// notSupported sends the same response as Apache's servers, including the leading space.
func notSupported(r *Request) {
	r.Reply(wire.RespRequestCodeNotSupported, " request type "+strconv.Itoa(int(r.f.Code))+" not supported", nil, nil)
}

// NoResponse is the [Responder] for a request that is left without a response, as Apache's servers do with some.
type NoResponse struct{}

// AppendResponse implements Responder.
func (NoResponse) AppendResponse(dst []byte, _ wire.Head) []byte { return dst }

// ResponseCode implements Responder.
func (NoResponse) ResponseCode() int32 { return wire.RespSuccess }
