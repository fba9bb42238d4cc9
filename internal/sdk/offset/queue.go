package offset

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// None stands for an offset that does not exist.
const None = -1

// A Queue makes the requests about one queue, at one server and in the name of one group.
type Queue struct {
	rt    *client.Runtime
	at    client.Place
	limit time.Duration // of each request; 0: that of its context, else the request timeout
}

// At returns the queue at a place.
func At(rt *client.Runtime, at client.Place) Queue { return Queue{rt: rt, at: at} }

// Within limits each request, even if its context allows more.
func (q Queue) Within(limit time.Duration) Queue {
	q.limit = limit
	return q
}

// State says whether a group has an offset.
type State uint8

// The states.
const (
	Missing State = iota
	Stored
	// ZeroOrMissing is the response 0 of a broker that gives it for both.
	ZeroOrMissing
	// young is Missing in a queue that is known to begin at 0.
	young
)

// Committed is a group's offset in a queue.
type Committed struct {
	Offset int64 // None if it is missing
	State  State
	Server release.Release // that has responded, unless the offset is missing
}

// Committed returns the group's offset. Only brokers before 5.0 report [ZeroOrMissing].
func (q Queue) Committed(ctx context.Context) (Committed, error) { return q.committed(ctx, true) }

// CommittedOrYoung is like Committed, but lets the broker respond with 0 for a young queue in which the group has
// no offset. A queue is young while its first message is in memory. Apache's clients read it from its beginning.
func (q Queue) CommittedOrYoung(ctx context.Context) (Committed, error) {
	return q.committed(ctx, false)
}

func (q Queue) committed(ctx context.Context, exact bool) (Committed, error) {
	offset, server, err := q.ask(ctx, wire.ReqQueryConsumerOffset, &wire.QueryOffsetRequest{
		Group: q.at.Group, Topic: q.at.Topic, QueueID: q.at.ID, BrokerName: q.at.Broker, HasSetZero: exact,
	})
	switch {
	case refusedWith(err, rocketmq.CodeQueryNotFound):
		return Committed{Offset: None}, nil
	case err != nil || offset < 0:
		return Committed{Offset: None}, err
	case offset == 0 && !(exact && server.Has(release.ExactOffsets)):
		return Committed{State: ZeroOrMissing, Server: server}, nil
	}
	return Committed{Offset: offset, State: Stored, Server: server}, nil
}

// A table has the offsets of a group at a broker, by topic and queue id.
type table map[string]map[int32]int64

// allCommitted returns all offsets of the group at the broker. This is the only way in which a broker
// before 5.0 tells a stored 0 from none. The response has the offsets of all groups, and may be large.
func (q Queue) allCommitted(ctx context.Context) (table, error) {
	f, err := q.call(ctx, &wire.Command{Code: wire.ReqGetAllConsumerOffset})
	if err != nil {
		return nil, err
	}
	all, err := wire.DecodeConsumerOffsets(f.Body)
	own := make(table)
	for key, offsets := range all.Offsets {
		if topic, ok := strings.CutSuffix(key, "@"+q.at.Group); ok {
			own[topic] = offsets
		}
	}
	return own, err
}

// Commit sets the group's offset, and waits for the broker.
func (q Queue) Commit(ctx context.Context, offset int64) error { return q.commit(ctx, offset, false) }

// CommitForward is like Commit, but the bundled broker keeps a higher offset. Apache's brokers store any.
func (q Queue) CommitForward(ctx context.Context, offset int64) error {
	return q.commit(ctx, offset, true)
}

func (q Queue) commit(ctx context.Context, offset int64, onlyForward bool) error {
	req := &wire.Command{Code: wire.ReqUpdateConsumerOffset, Ext: &wire.UpdateOffsetRequest{
		Group: q.at.Group, Topic: q.at.Topic, QueueID: q.at.ID, BrokerName: q.at.Broker, Offset: offset, OnlyForward: onlyForward,
	}}
	_, err := q.call(ctx, req)
	if !refusedWith(err, rocketmq.CodeGroupNotExist) {
		return err
	}
	_ = q.rt.CreateGroup(ctx, q.at) // Brokers since 5.0 need the group. The commit reports it if that is still missing.
	_, err = q.call(ctx, req)
	return err
}

// End returns the offset after the last message.
func (q Queue) End(ctx context.Context) (int64, error) {
	end, _, err := q.ask(ctx, wire.ReqGetMaxOffset, q.request())
	return end, err
}

// FirstInLog returns the offset of the first message in the commit log. A compacted topic may have earlier ones.
func (q Queue) FirstInLog(ctx context.Context) (int64, error) {
	first, _, err := q.ask(ctx, wire.ReqGetMinOffset, q.request())
	return first, err
}

func (q Queue) request() *wire.QueueRequest {
	return &wire.QueueRequest{Topic: q.at.Topic, QueueID: q.at.ID, BrokerName: q.at.Broker}
}

// Pulled returns the queue for a caller that is about to pull it; see [client.Place].
func (q Queue) Pulled() Queue {
	q.at.Pulled = true
	return q
}

// ask makes a request whose response is an offset.
func (q Queue) ask(ctx context.Context, code int32, header wire.ExtEncoder) (int64, release.Release, error) {
	f, err := q.call(ctx, &wire.Command{Code: code, Ext: header})
	if err != nil {
		return 0, release.Unknown, err
	}
	var h wire.OffsetResponse
	err = h.DecodeExt(f)
	return h.Offset, release.Of(f), err
}

func (q Queue) call(ctx context.Context, req *wire.Command) (f *wire.Frame, err error) {
	switch {
	case q.at.Addr == "":
		return nil, client.ErrNoAddress
	case q.limit > 0:
		f, err = q.rt.ExchangeWithin(ctx, q.limit, q.at.Addr, req)
	default:
		f, err = q.rt.Exchange(ctx, q.at.Addr, req)
	}
	if err != nil {
		return nil, err
	}
	if f.Code != wire.RespSuccess {
		return nil, q.rt.RefusedAbout(q.at.Topic, req.Code, q.at.Addr, f)
	}
	return f, nil
}

func refusedWith(err error, code rocketmq.Code) bool {
	refusal, ok := errors.AsType[*rocketmq.BrokerError](err)
	return ok && refusal.Code == code
}
