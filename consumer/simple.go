package consumer

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// Limits of the invisible duration, see [Simple.Receive]. Apache's brokers redeliver a
// message some seconds late.
const (
	MinInvisible = time.Second
	MaxInvisible = retrypolicy.MaxInvisible
)

// Simple receives messages on request, and the application acknowledges each of them.
// The brokers keep track of every message (POP), so any number of members can share a
// topic, however few queues it has, and there is no rebalance. Messages are not
// ordered. It corresponds to the SimpleConsumer of Apache's newer clients. It needs
// Apache RocketMQ 5.0 or later, and behind the proxy package grpcmq; otherwise the
// error is [rocketmq.ErrUnsupported].
//
// A received message is invisible to other members for the duration given to
// [Simple.Receive]. If it is not acknowledged by then, it is delivered again, with a
// higher Attempt. After all attempts ([WithMaxAttempts]) it goes to the dead-letter
// topic, %DLQ%group. So does a message whose body cannot be decompressed, at once.
// Messages received from a dead-letter topic have no limit, and are skipped if they
// cannot be decompressed.
//
// Apache's brokers (5.3.3) deliver a record without a body only once, and over gRPC not at all. Only a batch
// of another client can store one; the empty bodies that this module sends are not affected.
//
// A Simple has no cache and runs no handlers, so there is nothing to pause, limit or drain, and no Health.
// Each Ack is a request of its own, whose error is the application's to handle.
//
// All methods are safe for concurrent use.
type Simple struct {
	c     *pop.Consumer
	free  func() // lets the client have another consumer of the group
	drain time.Duration
}

// NewSimple returns a consumer for the client's cluster. It does no I/O; the first
// [Simple.Receive] joins the group. At least one [FromTopic] is needed. All invalid options
// are reported together, as [rocketmq.ErrInvalidOption]. A client can have one consumer of a
// group that is not closed.
//
// A new group starts at the earliest message, unless [StartFrom] says otherwise. The first Receive fixes
// that position for all queues.
func NewSimple(c *rocketmq.Client, group string, opts ...SimpleOption) (*Simple, error) {
	if c == nil {
		return nil, errNoClient
	}
	cfg := newConfig(c, group, opts, SimpleOption.applySimple)
	if len(cfg.topics) == 0 {
		cfg.fault("FromTopic", "no topic; at least one is needed")
	}
	cfg.checkPopStart("Simple")
	if err := cfg.err(); err != nil {
		return nil, err
	}
	h := bridge.Of(c)
	if err := cfg.needsRemoting(false); err != nil && h.Runtime.OnlyGRPC() {
		return nil, err
	}
	var subs []pop.Subscription
	for _, t := range cfg.topics {
		subs = append(subs, pop.Subscription{Topic: h.Runtime.Unwrap(t.topic), Expr: t.expr})
	}
	inner, err := pop.New(pop.Config{
		Runtime: h.Runtime, Group: group, Subscriptions: subs, FromEarliest: cfg.startOrDefault().Kind() == rocketmq.PositionEarliest,
		MaxAttempts: cfg.attempts, DrainTimeout: cfg.drain, Logger: h.Logger, Unsupported: cfg.needsRemoting(false),
		Adopt: func(end func(context.Context) error) (func(), error) { return h.Adopt(end, cfg.drain) },
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
	}
	free, err := h.ReserveGroup(group)
	if err != nil {
		return nil, err
	}
	return &Simple{inner, free, cfg.drain}, nil
}

// Receive returns messages and hides them from other members for the duration
// invisible, between [MinInvisible] and [MaxInvisible]. It returns at least one message
// and at most limit, but never more than 32, and fewer of large ones. Topics and brokers
// take turns. It stops decompressing bodies when they fill half of [rocketmq.WithCacheLimit],
// and the next call returns the rest. If there are no messages it waits for some. The errors are:
//
//   - the error of ctx when ctx ends, wrapped together with failures of brokers
//   - [rocketmq.ErrClosed] after Close
//   - [rocketmq.ErrTopicNotFound] or [rocketmq.ErrNameServer], if the first call finds
//     no route; you can call it again
//   - the brokers' answer if all of them refuse permanently, for example
//     [rocketmq.ErrUnsupported] or [rocketmq.ErrNoPermission]
//
// Other failures are retried. Receive may return up to half a second after the end of
// ctx, because messages that a broker is about to deliver would be hidden for nothing.
//
// In a topic with queue.type=BatchCQ, Apache's brokers may store a batch as one record,
// which they never deliver a second time. Receive returns its messages singly. This
// consumer keeps them until they are acknowledged and redelivers them itself; Close moves
// the remaining ones to the group's retry topic. They are lost if the process dies first,
// so prefer [Push] for such topics; the log warns of that.
// These brokers do not see the tags inside a batch.
func (s *Simple) Receive(ctx context.Context, limit int, invisible time.Duration) ([]*Received, error) {
	if limit < 1 {
		return nil, fmt.Errorf("%w: a limit of %d messages must be 1 or more", rocketmq.ErrInvalidOption, limit)
	}
	if err := checkInvisible(invisible); err != nil {
		return nil, err
	}
	got, err := s.c.Receive(ctx, limit, invisible)
	if len(got) == 0 {
		return nil, err
	}
	all := make([]Received, len(got))
	out := make([]*Received, len(got))
	for i, m := range got {
		all[i] = Received{m.View, m.Delivery}
		out[i] = &all[i]
	}
	return out, nil
}

func checkInvisible(d time.Duration) error {
	if d < MinInvisible || d > MaxInvisible {
		return fmt.Errorf("%w: to be invisible for %s is not between %s and %s", rocketmq.ErrInvalidOption, d, MinInvisible, MaxInvisible)
	}
	return nil
}

// AckAll acknowledges messages with one request for each broker; brokers before 5.1.3
// need one for each message. It returns nil, or a [BatchError] with one entry for each
// message, which is nil if the message is acknowledged. See [Received.Ack].
func (s *Simple) AckAll(ctx context.Context, msgs ...*Received) error {
	all := make([]*pop.Delivery, len(msgs))
	for i, m := range msgs {
		all[i] = m.d
	}
	if errs := s.c.AckAll(ctx, all); errs != nil {
		return BatchError(errs)
	}
	return nil
}

// Close ends waiting calls of Receive with [rocketmq.ErrClosed] and leaves the group.
// Calls that a broker is already answering still return their messages. If ctx has no
// deadline, or has already ended, the drain timeout applies. Messages can still be
// acknowledged as long as the client is open. Further calls return the same error.
//
// Over gRPC, Close spends up to three quarters of its time waiting for the polls in flight, and gives back
// their messages. At Apache's proxy a poll lasts 5 s if there is no message.
// With either protocol, Close warns if a broker has not confirmed the start position.
func (s *Simple) Close(ctx context.Context) error {
	ctx, cancel := run.Closing(ctx, s.drain)
	defer cancel()
	defer s.free()
	return s.c.Close(ctx)
}

// Received is a message returned by [Simple.Receive]. Its Attempt is the broker's count
// of deliveries. The message must not be changed. Methods are safe for concurrent use.
type Received struct {
	*rocketmq.MessageView
	d *pop.Delivery
}

// Ack acknowledges the message, so that it is not delivered again. After the deadline
// the error is [rocketmq.ErrHandle]: the message has been or will be delivered again.
// After any other error the message may or may not be acknowledged, and you can call
// Ack again. Acknowledging a message twice does nothing. After a failed
// [Received.Extend] the message may be delivered again although Ack returns nil.
func (r *Received) Ack(ctx context.Context) error { return r.d.Ack(ctx) }

// Extend sets how long the message stays invisible from now on, between [MinInvisible]
// and [MaxInvisible]. This can be longer or shorter than before. Errors are those of
// Ack.
//
// If the response is lost, the broker may have extended the time all the same. Only the
// response has the handle that is valid from then on, so the message is delivered again
// even if a later Ack returns nil.
func (r *Received) Extend(ctx context.Context, invisible time.Duration) error {
	if err := checkInvisible(invisible); err != nil {
		return err
	}
	return r.d.Extend(ctx, invisible)
}

// Deadline returns when the message becomes visible to other members, by the local
// clock.
func (r *Received) Deadline() time.Time { return r.d.Deadline() }
