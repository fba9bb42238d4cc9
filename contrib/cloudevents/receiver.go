package cermq

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/cloudevents/sdk-go/v2/binding"
	"github.com/cloudevents/sdk-go/v2/event"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// Receiver is a protocol.Receiver and protocol.Opener on top of a push consumer.
// It treats results and malformed events like [Handler].
type Receiver struct {
	push       *consumer.Push
	deliveries chan *delivery
	inbound    atomic.Pointer[context.Context] // of OpenInbound
	stopped    chan struct{}
}

// NewReceiver returns a member of group that receives all events of topic. It does no I/O.
// Options and errors are those of [consumer.NewPush].
func NewReceiver(c *rocketmq.Client, group, topic string, opts ...consumer.PushOption) (*Receiver, error) {
	r := &Receiver{deliveries: make(chan *delivery), stopped: make(chan struct{})}
	subscription := consumer.Subscribe(topic, selector.All(), Handler(r.deliver))
	push, err := consumer.NewPush(c, group, append([]consumer.PushOption{subscription}, opts...)...)
	if err != nil {
		return nil, err
	}
	r.push = push
	return r, nil
}

// OpenInbound runs the consumer until ctx ends or its client is closed; see
// [consumer.Push.Run]. It can be called once. StartReceiver of a CloudEvents client calls it.
func (r *Receiver) OpenInbound(ctx context.Context) error {
	if !r.inbound.CompareAndSwap(nil, &ctx) {
		return errors.New("cermq: a Receiver can be opened only once; create a new one")
	}
	defer close(r.stopped)
	return r.push.Run(ctx)
}

// Ready waits until the consumer has its queues; see [consumer.Push.Ready].
func (r *Receiver) Ready(ctx context.Context) error { return r.push.Ready(ctx) }

// Health returns the state of the consumer; see [consumer.Push.Health].
func (r *Receiver) Health() consumer.Health { return r.push.Health() }

// Receive waits for an event, which the caller must finish. The error is io.EOF when ctx
// has ended or the consumer has stopped.
//
// Once the context of OpenInbound has ended, Receive goes on until the consumer has
// drained. Otherwise the events on their way to Receive would hold up the shutdown.
func (r *Receiver) Receive(ctx context.Context) (binding.Message, error) {
	done := ctx.Done()
	for {
		select {
		case d := <-r.deliveries:
			return d, nil
		case <-r.stopped:
			return nil, io.EOF
		case <-done:
			if !r.draining() {
				return nil, io.EOF
			}
			done = nil
		}
	}
}

func (r *Receiver) draining() bool {
	ctx := r.inbound.Load()
	return ctx != nil && (*ctx).Err() != nil
}

// deliver passes e to Receive and waits for its result.
func (r *Receiver) deliver(ctx context.Context, e event.Event) error {
	d := &delivery{EventMessage: (*binding.EventMessage)(&e), ctx: ctx, result: make(chan error, 1)}
	select {
	case r.deliveries <- d:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Returning at the end of ctx would free a slot of the consumer while the application's
	// function still runs, and would drop its result.
	return <-d.result
}

// delivery is a binding.MessageWrapper and a binding.MessageContext.
type delivery struct {
	*binding.EventMessage
	ctx    context.Context
	result chan error
}

func (d *delivery) GetWrappedMessage() binding.Message { return d.EventMessage }

func (d *delivery) Context() context.Context { return d.ctx }

func (d *delivery) Finish(result error) error {
	select {
	case d.result <- result:
	default: // the first result counts
	}
	return nil
}
