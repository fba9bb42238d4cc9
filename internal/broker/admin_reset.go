package broker

import (
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Resetting offsets: INVOKE_BROKER_TO_RESET_OFFSET (222). Fields read: all of
// wire.ResetOffsetRequest.
//
// Answers: 0 with the new offsets; 1 malformed, offset out of range; 17 no such topic; 26 no such
// group.
//
// As in Apache 5.2 and later, members learn of the reset from the answer to their next pull (21).
// Pulls that wait are answered at once, and commits are ignored until then. With
// useServerSideResetOffset=false the members are notified instead, see admin_reset_push.go.
//
// Unlike Apache: without isForce a reset to a time never moves an offset forwards, as in 4.9; and a
// reset is repeated until its group is known to have it, see offsets.Table.BeginPull. All members of
// a broadcasting group get it, not only the first that pulls.

func (b *Broker) handleResetOffset(r *remoting.Request) {
	var req wire.ResetOffsetRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	if !b.cfg.ServerSideReset {
		b.pushReset(r, &req)
		return
	}
	t := b.topics.Lookup(req.Topic)
	if t == nil {
		r.Reply(wire.RespTopicNotExist, "topic "+req.Topic+" does not exist", nil, nil)
		return
	}
	if b.groups.Lookup(req.Group) == nil {
		r.Reply(wire.RespSubscriptionGroupNotExist, "group "+req.Group+" does not exist", nil, nil)
		return
	}
	from, to := int32(0), t.Queues()
	if req.OneQueue {
		if from, to = req.QueueID, req.QueueID+1; req.QueueID >= t.Queues() {
			malformed(r, fmt.Errorf("topic %s has no queue %d", t.Name, req.QueueID))
			return
		}
	}
	answer := wire.OffsetTable{Offsets: map[wire.MessageQueue]int64{}}
	moved := map[int32]int64{}
	for id := from; id < to; id++ {
		off, err := b.resetTarget(&req, id)
		if malformed(r, err) {
			return
		}
		had, known := b.offsets.Offset([]byte(req.Group), []byte(req.Topic), id)
		if byTime := !req.OneQueue || req.Offset == -1; byTime && known && off > had && !req.Force {
			off = had
		} else {
			moved[id] = off
		}
		answer.Offsets[wire.MessageQueue{Topic: t.Name, Broker: b.cfg.Name, QueueID: id}] = off
	}
	for id, off := range moved {
		b.resetQueue(req.Group, t.Name, id, off)
	}
	remark := b.resetBroadcasting(&req, moved)
	if !unconfirmed(r, b.saveNow(b.ctx, b.offsets)) {
		r.Reply(wire.RespSuccess, remark, nil, answer.AppendJSON(nil))
	}
}

// resetBroadcasting notifies the members of a broadcasting group. Each has offsets of its own, and
// the answer to a pull reaches only one of them. It returns the remark of the answer.
func (b *Broker) resetBroadcasting(req *wire.ResetOffsetRequest, moved map[int32]int64) (remark string) {
	g, _ := b.clients.Group(req.Group)
	if _, broadcasting, _ := b.clients.Find([]byte(req.Group), []byte(req.Topic)); !broadcasting || len(g.Members) < 2 {
		return ""
	}
	table := wire.OffsetTable{Offsets: map[wire.MessageQueue]int64{}}
	for id, off := range moved {
		table.Offsets[wire.MessageQueue{Topic: req.Topic, Broker: b.cfg.Name, QueueID: id}] = off
	}
	for _, m := range g.Members {
		b.notifyReset(m, req, table.AppendJSON(nil))
	}
	return wire.RemarkAllNotified
}

// resetQueue makes a group continue at an offset.
func (b *Broker) resetQueue(group, topic string, queueID int32, offset int64) {
	b.offsets.Reset([]byte(group), []byte(topic), queueID, offset)
	b.polls.Wake(longpoll.Place{Topic: topic, Group: group, Queue: queueID})
	b.pop.Reset(topic, group, queueID)
}

// resetTarget returns the new offset of a queue: the given one, the end of the queue for time -1,
// or the first message that is not older than the given time.
//
// A given offset must be in the queue or at its end. Apache also accepts the one after that.
func (b *Broker) resetTarget(req *wire.ResetOffsetRequest, queueID int32) (int64, error) {
	lo, hi := b.commitLogStart(req.Topic, queueID), b.store.MaxOffset(req.Topic, queueID)
	switch {
	case req.OneQueue && req.Offset != -1:
		if req.Offset < lo || req.Offset > hi {
			return 0, fmt.Errorf("offset %d is out of range: queue %d has offsets from %d to %d", req.Offset, queueID, lo, hi)
		}
		return req.Offset, nil
	case req.Timestamp < 0:
		return hi, nil
	}
	return b.offsetByTime(req.Topic, queueID, req.Timestamp, false), nil
}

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
