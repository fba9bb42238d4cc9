package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Place is a queue of a group at one server.
type Place struct {
	Addr   string
	Broker string // the name of the server's broker; the proxy forwards by it
	Group  string
	Topic  string
	ID     int32
	// OnReset, if set, gets the new offset when a [Runtime.Peek] uses up the announcement of a reset.
	OnReset func(next int64)
}

// noTag is a tag that no message has, so that a pull with it returns none.
const noTag = "__no_message__"

// Peek sends one pull that neither waits nor commits. It needs no more rights than consuming does,
// and the broker creates the group if it is configured to. The body has at most one record.
// Like any pull, it uses up the announcement of a pending reset of the group; see [Place.OnReset] and [AsTools].
func (r *Runtime) Peek(ctx context.Context, at Place, offset int64, exprType, expr string) (h wire.PullResponse, body []byte, err error) {
	h, f, err := r.peek(ctx, at, offset, exprType, expr)
	if err == nil && announcesReset(f) && at.OnReset != nil {
		at.OnReset(h.NextOffset)
		h, f, err = r.peek(ctx, at, offset, exprType, expr)
	}
	if err != nil {
		return h, nil, err
	}
	return h, f.Body, nil
}

func (r *Runtime) peek(ctx context.Context, at Place, offset int64, exprType, expr string) (h wire.PullResponse, f *wire.Frame, err error) {
	f, err = r.Exchange(ctx, at.Addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &wire.PullRequest{
		Group: []byte(at.Group), Topic: []byte(at.Topic), QueueID: at.ID, BrokerName: []byte(at.Broker), Offset: offset, MaxMsgs: 1,
		SysFlag: wire.PullSubscription, Subscription: []byte(expr), ExpressionType: []byte(exprType),
	}})
	if err != nil {
		return h, nil, err
	}
	switch f.Code {
	case wire.RespSuccess, wire.RespPullNotFound, wire.RespPullRetryImmediately, wire.RespPullOffsetMoved:
		err = h.DecodeExt(f)
		return h, f, err
	}
	return h, nil, r.RefusedAbout(at.Topic, wire.ReqPullMessage, at.Addr, f)
}

// PeekBounds returns the first offset of a queue and its end, see [Runtime.Peek].
func (r *Runtime) PeekBounds(ctx context.Context, at Place) (first, end int64, err error) {
	h, _, err := r.Peek(ctx, at, 0, wire.ExprTag, noTag)
	return h.MinOffset, h.MaxOffset, err
}

// PeekReset returns the new offset if the group has a pending reset, and else the end of the queue; see [Runtime.Peek].
func (r *Runtime) PeekReset(ctx context.Context, at Place, offset int64) (next, end int64, reset bool, err error) {
	h, f, err := r.peek(ctx, at, offset, wire.ExprTag, noTag)
	return h.NextOffset, h.MaxOffset, err == nil && announcesReset(f), err
}

func announcesReset(f *wire.Frame) bool {
	return f.Code == wire.RespPullOffsetMoved && string(f.Remark) == wire.RemarkOffsetReset
}

// AsTools calls peek for the group of admin tools, so that the group's members miss no reset. If a
// server refuses that, it calls peek for the group itself.
func AsTools(at Place, peek func(at Place) error) error {
	tools := at
	tools.Group = wire.GroupTools
	tools.OnReset = nil
	if err := peek(tools); err == nil || errors.Is(err, ErrTimeout) || errors.Is(err, ErrConnection) {
		return err
	}
	return peek(at)
}

// PeekFirst returns the first offset that pulls can read. lowest is the answer to GET_MIN_OFFSET, which
// is that of the commit log. Pulls of a compacted topic read the compaction log, which outlives it.
func (r *Runtime) PeekFirst(ctx context.Context, at Place, lowest int64) (int64, error) {
	if lowest <= 0 {
		return 0, nil
	}
	first, _, err := r.PeekBounds(ctx, at)
	return min(first, lowest), err
}

// PeekTimeBefore corrects found, the answer to SEARCH_OFFSET_BY_TIMESTAMP, which also knows only the
// commit log. See [Runtime.PeekFirst].
func (r *Runtime) PeekTimeBefore(ctx context.Context, at Place, millis, found, lowest int64) (int64, error) {
	if found > lowest {
		return found, nil
	}
	if first, err := r.PeekFirst(ctx, at, lowest); err != nil || first >= lowest {
		return found, err
	}
	return r.PeekTime(ctx, at, millis)
}

// CreateGroup makes a broker create the group, if it is configured to.
func (r *Runtime) CreateGroup(ctx context.Context, at Place) error {
	_, _, err := r.PeekBounds(ctx, at)
	return err
}

// PeekTime returns the offset of the first message that was stored at a time or later, or the end
// of the queue. It is a binary search with [Runtime.Peek].
func (r *Runtime) PeekTime(ctx context.Context, at Place, millis int64) (int64, error) {
	low, high, err := r.PeekBounds(ctx, at)
	if err != nil {
		return 0, err
	}
	for low < high {
		middle := low + (high-low)/2
		h, body, err := r.Peek(ctx, at, middle, wire.ExprTag, "*")
		if err != nil {
			return 0, err
		}
		var rec wire.Record
		switch _, err := wire.DecodeRecord(body, &rec); {
		case len(body) == 0 && h.NextOffset > middle: // it has expired meanwhile
			low = h.NextOffset
		case err != nil:
			return 0, fmt.Errorf("message at offset %d: %w", middle, err)
		case rec.StoreTime < millis:
			low = middle + 1
		default:
			high = middle
		}
	}
	return low, nil
}

// CallForGroup is [Runtime.Call] for requests about the offsets of a group. Brokers since 5.0
// refuse them (code 26) if the group does not exist. Then it is created, and the request repeated.
func (r *Runtime) CallForGroup(ctx context.Context, at Place, req *wire.Command) (*wire.Frame, error) {
	f, err := r.Exchange(ctx, at.Addr, req)
	if err == nil && f.Code == wire.RespSubscriptionGroupNotExist {
		_ = r.CreateGroup(ctx, at) // brokers create it even if they refuse the queue
		f, err = r.Exchange(ctx, at.Addr, req)
	}
	if err == nil && f.Code != wire.RespSuccess {
		return nil, r.RefusedAbout(at.Topic, req.Code, at.Addr, f)
	}
	return f, err
}
