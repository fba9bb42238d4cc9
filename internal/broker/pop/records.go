package pop

import (
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Records of the revive topic: checkpoints and acks. They have Apache's bodies, tags
// and unique keys. Apache's broker stores them in the timer first, and in the revive
// topic when they are due; here they go to the revive topic at once. So
// TIMER_DELIVER_MS, from which Apache's revive service derives the time that the topic
// has reached, is the time at which they are stored.
//
// Brokers of both kinds can continue with each other's records, but messages that are invisible at that moment may be
// delivered early or again. Checkpoints end with their topic or their group's offsets, and do not apply to a new one
// of the same name.

// scratch is memory for building records.
type scratch struct {
	body, props, id []byte
}

// flagChanged is the flag of a record whose checkpoint comes from a change of the invisible time, not from a POP.
const flagChanged = 1

// putCheckpoint stores a checkpoint, and tells the revive service when it is due.
func (s *Service) putCheckpoint(m *scratch, queue int32, ck *wire.PopCheckpoint, flag int32) store.PutResult {
	m.body = ck.AppendJSON(m.body[:0])
	m.id = s.appendID(m.id[:0], ck.Topic, ck.QueueID, ck.Group, ck.PopTime, ck.Broker, ck.StartOffset)
	m.id = append(append(m.id, '@'), wire.PopTagCheckpoint...)
	res := s.putRecord(m, queue, wire.PopTagCheckpoint, flag)
	if res.Status.Stored() {
		s.revive.runner.Expect(ck.ReviveTime())
	}
	return res
}

// putAck stores the acknowledgement of one message or of several.
func (s *Service) putAck(m *scratch, queue int32, a *wire.PopAck) store.PutResult {
	tag := wire.PopTagAck
	if a.Offsets != nil {
		tag = wire.PopTagBatchAck
	}
	m.body = a.AppendJSON(m.body[:0])
	m.id = s.appendID(m.id[:0], a.Topic, a.QueueID, a.Group, a.PopTime, a.Broker, a.Offset)
	m.id = append(append(m.id, '@'), wire.PopTagAck...)
	return s.putRecord(m, queue, tag, 0)
}

// appendID appends the unique key of a record, without its tag.
func (s *Service) appendID(b []byte, topic string, queue int32, group string, popTime int64, broker string, offset int64) []byte {
	b = append(append(b, topic...), '@')
	b = append(strconv.AppendInt(b, int64(queue), 10), '@')
	b = append(strconv.AppendInt(b, offset, 10), '@')
	b = append(append(b, group...), '@')
	b = append(strconv.AppendInt(b, popTime, 10), '@')
	return append(b, broker...)
}

func (s *Service) putRecord(m *scratch, queue int32, tag string, flag int32) store.PutResult {
	now := s.now()
	var num [20]byte
	m.props = wire.AppendProperty(m.props[:0], wire.PropUniqKey, m.id)
	m.props = wire.AppendProperty(m.props, wire.PropTags, tag)
	m.props = wire.AppendProperty(m.props, wire.PropTimerDeliverMs, strconv.AppendInt(num[:0], now, 10))
	msg := store.Message{
		Topic: s.revives, QueueID: queue, Flag: flag, BornTime: now, Body: m.body, Properties: m.props, NoWait: true,
	}
	return s.put(&msg)
}

// put stores a message of the service itself.
func (s *Service) put(m *store.Message) store.PutResult {
	res, _ := s.store.Put(m, nil)
	s.cfg.Host.CountPut(m.Topic, res)
	if res.Status.Stored() {
		s.cfg.Offsets.DependOn(res.End) // a POP moves offsets past messages that only the checkpoint stands for
	}
	return res
}

func (s *Service) now() int64 { return s.clock.Now().UnixMilli() }

// reason returns why a message was not stored.
func reason(res store.PutResult) string {
	if res.Err != nil {
		return res.Status.String() + ": " + res.Err.Error()
	}
	return res.Status.String()
}
