package broker

import (
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Copying the offsets of one group to another: CLONE_GROUP_OFFSET (314). Fields read: those of
// wire.CloneOffsetsRequest.
//
// Answers: 0 after the offsets are saved, also if there are none; 1 malformed; 26 the other group
// does not exist and cannot be created.
//
// Unlike Apache: the copy is a reset, so members of the other group follow it instead of
// overwriting it. Without a topic all topics but those for retries are copied; Apache copies none.

func (b *Broker) handleCloneOffsets(r *remoting.Request) {
	var req wire.CloneOffsetsRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	if g, created := b.groups.Get([]byte(req.To)); g == nil {
		r.Reply(wire.RespSubscriptionGroupNotExist, "group "+req.To+" does not exist; create it first", nil, nil)
		return
	} else if created {
		b.groupCreated(req.To)
	}
	names := b.topicsOf(req.From, req.Topic)
	if !req.Offline {
		names = b.stillConsumed(req.From, names)
	}
	for _, name := range names {
		t := b.topics.Lookup(name)
		if t == nil || t.Retry && req.Topic == "" {
			continue
		}
		for id := range t.Queues() {
			if off, ok := b.offsets.Offset([]byte(req.From), []byte(name), id); ok {
				b.resetQueue(req.To, name, id, off)
			}
		}
	}
	if !unconfirmed(r, b.saveNow(b.ctx, b.groups, b.offsets)) {
		r.Reply(wire.RespSuccess, "", nil, nil)
	}
}
