package producer

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// SendFunc sends a message and returns the outcome.
type SendFunc func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error)

// Middleware wraps the sends of a producer. The function it returns may call next with
// another context or another message, examine or replace the outcome, call next again,
// or not call it at all. It must not modify the message. It is called concurrently.
//
// Sends without an answer have an empty result. For a batch, the middleware is called
// once for each message, and the calls are nested: the call for the first message ends
// last. After every 10,000 messages, the calls continue on another goroutine. A second call
// of next for a message of a batch fails with [rocketmq.ErrInvalidMessage].
//
// For [Producer.SendAsync], the middleware runs on a goroutine of the producer, and the
// send counts towards [WithMaxInFlight] meanwhile. To keep their order, messages with the
// same sharding key or the same given queue take turns: the call for one begins when the
// call for the previous one has called next or returned. A synchronous call waits for these turns,
// too, so middleware must not send with the same key and producer before it has called next.
type Middleware func(next SendFunc) SendFunc

// SetForwarding is for [send.Forwarding]. The relay of package sqlmq sends messages that have passed the
// client's middleware when they were added.
func (c *config) SetForwarding() { c.forwards = true }

// allMiddleware returns the middleware of the client, and then the producer's own.
func (c *config) allMiddleware(h *bridge.Handle) []Middleware {
	if c.forwards {
		return c.middleware
	}
	var all []Middleware
	for _, m := range bridge.HooksOf[rocketmq.Middleware](h.Middleware) {
		all = append(all, func(next SendFunc) SendFunc { return m.WrapSend(next) })
	}
	all = append(all, c.middleware...)
	if injector := inject.Of(h); injector != nil {
		all = append(all, func(next SendFunc) SendFunc { return injector.InjectSends(false, next) })
	}
	return all
}

// chain combines middleware into one. The first is the outermost.
func chain(list []Middleware) Middleware {
	if len(list) == 0 {
		return nil
	}
	return func(next SendFunc) SendFunc {
		for _, l := range slices.Backward(list) {
			next = l(next)
		}
		return next
	}
}

// accepted returns the options for the send at the end of the middleware. Close waits for
// the whole call, so it must not reject that send.
func accepted(opts []SendOption) send.Options {
	o := options(opts)
	o.Accepted = true
	return o
}

// sendBatchWrapped calls the middleware for each message, each call nested in the
// previous one. The innermost call sends the batch.
func (p *Producer) sendBatchWrapped(ctx context.Context, ms []*rocketmq.Message, opts []SendOption) ([]rocketmq.SendResult, error) {
	if !p.pipe.Enter() {
		return nil, rocketmq.ErrClosed
	}
	defer p.pipe.Leave()
	b := nested{
		p: p, opts: accepted(opts), in: ms,
		res: make([]rocketmq.SendResult, len(ms)), errs: make([]error, len(ms)),
	}
	if err := p.pipe.AwaitMiddleware(ctx, b.opts, ms...); err != nil {
		return nil, err
	}
	b.from(ctx, 0)
	if b.refused != nil {
		return nil, b.refused
	}
	return b.res, batchError(b.errs)
}

// nested is the state of one batch inside the middleware.
type nested struct {
	p       *Producer
	opts    send.Options
	in      []*rocketmq.Message
	out     []*rocketmq.Message // what is sent
	sent    []rocketmq.SendResult
	sentErr []error
	refused error // nothing was sent

	res  []rocketmq.SendResult
	errs []error
}

// callsPerStack limits the nesting on one goroutine, because a stack overflow ends the process.
const callsPerStack = 10_000

// from calls the middleware for the messages from index i on.
func (b *nested) from(ctx context.Context, i int) {
	switch {
	case i == len(b.in):
		b.send(ctx)
	case i > 0 && i%callsPerStack == 0:
		onNewStack(func() { b.call(ctx, i) })
	default:
		b.call(ctx, i)
	}
}

// onNewStack calls f on another goroutine and waits for it. It passes on a panic or Goexit.
func onNewStack(f func()) {
	var returned bool
	var panicked any
	g := run.NewGroup(context.Background())
	g.Go(func(context.Context) {
		defer func() { panicked = recover() }()
		f()
		returned = true
	})
	g.Stop()
	if panicked != nil {
		panic(panicked)
	}
	if !returned {
		runtime.Goexit()
	}
}

// call calls the middleware for message i, which continues with the next message.
func (b *nested) call(ctx context.Context, i int) {
	passed := false
	b.res[i], b.errs[i] = b.p.middleware(func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
		if passed {
			return rocketmq.SendResult{}, fmt.Errorf("%w: middleware cannot send a message of a batch twice", rocketmq.ErrInvalidMessage)
		}
		passed = true
		k := len(b.out)
		b.out = append(b.out, m)
		b.from(ctx, i+1)
		if b.refused != nil {
			return rocketmq.SendResult{}, b.refused
		}
		return b.sent[k], b.sentErr[k]
	})(ctx, b.in[i])
	if !passed {
		b.from(ctx, i+1)
	}
}

func (b *nested) send(ctx context.Context) {
	if len(b.out) == 0 && len(b.in) > 0 {
		return // the middleware has sent or refused all of it
	}
	b.sent, b.sentErr, b.refused = b.p.pipe.SendBatch(ctx, b.out, b.opts)
	if b.sentErr == nil {
		b.sentErr = make([]error, len(b.out))
	}
}
