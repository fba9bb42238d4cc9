package client

import (
	"cmp"
	"context"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's brokers take each pull for the work of its group. The pull uses up the announcement of a pending reset, and
// it counts in the group's metrics. While the group has no member at the broker, as behind a proxy, the broker also
// calculates the group's lag with the filter of that pull. So the group of admin tools sends the pulls that only look at
// a queue. The exception is a member whose next pull corrects all that, because the metrics would show the tools group as
// falling behind for as long as the broker remembers its pull.

// Place is a queue of a group at one server.
type Place struct {
	Addr   string
	Broker string // the name of the server's broker; the proxy forwards by it
	Group  string
	Topic  string
	ID     int32
	// ExprType and Expr are the filter of the pulls. By default it selects all messages.
	ExprType, Expr string
	// Pulled says that the caller is about to pull the queue as the group.
	Pulled bool
	// OnReset, if set, gets the new offset when a [Runtime.Peek] uses up the announcement of a reset.
	OnReset func(next int64)
}

// Unfiltered returns the place with a filter that selects all messages.
func (p Place) Unfiltered() Place {
	p.ExprType, p.Expr = "", ""
	return p
}

// Peek sends one pull that neither waits nor commits. It needs no more rights than consuming does. The body has at most
// one record. Peek pulls as the group of admin tools. It pulls as at.Group if at.Pulled is set, or the server refuses the tools.
func (r *Runtime) Peek(ctx context.Context, at Place, offset int64) (h wire.PullResponse, body []byte, err error) {
	if at.Pulled {
		return r.PeekAsGroup(ctx, at, offset)
	}
	denied := r.toolsDenied.Load()
	if !denied {
		tools := at
		tools.Group = wire.GroupTools
		h, f, err := r.peek(ctx, tools, offset)
		switch {
		case err == nil:
			return h, f.Body, nil
		case f == nil:
			return h, nil, err
		}
		denied = f.Code == wire.RespNoPermission
	}
	h, body, err = r.PeekAsGroup(ctx, at, offset)
	if denied && err == nil {
		r.toolsDenied.Store(true)
	}
	return h, body, err
}

// PeekAsGroup is [Runtime.Peek] for a pull that the broker has to take for one of the place's group.
func (r *Runtime) PeekAsGroup(ctx context.Context, at Place, offset int64) (h wire.PullResponse, body []byte, err error) {
	h, f, err := r.peek(ctx, at, offset)
	if err == nil && announcesReset(f) && at.OnReset != nil {
		at.OnReset(h.NextOffset)
		h, f, err = r.peek(ctx, at, offset)
	}
	if err != nil {
		return h, nil, err
	}
	return h, f.Body, nil
}

// peek also returns the frame of a refusal.
func (r *Runtime) peek(ctx context.Context, at Place, offset int64) (h wire.PullResponse, f *wire.Frame, err error) {
	f, err = r.Exchange(ctx, at.Addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &wire.PullRequest{
		Group: []byte(at.Group), Topic: []byte(at.Topic), QueueID: at.ID, BrokerName: []byte(at.Broker), Offset: offset, MaxMsgs: 1,
		SysFlag: wire.PullSubscription, Subscription: []byte(cmp.Or(at.Expr, "*")), ExpressionType: []byte(cmp.Or(at.ExprType, wire.ExprTag)),
	}})
	if err != nil {
		return h, nil, err
	}
	switch f.Code {
	case wire.RespSuccess, wire.RespPullNotFound, wire.RespPullRetryImmediately, wire.RespPullOffsetMoved:
		err = h.DecodeExt(f)
		return h, f, err
	}
	return h, f, r.RefusedAbout(at.Topic, wire.ReqPullMessage, at.Addr, f)
}

// PeekBounds returns the first offset of a queue and its end, see [Runtime.Peek].
func (r *Runtime) PeekBounds(ctx context.Context, at Place) (first, end int64, err error) {
	h, _, err := r.Peek(ctx, at, 0)
	return h.MinOffset, h.MaxOffset, err
}

// PeekReset pulls as the group. It returns the new offset if the group has a pending reset, and else the end of the queue.
func (r *Runtime) PeekReset(ctx context.Context, at Place, offset int64) (next, end int64, reset bool, err error) {
	h, f, err := r.peek(ctx, at, offset)
	return h.NextOffset, h.MaxOffset, err == nil && announcesReset(f), err
}

func announcesReset(f *wire.Frame) bool {
	return f.Code == wire.RespPullOffsetMoved && string(f.Remark) == wire.RemarkOffsetReset
}

// CreateGroup makes a broker create the group, if it is configured to. A pull does that even for a queue that the topic
// does not have, and the broker then refuses it before it has any other effect.
func (r *Runtime) CreateGroup(ctx context.Context, at Place) error {
	at.ID = wire.PopMarkQueue
	_, f, err := r.peek(ctx, at, 0)
	if f != nil && f.Code != wire.RespSubscriptionGroupNotExist {
		return nil
	}
	return err
}

// CallForGroup is [Runtime.Call] for a request that needs a group. Brokers since 5.0
// refuse it (code 26) if the group does not exist. Then it is created, and the request repeated.
func (r *Runtime) CallForGroup(ctx context.Context, at Place, req *wire.Command) (*wire.Frame, error) {
	f, err := r.Exchange(ctx, at.Addr, req)
	if err == nil && f.Code == wire.RespSubscriptionGroupNotExist {
		_ = r.CreateGroup(ctx, at) // The request reports it if the group is still missing.
		f, err = r.Exchange(ctx, at.Addr, req)
	}
	if err == nil && f.Code != wire.RespSuccess {
		return nil, r.RefusedAbout(at.Topic, req.Code, at.Addr, f)
	}
	return f, err
}
