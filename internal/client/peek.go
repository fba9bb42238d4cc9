package client

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// CallForGroup is [Runtime.Call] for requests about the offsets of a group. Brokers
// since 5.0 refuse them (code 26) if the group does not exist, and create it with its
// first pull, if they are configured to. So CallForGroup pulls once and repeats the
// request.
func (r *Runtime) CallForGroup(ctx context.Context, addr, group, topic string, req *wire.Command) (*wire.Frame, error) {
	f, err := r.Exchange(ctx, addr, req)
	switch {
	case err != nil:
		return nil, err
	case f.Code == wire.RespSuccess:
		return f, nil
	}
	err = r.Refused(req.Code, addr, f)
	if f.Code != wire.RespSubscriptionGroupNotExist {
		return nil, err
	}
	end, endErr := r.Call(ctx, addr, &wire.Command{Code: wire.ReqGetMaxOffset, Ext: &wire.QueueRequest{Topic: topic}})
	if endErr != nil {
		return nil, err
	}
	var h wire.OffsetResponse
	if h.DecodeExt(end) != nil {
		return nil, err
	}
	// A pull at the end of the queue returns no messages.
	_, pullErr := r.Exchange(ctx, addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &wire.PullRequest{
		Group: []byte(group), Topic: []byte(topic), Offset: h.Offset, MaxMsgs: 1,
		SysFlag: wire.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte(wire.ExprTag),
	}})
	if pullErr != nil {
		return nil, err
	}
	return r.Call(ctx, addr, req)
}
