package pop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// liteTransport is the [transport] and [poller] for the lite topics at a broker.
type liteTransport struct{ remotingTransport }

// start has nothing to do. The group gets its offsets when names are added.
func (liteTransport) start(context.Context, broker) error { return nil }

func (t liteTransport) poll(ctx context.Context, x *target, addr string, p client.Poll) ([]*Delivery, error) {
	c := t.c
	sent := time.Now()
	req := &wire.PopLiteRequest{
		ClientID: c.cfg.Runtime.SessionID(c.group), Group: c.group, Topic: p.Topic, MaxMsgs: int32(p.Limit),
		InvisibleMillis: p.Invisible.Milliseconds(), AttemptID: p.Attempt, BornTime: wire.PopNeverLate,
	}
	if x.clockKnown.Load() { // the wait counts from the born time
		req.PollMillis, req.BornTime = client.PollTime.Milliseconds(), sent.UnixMilli()+x.clockAhead.Load()
	}
	f, err := c.cfg.Runtime.ExchangeWithin(ctx, client.PollTime+c.cfg.Runtime.RequestTimeout(), addr, &wire.Command{Code: wire.ReqPopLiteMessage, Ext: req})
	if errors.Is(err, wire.ErrFrame) {
		c.mu.Lock()
		x.sizes.noteOversized(p.Limit, c.maxFrame, p.Invisible)
		c.mu.Unlock()
	}
	if err != nil {
		return nil, err
	}
	if f.Code != wire.RespSuccess && f.Code != wire.RespPollingTimeout && f.Code != wire.RespPollingFull {
		return nil, refusal(wire.ReqPopLiteMessage, addr, f)
	}
	var h wire.PopResponse
	err = h.DecodeLiteExt(f) // a poll that seems too old gets no fields
	now := time.Now()
	x.clockAhead.Store(h.PopTime - now.UnixMilli())
	x.clockKnown.Store(err == nil && h.PopTime > 0)
	switch {
	case f.Code != wire.RespSuccess:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("answer to a poll: %w", err)
	case now.Sub(sent) > underWay: // it has waited
		sent = now.Add(-underWay)
	}
	got, err := c.decode(x, &h, f.Body, sent)
	if err != nil {
		c.log.Error("cannot decode received messages, they will be delivered again", "topic", x.topic.name, "broker", x.broker, "err", err)
	}
	return got, nil
}

// ack sends its requests without waiting for each other, because brokers take no batches for lite topics.
func (t liteTransport) ack(ctx context.Context, all []*Delivery) []error {
	rt := t.c.cfg.Runtime
	ctx, cancel := rt.Limited(ctx)
	defer cancel()
	by, _ := ctx.Deadline()
	addr, err := t.c.master(all[0].topic, all[0].Queue.Broker)
	if err != nil {
		return slices.Repeat([]error{err}, len(all))
	}
	conn, err := rt.Conn(ctx, addr)
	if err != nil {
		return slices.Repeat([]error{err}, len(all))
	}
	errs, answers := make([]error, len(all)), make([]func(context.Context) (*wire.Frame, error), len(all))
	for i, d := range all {
		answers[i], errs[i] = conn.BeginCall(ctx, by, "", d.command(wire.ReqAckMessage, wire.AckRequest{}))
	}
	for i, d := range all {
		if errs[i] != nil {
			continue
		}
		var f *wire.Frame
		if f, errs[i] = answers[i](ctx); errs[i] == nil && f.Code != wire.RespSuccess {
			errs[i] = d.explain(rt.Refused(wire.ReqAckMessage, addr, f))
		}
	}
	return errs
}
