package producer

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// Producer sends messages to any number of topics. It is safe for concurrent use.
//
// # Retries and duplicates
//
// A failed send is retried, if possible at another broker; see [WithRetries]. An attempt that got no
// answer may have been stored all the same, so consumers can receive a message more than once. All
// copies have the same MessageView.ID. Another call of Send makes another ID.
//
// # Master down
//
// While a broker has no master, replicas take no messages. If the topic has no other
// broker, sends wait: they succeed if the master returns, or another one appears, before
// the deadline of their context and within [WithTimeout]. A longer timeout survives a
// longer outage. Otherwise the error is [rocketmq.ErrUnavailable] or
// [rocketmq.ErrConnection]. One-way messages may be lost when a master dies.
//
// # Order
//
// Messages with the same ShardingKey go to the same queue. They are stored in the order
// of the calls if each call begins after the previous one has returned.
//
// That includes asynchronous sends with the same key, or [To] the same queue, also across retries
// and while they wait for a route, a connection or a new master. One
// request for the key or queue is in flight at a time, and the messages that wait behind
// it go out as one batch. Each still has its own result, retries and context. Messages that
// cannot share a batch take one round trip each: those that [WithAutoBatch] names, very large
// ones, neighbors for different queues or of which only one is compressed, and all over gRPC.
//
// Send, SendBatch, SendOneway and Request first wait for the earlier asynchronous sends with their
// key or queue, but not for their callbacks. That counts towards their timeout. Concurrent calls
// do not wait for each other, and neither do different producers. So call [Producer.Flush] before a
// transaction of package txn that must follow asynchronous sends.
//
// If an asynchronous send fails, the sends that wait behind it fail with [rocketmq.ErrEarlierFailed]. That
// includes the end of its context. So do further calls until its callback begins. From then on they are sent, so
// stop sending the key in that callback, or repeat the messages there. Their callbacks follow in the order of the calls.
//
// While the broker of a key is down, its sends wait, and fail with a retryable error after their timeout. The
// key moves only when the broker is retired: when the topic is made read-only or deleted there, or after
// "rmq cluster forget". A broker that becomes read-only as a whole counts as down, except over gRPC.
// [WithKeepQueues] limits the wait.
//
// The order can break in these cases:
//
//   - An answer is lost. The message may be stored after later ones, possibly for the second time.
//   - A later message overtakes a one-way send without a key to the same queue.
//   - Queues are added or retired. Keys then move to other queues, and consumers may handle newer messages
//     before older ones.
//   - The client first uses the topic while a broker is read-only or the name servers do not list it. The client
//     does not know those queues, so keys move when the broker returns. The outbox of package sqlmq remembers them.
//
// The producer logs a warning if it repeats a message or moves keys. All producers of a topic must
// also map keys to queues in the same way; see [WithSelector].
type Producer struct {
	inside
	pipe       *send.Pipeline
	middleware Middleware       // nil: none
	trace      *msgtrace.Tracer // nil: none
	release    func()

	closing run.Once
}

// inside lets package txn build on a producer's pipeline. The alias keeps the field unexported.
type inside = send.Inside

// New returns a producer. It does no I/O. Closing the client closes the producer. All
// invalid options are reported together as [rocketmq.ErrInvalidOption].
func New(c *rocketmq.Client, opts ...Option) (*Producer, error) {
	h := bridge.Of(c)
	if h == nil {
		return nil, fmt.Errorf("%w: the client is nil", rocketmq.ErrInvalidOption)
	}
	cfg := defaultConfig()
	for _, o := range opts {
		if o != nil {
			o(&cfg)
		}
	}
	cfg.complete()
	if err := cfg.validate(h); err != nil {
		return nil, err
	}
	p := &Producer{middleware: chain(cfg.allMiddleware(h))}
	pipe := cfg.pipeline(h)
	if err := pipe.CheckGRPC(); err != nil && h.Runtime.OnlyGRPC() {
		return nil, err
	}
	if h.Trace != "" {
		p.trace = msgtrace.New(msgtrace.Config{Handle: h, Group: cfg.group, Role: msgtrace.Produce})
		pipe.Observe, pipe.ObserveDecision = p.trace.Observe, p.trace.ObserveDecision
	}
	if p.middleware != nil {
		pipe.Middleware = func(next send.Func) send.Func { return p.middleware(next) }
	}
	p.pipe = send.New(pipe)
	p.inside = send.Hide(p.pipe)
	release, err := h.Adopt(p.end, run.Grace)
	if err != nil {
		return nil, fmt.Errorf("producer: %w", errors.Join(err, p.end(context.Background())))
	}
	p.release = release
	return p, nil
}

// Send sends a message and waits until the broker has stored it. It returns when the
// broker has answered, when ctx ends, or after the total timeout ([WithTimeout]), which
// includes retries. In the last two cases the message may have been stored all the
// same.
//
// The error is [rocketmq.ErrInvalidMessage] if the message is invalid (see
// Message.Validate), and [rocketmq.ErrClosed] after Close. Otherwise it is a
// [*rocketmq.SendError], which lists all attempts and matches the errors that occurred:
// ErrTopicNotFound, ErrNoQueue, ErrNameServer, ErrBusy, ErrUnavailable, ErrConnection,
// ErrTimeout, ErrUnsupported, ErrInvalidMessage for a message that the broker or the proxy
// does not take, or a *rocketmq.BrokerError. With [rocketmq.ErrNotDurable] the result
// is complete, because the message was stored.
func (p *Producer) Send(ctx context.Context, m *rocketmq.Message, opts ...SendOption) (rocketmq.SendResult, error) {
	if p.middleware != nil {
		if !p.pipe.Enter() {
			return rocketmq.SendResult{}, rocketmq.ErrClosed
		}
		defer p.pipe.Leave()
		o := accepted(opts)
		if err := p.pipe.AwaitMiddleware(ctx, o, m); err != nil {
			return rocketmq.SendResult{}, err
		}
		return p.middleware(func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			return p.pipe.Send(ctx, m, o)
		})(ctx, m)
	}
	return p.pipe.Send(ctx, m, options(opts))
}

// Queues returns the queues of a topic that keys and selectors choose from, sorted by
// broker and id. They include those of brokers that are down.
// If the selector of [WithSelector] is selector.InRouteOrder or
// selector.InReverseRouteOrder, the brokers are in that order instead.
func (p *Producer) Queues(ctx context.Context, topic string) ([]rocketmq.Queue, error) {
	return p.pipe.Queues(ctx, topic)
}

// Close stops accepting messages, waits for the sends in progress and their callbacks,
// and leaves the producer group. The client stays open.
//
// If ctx ends first, Close returns an error, and the sends continue until their timeout or
// until the client is closed, which waits for their callbacks. If ctx has already ended when Close is
// called, Close still waits for up to 30 s, so a program can close everything with the
// context that stopped it. Close may be called more than once, also concurrently; all
// calls return the same error.
func (p *Producer) Close(ctx context.Context) error {
	ctx, cancel := run.Closing(ctx, run.Grace)
	defer cancel()
	return p.closing.Do(ctx, func() error {
		err := p.end(ctx)
		if err == nil || ctx.Err() == nil {
			p.release()
		} // else the client's Close waits for what is left
		return err
	})
}

// end closes everything that belongs to the producer.
func (p *Producer) end(ctx context.Context) error {
	err := p.pipe.Close(ctx)
	if p.trace != nil {
		p.trace.Close(ctx) // last: the sends have ended, and with them what is traced
	}
	return err
}
