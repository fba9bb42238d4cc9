package broker

import (
	"context"
	"fmt"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Queries for messages, by key: QUERY_MESSAGE (12), and by position in the commit log:
// VIEW_MESSAGE_BY_ID (33).
//
// Fields read: 12: topic, key, maxNum, beginTimestamp, endTimestamp, _UNIQUE_KEY_QUERY. If the last
// one is true, the key is a unique id, and maxNum is 32. 33: offset, the position.
//
// Answers: 12: 0 with the newest maxNum records, at most maxMsgsNumBatch, in the order of the log; 1
// malformed header; 22 no messages, with both extension fields 0. 33: 0 with the record; 1 malformed
// header, or no record at that position. If a record is left out because it is damaged, the remark is
// wire.RemarkDamaged, and the code is 1 unless there are others.
//
// For 12, Apache returns all messages with the key's hash and leaves the comparison to clients. Here the
// records have the topic and the key, and a store time within the range to the millisecond. No
// record is returned twice, and the body fits into the largest frame.
//
// 12 waits up to a second for the index, so it finds a message that was just sent. If the frame is too small, the
// oldest records are left out.

const (
	uniqueQueryMax = 32       // defaultQueryMaxNum
	queryHead      = 64 << 10 // room in a frame for the header
)

func (b *Broker) handleQuery(r *remoting.Request) {
	var req wire.QueryMessageRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	if req.UniqueKey {
		req.MaxNum = uniqueQueryMax
	}
	limit := b.cfg.MaxFrame
	if limit <= 0 {
		limit = wire.DefaultMaxFrame
	}
	ctx, cancel := context.WithTimeout(b.ctx, dispatchTimeout)
	defer cancel()
	_ = b.store.WaitIndexed(ctx) // an index that is far behind still has the older messages
	body, res := b.store.Query(nil, store.QueryRequest{
		Topic: []byte(req.Topic), Key: []byte(req.Key), Unique: req.UniqueKey,
		Begin: req.Begin, End: req.End, Max: req.MaxNum, MaxBytes: max(1, limit-queryHead),
	})
	resp := wire.QueryMessageResponse{IndexTime: res.IndexTime, IndexOffset: res.IndexPhy}
	switch body = b.readable(r, body); {
	case len(body) == 0 && res.Damaged > 0:
		r.Reply(wire.RespSystemError, wire.RemarkDamaged, nil, nil)
	case len(body) == 0:
		r.Reply(wire.RespQueryNotFound, "can not find message, maybe time range not correct", &resp, nil)
	case res.Damaged > 0:
		r.Reply(wire.RespSuccess, wire.RemarkDamaged, &resp, body)
	default:
		r.Reply(wire.RespSuccess, "", &resp, body)
	}
}

func (b *Broker) handleView(r *remoting.Request) {
	var req wire.ViewMessageRequest
	if malformed(r, req.DecodeExt(r.Frame())) || b.deniedMessage(r, acl.Browse, req.Offset) {
		return
	}
	rec, ok := b.store.ViewMessage(nil, req.Offset)
	if !ok && b.store.Damaged(req.Offset) {
		r.Reply(wire.RespSystemError, wire.RemarkDamaged, nil, nil)
		return
	}
	if !ok {
		r.Reply(wire.RespSystemError, "can not find message by the offset, "+strconv.FormatInt(req.Offset, 10), nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, rec)
}

// The units of a consume queue: QUERY_CONSUME_QUEUE (321). Fields read: those of
// wire.ConsumeQueueRequest.
//
// Answers: 0; 1 malformed, no message at the offset.
//
// Unlike Apache: an offset out of range is an error, and the number of units is limited.

// maxQueriedUnits keeps an answer below 1 MiB.
const maxQueriedUnits = 10_000

func (b *Broker) handleConsumeQueue(r *remoting.Request) {
	var req wire.ConsumeQueueRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	body := wire.ConsumeQueueUnits{
		MinOffset: b.store.MinOffset(req.Topic, req.QueueID), MaxOffset: b.store.MaxOffset(req.Topic, req.QueueID),
		Subscription: b.subscriptionOf(req.Group, req.Topic),
	}
	if req.Offset < body.MinOffset || req.Offset >= body.MaxOffset {
		malformed(r, fmt.Errorf("queue %d of topic %s has no message at offset %d: it begins at %d and ends before %d",
			req.QueueID, req.Topic, req.Offset, body.MinOffset, body.MaxOffset))
		return
	}
	for i := range int64(min(req.Count, maxQueriedUnits)) {
		u, ok := b.store.UnitAt(req.Topic, req.QueueID, req.Offset+i)
		if !ok {
			break
		}
		body.Units = append(body.Units, wire.ConsumeQueueUnit{Position: u.Phy, Size: u.Size, TagsCode: u.Tags})
	}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}
