package pop

import (
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// readTopic pops from all queues of a topic.
func (op *popOp) readTopic(t *topics.Topic, name []byte, retry byte, random uint32) {
	if t.ReadQueues <= 0 {
		return
	}
	n := uint32(t.ReadQueues)
	for i := range n {
		op.readQueue(t, name, retry, op.queueAt(i, n, random))
	}
}

// readQueue pops from a queue, unless another request is doing that. name is the topic's
// name.
func (op *popOp) readQueue(t *topics.Topic, name []byte, retry byte, queue int32) {
	s, k := op.s, queueKey{t.Name, op.group.Name, queue}
	if !s.locks.tryLock(k) {
		if !op.req.Order {
			op.resp.Rest += max(s.store.MaxOffset(t.Name, queue)-s.peekOffset(name, op.req.Group, t.Name, queue), 0)
		}
		return
	}
	count, size := op.count, len(op.buf)
	op.readLocked(k, name, retry)
	if op.count > count {
		s.cfg.Host.CountGot(t, k.group, int64(op.count-count), int64(len(op.buf)-size))
	}
	if s.locks.unlock(k) {
		s.polls.WakeReaders(k.place())
	}
}

// readLocked pops from a queue that the request has locked.
func (op *popOp) readLocked(k queueKey, name []byte, retry byte) {
	s, req := op.s, &op.req
	if s.cfg.LikeKVStore && op.count >= req.MaxMsgs {
		op.resp.Rest += max(s.store.MaxOffset(k.topic, k.queue)-s.peekOffset(name, req.Group, k.topic, k.queue), 0)
		return
	}
	offset := op.startOffset(k, name) // a reset ends the block
	if req.Order {
		if !s.cfg.Release.Has(release.AttemptIDs) {
			req.AttemptID = nil
		}
		if s.orders.blocked(k, req.AttemptID, req.InvisibleMillis) {
			return // the rest does not count: an ack wakes the requests that wait
		}
		offset = op.startOffset(k, name) // acks do not lock the queue, so the one that ended the block may have just come
	}
	if op.count >= req.MaxMsgs || op.full {
		op.resp.Rest += max(s.store.MaxOffset(k.topic, k.queue)-offset, 0)
		return
	}
	from := len(op.buf)
	get := store.GetRequest{Topic: name, QueueID: k.queue, Offset: offset, MaxMsgs: req.MaxMsgs - op.count}
	if op.want != nil && retry == wire.PopNormal {
		get.Filter = op.want // retried messages have passed it before
	}
	var res store.GetResult
	op.buf, res = s.store.Get(op.buf, get)
	switch res.Status {
	case store.OffsetTooSmall, store.OffsetOverflowBadly, store.OffsetFoundNull:
		// The queue does not have the offset: old files were removed, or the queue was
		// created again.
		offset, get.Offset = res.NextOffset, res.NextOffset
		s.cfg.Offsets.Commit(req.Group, name, k.queue, offset)
		op.buf, res = s.store.Get(op.buf, get)
	}
	switch {
	case from > 0 && len(op.buf) > maxAnswer && res.Count > 0 && !s.cfg.LikeApache:
		op.buf, op.full, res.NextOffset = op.buf[:from], true, offset
	case res.Count > 0:
		if !op.giveOut(k, name, retry, offset, from, &res) {
			return
		}
	case res.NextOffset > offset && (res.Status == store.NoMatchedMessage || res.Status == store.OffsetFoundNull || res.Status == store.MessageWasRemoving):
		s.cfg.Offsets.Commit(req.Group, name, k.queue, res.NextOffset)
	}
	op.resp.Rest += max(res.MaxOffset-res.NextOffset, 0)
}

// giveOut adds the messages that were read from a queue to the answer, and writes their
// checkpoint. If that fails they are left out, and it returns false.
func (op *popOp) giveOut(k queueKey, name []byte, retry byte, offset int64, from int, res *store.GetResult) bool {
	s, req := op.s, &op.req
	op.offsets = op.offsets[:0]
	for b := op.buf[from:]; len(b) > 0; {
		n, err := wire.DecodeRecord(b, &op.rec)
		if err != nil {
			s.cfg.Log.Error("a record cannot be read, so nothing is popped from its queue", "topic", k.topic, "queue", k.queue, "err", err)
			op.buf = op.buf[:from]
			return false
		}
		op.offsets = append(op.offsets, op.rec.QueueOffset)
		b = b[n:]
	}
	if req.Order {
		op.resp.OrderCounts = s.orders.popped(k, retry, string(req.AttemptID), op.resp.PopTime, req.InvisibleMillis, op.offsets, op.resp.OrderCounts)
		s.cfg.Offsets.Commit(req.Group, name, k.queue, offset)
	} else {
		op.ck = wire.PopCheckpoint{
			StartOffset: offset, PopTime: op.resp.PopTime, InvisibleMillis: req.InvisibleMillis, Count: res.Count, QueueID: k.queue,
			Topic: k.topic, Group: k.group, Broker: s.cfg.Broker, Diffs: op.ck.Diffs[:0],
		}
		for _, o := range op.offsets {
			op.ck.Diffs = append(op.ck.Diffs, int32(o-offset))
		}
		if put := s.putCheckpoint(&op.mem, op.resp.ReviveQueue, &op.ck, 0); !put.Status.Stored() {
			put.LogFailure(s.cfg.Log, "checkpoint not stored, so its messages are not returned", "topic", k.topic, "group", k.group, "why", reason(put))
			op.buf = op.buf[:from]
			op.resp.Rest += int64(res.Count)
			return false
		}
		if s.cfg.LikeKVStore {
			s.Pulled(k.topic, k.group, k.queue, res.NextOffset)
		} else {
			s.cfg.Offsets.Commit(req.Group, name, k.queue, res.NextOffset)
		}
	}
	op.resp.StartOffsets = wire.AppendPopStart(op.resp.StartOffsets, retry, k.queue, offset)
	op.resp.MsgOffsets = wire.AppendPopOffsets(op.resp.MsgOffsets, retry, k.queue, op.offsets)
	op.count += res.Count
	if retry != wire.PopNormal {
		op.restoreTopic(from, offset, retry)
	}
	return true
}

// restoreTopic gives retried messages the topic that was asked for, and the handle with
// which they are acknowledged.
func (op *popOp) restoreTopic(from int, start int64, retry byte) {
	op.spare = append(op.spare[:0], op.buf[from:]...)
	op.buf = op.buf[:from]
	rec := &op.rec
	h := wire.PopHandle{
		Start: start, PopTime: op.resp.PopTime, InvisibleMillis: op.req.InvisibleMillis, ReviveQueue: op.resp.ReviveQueue, Retry: retry,
		Broker: op.s.cfg.Broker,
	}
	for b := op.spare; len(b) > 0; {
		n, err := wire.DecodeRecord(b, rec)
		if err != nil {
			return // impossible: giveOut has decoded all of them
		}
		b = b[n:]
		h.QueueID, h.Offset = rec.QueueID, rec.QueueOffset
		op.mem.id = h.Append(op.mem.id[:0])
		op.mem.props = rec.Properties.Without(op.mem.props[:0], wire.PropPopCK)
		op.mem.props = wire.AppendProperty(op.mem.props, wire.PropPopCK, op.mem.id)
		// Without the handle, the consumer builds one itself, and needs the retry topic for that.
		if len(op.mem.props) <= wire.MaxProperties {
			rec.Properties = op.mem.props
			rec.Topic, rec.V2 = op.req.Topic, false
		}
		op.buf = wire.AppendRecord(op.buf, rec)
	}
}

// startOffset returns the offset at which a group continues in a queue. A group without an
// offset gets one, and a pending reset is applied.
func (op *popOp) startOffset(k queueKey, name []byte) int64 {
	s, req := op.s, &op.req
	off, ok, reset := s.cfg.Offsets.BeginPop(req.Group, name, k.queue)
	if s.cfg.LikeKVStore && !req.Order {
		if next, pulled := s.pulls.take(k); pulled {
			off, ok = next, true
			s.cfg.Offsets.Commit(req.Group, name, k.queue, off)
		}
	}
	if !ok {
		off = s.initialOffset(k, req.InitMode)
		s.cfg.Offsets.Commit(req.Group, name, k.queue, off)
		if req.InitMode != wire.PopFromMin && k.topic == op.topic.Name {
			op.started = append(op.started, k.queue)
		}
	}
	if reset {
		s.orders.clear(k)
	}
	return off
}

// initialOffset returns the offset at which a new group starts: that of the first
// message, or of the last one unless the queue is new.
func (s *Service) initialOffset(k queueKey, mode int32) int64 {
	// Load the end first, because an empty queue can fill right after the check for its first message.
	end := s.store.MaxOffset(k.topic, k.queue)
	if lo := s.cfg.FirstOffset(k.topic, k.queue); mode == wire.PopFromMin || wire.IsRetryTopic(k.topic) {
		return lo
	} else if lo <= 0 && s.store.MessageInMemory(k.topic, k.queue, 0) && s.cfg.Release.Has(release.POPReadsYoungQueues) {
		return 0
	}
	return max(end-1, 0)
}

// peekOffset returns the offset at which a group would continue in a queue. It changes
// nothing.
func (s *Service) peekOffset(name, group []byte, topic string, queue int32) int64 {
	if off, ok := s.cfg.Offsets.Offset(group, name, queue); ok {
		return off
	}
	return s.store.MinOffset(topic, queue)
}
