package producer

import (
	"context"

	"github.com/gorocketmq/rocketmq"
)

// SendAsync sends a message and calls done with the outcome. Timeouts, retries and
// errors are those of [Producer.Send]. The message must not be changed before done is
// called.
//
// SendAsync usually returns immediately. It blocks, for at most the total timeout,
// while too many sends are in progress ([WithMaxInFlight], [WithMaxInFlightBytes]) or
// the connection is congested.
//
// done is called exactly once, even if the message is invalid or the producer is
// closed, and never on the goroutine of the caller. The callbacks of a producer are
// called one after another. A callback should return quickly, because it delays the
// others. It may call SendAsync, but that call blocks until its timeout if too many sends
// are in progress. If it panics or calls runtime.Goexit, as t.Fatal does, that is logged, and the other callbacks run.
//
// A deadline of ctx applies to the whole send. If ctx is cancelled, the producer makes
// no further attempts, but still waits for the answer to a request that it has sent, so
// that done learns what happened to the message.
//
// A message may wait behind earlier ones with its sharding key or queue (see Order at
// [Producer]). It fails if one of them does. Its total timeout starts again whenever the broker stores
// one of them, so a long line alone fails no send. A deadline of ctx is not extended.
func (p *Producer) SendAsync(ctx context.Context, m *rocketmq.Message, done func(rocketmq.SendResult, error), opts ...SendOption) {
	p.pipe.SendAsync(ctx, m, options(opts), done)
}

// SendOneway sends a message without waiting for an answer. A nil error means that the
// message was passed to a connection, not that the broker has stored it. Use it only
// for messages that may be lost, for example metrics. A message with a sharding key or lite topic
// does wait for the answer, because the next one could overtake it otherwise; use [Producer.SendAsync] for those.
// Others may be stored in any order. A refusal, for example of too long a delay, goes
// unnoticed over remoting, and is only logged over gRPC.
//
// SendOneway blocks until earlier asynchronous sends with its key have ended, it has found a
// broker and the connection accepts the message, for at most the total timeout.
// Over gRPC it also blocks while 256 one-way messages or 8 MiB are in flight; a larger message goes on its own.
// [Producer.Flush] waits until the message is written, or over gRPC until the proxy has responded.
func (p *Producer) SendOneway(ctx context.Context, m *rocketmq.Message, opts ...SendOption) error {
	if p.middleware != nil {
		if !p.pipe.Enter() {
			return rocketmq.ErrClosed
		}
		defer p.pipe.Leave()
		o := accepted(opts)
		if err := p.pipe.AwaitMiddleware(ctx, o, m); err != nil {
			return err
		}
		_, err := p.middleware(func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			return rocketmq.SendResult{}, p.pipe.SendOneway(ctx, m, o)
		})(ctx, m)
		return err
	}
	return p.pipe.SendOneway(ctx, m, options(opts))
}

// Flush waits until all asynchronous sends that began before it have ended, including
// their callbacks, and until one-way messages are written. It sends messages that
// [WithLinger] delays. Flush returns an error if ctx ends first. It must not be called
// from a callback.
func (p *Producer) Flush(ctx context.Context) error {
	return p.pipe.Flush(ctx)
}
