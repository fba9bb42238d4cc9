package send

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Request is a message that expects a reply. The caller sends it and then waits,
// without another goroutine. It must end with [Request.Wait] or [Request.Abandon].
type Request struct {
	p        *Pipeline
	id       string // correlation id
	expected *client.ExpectedReply
	began    time.Time
	deadline time.Time
}

// NewRequest prepares for a reply. The reply must arrive before the deadline of ctx, or
// within the total timeout if ctx has none.
func (p *Pipeline) NewRequest(ctx context.Context) (*Request, error) {
	if p.open.Err() != nil {
		return nil, rocketmq.ErrClosed
	}
	now := time.Now()
	q := &Request{p: p, id: uuid.NewV4().String(), began: now, deadline: now.Add(p.cfg.Total)}
	if d, ok := ctx.Deadline(); ok {
		q.deadline = d
	}
	q.expected = p.rt.ExpectReply(q.id)
	return q, nil
}

// Send sends m as the request. Middleware may call it more than once; the first
// reply counts.
func (q *Request) Send(ctx context.Context, m *rocketmq.Message, o Options) (rocketmq.SendResult, error) {
	p := q.p
	if err := p.validate(m); err != nil {
		return rocketmq.SendResult{}, p.Reject(ctx, err, m)
	}
	if m.ReplyTo != nil {
		return rocketmq.SendResult{}, p.Reject(ctx, fmt.Errorf("%w: topic %q: a reply cannot be a request", rocketmq.ErrInvalidMessage, m.Topic), m)
	}
	if err := p.ensureKnown(ctx, m, Options{By: q.deadline}, p.rt.EnsureKnown); err != nil {
		return rocketmq.SendResult{}, err
	}
	if rt, ok := p.rt.CachedRoute(p.rt.Wrap(m.Topic)); ok && rt.Proxied {
		return rocketmq.SendResult{}, p.Reject(ctx, rt.NotThroughProxy("a request that expects a reply"), m)
	}
	var room [160]byte
	var number [20]byte
	ttl := max(time.Until(q.deadline).Milliseconds(), 1)
	props := wire.AppendProperty(room[:0], wire.PropCorrelationID, q.id)
	props = wire.AppendProperty(props, wire.PropReplyToClient, p.rt.ClientID())
	o.Extra = wire.AppendProperty(props, wire.PropTTL, strconv.AppendInt(number[:0], ttl, 10))
	o.By = q.deadline
	o.expectsReply = true
	return p.Send(ctx, m, o)
}

// Wait returns the reply, or an error that says why there is none. res and err are the
// outcome of the send, as the middleware returns it.
func (q *Request) Wait(ctx context.Context, topic string, res rocketmq.SendResult, err error) (*rocketmq.MessageView, error) {
	if err != nil && !errors.Is(err, rocketmq.ErrNotDurable) {
		return q.end(func() error { return q.notSent(topic, err) })
	}
	late := time.NewTimer(time.Until(q.deadline))
	defer late.Stop()
	why := rocketmq.ErrTimeout
	select {
	case r := <-q.expected.C():
		return q.p.reply(r)
	case <-late.C:
	case <-ctx.Done():
		if c := context.Cause(ctx); !errors.Is(c, context.DeadlineExceeded) {
			why = c
		}
	case <-q.p.open.Done():
		why = rocketmq.ErrClosed
	}
	return q.end(func() error {
		stored := "it was stored as message " + res.MessageID + " in queue " + res.Queue.String()
		if res.MessageID == "" {
			stored = "the middleware says that it was sent"
		}
		return fmt.Errorf("producer: no reply to the request to topic %q within %s; %s: %w",
			topic, time.Since(q.began).Round(time.Millisecond), stored, why)
	})
}

// end stops waiting, unless the reply has already arrived.
func (q *Request) end(why func() error) (*rocketmq.MessageView, error) {
	if q.expected.Cancel() {
		return nil, why()
	}
	return q.p.reply(<-q.expected.C())
}

// notSent returns the error of a request whose send failed. It says whether the message
// may have been stored.
func (q *Request) notSent(topic string, err error) error {
	var se *rocketmq.SendError
	if !errors.As(err, &se) {
		return err // invalid, or an error of the middleware
	}
	stored := "it was not stored"
	for _, a := range se.Attempts {
		var refused *rocketmq.BrokerError
		if !errors.As(a.Err, &refused) && !errors.Is(a.Err, rocketmq.ErrUnavailable) {
			stored = "it may have been stored all the same"
		}
	}
	text := fmt.Sprintf("producer: the request to topic %q could not be sent; %s", topic, stored)
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, rocketmq.ErrTimeout) {
		return fmt.Errorf("%s: %w: %w", text, rocketmq.ErrTimeout, err) // the deadline of the caller
	}
	return fmt.Errorf("%s: %w", text, err)
}

// reply converts the reply and tells the broker whether that succeeded.
func (p *Pipeline) reply(r *client.Reply) (*rocketmq.MessageView, error) {
	h := &r.Head
	body, err := p.inflater.Inflate(r.Body, h.SysFlag)
	r.Answer(err)
	if err != nil {
		return nil, fmt.Errorf("producer: the reply cannot be read: %w", err)
	}
	props := wire.AppendProperty([]byte(h.Properties), wire.PropArriveTime, strconv.FormatInt(r.Arrived.UnixMilli(), 10))
	v := &rocketmq.MessageView{
		Topic:     p.rt.Unwrap(h.Topic),
		Body:      body,
		Queue:     rocketmq.Queue{Topic: p.rt.Unwrap(h.Topic), ID: int(h.QueueID)},
		BornAt:    time.UnixMilli(h.BornTime),
		StoredAt:  time.UnixMilli(h.StoreTime),
		BornHost:  hostOf(h.BornHost),
		StoreHost: hostOf(h.StoreHost),
		Attempt:   int(h.ReconsumeTimes) + 1,
	}
	var keys []string
	view.Properties(v, string(props), &keys)
	return v, nil
}

// hostOf parses an address as brokers write it, with or without a leading slash. It
// returns the zero value if s is not an address.
func hostOf(s string) netip.AddrPort {
	a, _ := netip.ParseAddrPort(strings.TrimPrefix(s, "/"))
	return a
}

// Abandon ends a request without waiting for the reply.
func (q *Request) Abandon() {
	if !q.expected.Cancel() {
		(<-q.expected.C()).Answer(nil)
	}
}
