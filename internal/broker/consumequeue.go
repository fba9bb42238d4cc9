package broker

import (
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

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
