package send

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Recall asks the broker that stores a delayed message not to deliver it, and returns
// the id of the message. Retries go to the same broker.
func (p *Pipeline) Recall(ctx context.Context, topic, handle string) (id string, err error) {
	if !p.gate.Enter() {
		return "", rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	if handle == "" {
		return "", fmt.Errorf("%w: the handle is empty; a send has one only with DelayFor or DeliverAt, at brokers since %s", rocketmq.ErrNotRecallable, release.Recall.Since())
	}
	r := recall{masterRequest: masterRequest{p, p.rt.Wrap(topic), p.deadline(ctx)}, text: handle}
	if r.handle, err = wire.ParseRecallHandle(handle); err != nil {
		return "", fmt.Errorf("%w: %w", rocketmq.ErrNotRecallable, err)
	}
	if r.handle.Topic != r.topic {
		return "", fmt.Errorf("%w: the handle is of topic %q, not of %q", rocketmq.ErrNotRecallable, p.rt.Unwrap(r.handle.Topic), topic)
	}
	if err := r.run(ctx, r.attempt); err != nil {
		return "", fmt.Errorf("producer: recall of message %s of topic %q: %w", r.handle.MessageID, topic, err)
	}
	return r.id, nil
}

// recall is a recall in progress.
type recall struct {
	masterRequest
	text   string
	handle wire.RecallHandle
	id     string // of the message, after success
}

// attempt sends one request.
func (r *recall) attempt(ctx context.Context, by time.Time) result {
	addr, err := r.master(ctx)
	if err != nil {
		return result{err: err, ignored: true}
	}
	c, err := r.connect(ctx, addr, by)
	if err != nil {
		return result{err: err, ignored: true}
	}
	f, err := r.p.rt.CallOn(ctx, c, by, &wire.Command{Code: wire.ReqRecallMessage, Ext: &wire.RecallRequest{
		Group: string(r.p.encoder.group), Topic: r.topic, Handle: r.text, BrokerName: r.handle.Broker,
	}})
	if err != nil {
		return result{err: err, ignored: errors.Is(err, remoting.ErrGoAway)}
	}
	if f.Code == wire.RespSuccess {
		var resp wire.RecallResponse
		if err := resp.DecodeExt(f); err != nil {
			return result{err: fmt.Errorf("recalled, but the broker's answer cannot be read: %w", err), final: true}
		}
		r.id = resp.MsgID
		return result{}
	}
	refused := &rocketmq.BrokerError{Op: wire.RequestName(wire.ReqRecallMessage), Addr: addr, Code: rocketmq.Code(f.Code), Remark: string(f.Remark)}
	switch f.Code {
	case wire.RespNoPermission:
		return result{err: fmt.Errorf("the broker takes no recalls, recallMessageEnable is off: %w", refused)}
	case wire.RespSlaveNotAvailable:
		// Of a send this code means that the message is stored.
		return result{err: fmt.Errorf("%w: the broker is a replica: %v", rocketmq.ErrUnavailable, refused), ignored: true}
	}
	return result{err: refused, ignored: true}
}

// master returns the address of the broker that stores the message.
func (r *recall) master(ctx context.Context) (string, error) {
	rt, err := r.p.rt.Route(ctx, r.topic)
	if err != nil {
		return "", r.p.rt.WhyNotFound(ctx, r.topic, err)
	}
	if addr := rt.MasterOf(r.handle.Broker); addr != "" {
		return addr, nil
	}
	if rt, err = r.p.rt.FetchRoute(ctx, r.topic); err != nil {
		return "", err
	}
	if addr := rt.MasterOf(r.handle.Broker); addr != "" {
		return addr, nil
	}
	return "", fmt.Errorf("%w: broker %q, which holds the message, has no master in the topic's route", rocketmq.ErrUnavailable, r.handle.Broker)
}
