package pop

import (
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// deliver redelivers the messages of a checkpoint that are not acknowledged, and closes
// it. If one cannot be stored, the rest is tried again later.
func (r *revive) deliver(c *checkpoint, now int64) {
	s := r.s
	if c.fails > 0 && c.Acked&c.all == c.all {
		r.close(c)
		return
	}
	normal := wire.PopNormalTopic(c.Group, c.Topic)
	g := s.cfg.Groups.Lookup(c.Group)
	if g == nil || s.cfg.Topics.Lookup(normal) == nil {
		s.cfg.Log.Warn("popped messages are not redelivered because their topic or group was deleted", "topic", c.Topic, "group", c.Group)
		r.close(c)
		return
	}
	var redelivered []int64
	for i := range c.Len() {
		if c.Acked&(1<<i) != 0 {
			continue
		}
		res, found := r.redeliver(c, g, normal, c.Offset(i))
		if found && !res.Status.Stored() && res.Status != store.MessageIllegal && res.Status != store.PropertiesSizeExceeded {
			r.retryLater(c, now, res)
			break
		}
		if found && !res.Status.Stored() {
			s.cfg.Log.Error("skipping a popped message that cannot be redelivered", "topic", c.Topic, "queue", c.QueueID, "offset", c.Offset(i), "why", reason(res))
		}
		r.markAcked(c, i)
		redelivered = append(redelivered, c.Offset(i))
	}
	if len(redelivered) > 0 {
		// The ack keeps a restart, which reads the checkpoint again, from redelivering
		// them once more.
		a := wire.PopAck{
			Offset: -1, Offsets: redelivered, StartOffset: c.StartOffset, Group: c.Group, Topic: c.Topic, QueueID: c.QueueID, PopTime: c.PopTime, Broker: c.Broker,
		}
		if res := s.putAck(&r.mem, c.queue.id, &a); !res.Status.Stored() && !res.WrongRole() {
			s.cfg.Log.Warn("redelivered messages could not be acknowledged; a restart may redeliver them once more", "topic", c.Topic, "why", reason(res))
		}
	}
	if c.Acked&c.all == c.all {
		r.close(c)
	}
}

// retryLater makes a checkpoint wait.
func (r *revive) retryLater(c *checkpoint, now int64, res store.PutResult) {
	if c.fails == 0 {
		res.LogFailure(r.s.cfg.Log, "popped message not redelivered, trying again later", "topic", c.Topic, "queue", c.QueueID, "why", reason(res))
	}
	c.due = now + retry.Policy{}.Delay(c.fails).Milliseconds()
	c.fails++
	r.due.Fix(c)
}

// redeliver stores a copy of a message in the group's retry topic, or in its dead
// letters after the group's maximum of attempts, unless it is a dead letter already. If
// the message was removed with old files or with its topic, found is false.
func (r *revive) redeliver(c *checkpoint, g *wire.SubscriptionGroup, normal string, offset int64) (res store.PutResult, found bool) {
	at, u, ok := r.s.store.NextUnit(c.Topic, c.QueueID, offset)
	if !ok || at != offset || c.predates(u) {
		return res, false
	}
	counts := !c.Suspend || !r.s.cfg.Release.Has(release.UncountedGiveBacks)
	limited := r.s.cfg.Release == release.Bundled // Apache's brokers leave dead letters to consumers and proxies.
	found = r.s.store.Record(u, func(rec *wire.Record) {
		m := store.Message{
			Flag: rec.Flag, SysFlag: rec.SysFlag, ReconsumeTimes: rec.ReconsumeTimes, BornTime: rec.BornTime, Body: rec.Body, NoWait: true,
		}
		if counts {
			m.ReconsumeTimes++
		}
		if m.Body == nil {
			m.Body = []byte{}
		}
		r.mem.props = retryProperties(r.mem.props[:0], rec, c)
		dead := limited && counts && rec.ReconsumeTimes >= g.RetryMaxTimes && !wire.IsDLQTopic(normal)
		if dead {
			m.Topic = []byte(r.s.cfg.Host.DeadLetters(c.Group).Name)
			r.mem.props = deadLetterProperties(r.mem.props, rec, normal)
		} else {
			topic, queue := r.s.retryQueue(c.Group, c.Topic, c.QueueID)
			m.Topic, m.QueueID = []byte(topic), queue
		}
		m.Properties = r.mem.props
		if res = r.s.put(&m); res.Status.Stored() && counts {
			r.s.cfg.Host.CountFailure(normal, c.Group, dead)
		}
	})
	return res, found
}

// retryProperties appends the properties of a redelivered message: its own, and the
// time of its first POP.
func retryProperties(dst []byte, rec *wire.Record, c *checkpoint) []byte {
	var num [20]byte
	if _, ok := rec.Properties.Lookup(wire.PropFirstPopTime); ok && (rec.ReconsumeTimes > 0 || wire.IsRetryTopic(c.Topic)) {
		return rec.Properties.Without(dst)
	}
	dst = rec.Properties.Without(dst, wire.PropFirstPopTime)
	return wire.AppendProperty(dst, wire.PropFirstPopTime, strconv.AppendInt(num[:0], c.PopTime, 10))
}

// deadLetterProperties adds the origin of a dead letter, as for those that consumers
// send back.
func deadLetterProperties(p []byte, rec *wire.Record, normal string) []byte {
	if _, ok := rec.Properties.Lookup(wire.PropRetryTopic); !ok {
		p = wire.AppendProperty(p, wire.PropRetryTopic, normal)
	}
	if origin, _ := rec.Properties.Lookup(wire.PropOriginMessageID); len(origin) == 0 {
		p = wire.AppendProperty(p, wire.PropOriginMessageID, wire.AppendOffsetMsgID(nil, rec.StoreHost, rec.PhyOffset))
	}
	return p
}

// retryQueue returns the topic and the queue for redelivered messages of a queue.
func (s *Service) retryQueue(group, topic string, queue int32) (string, int32) {
	if !s.cfg.Priorities.RetryQueues {
		queue = 0
	}
	if wire.IsRetryTopic(topic) {
		return topic, queue
	}
	t := s.retryTopic(group, topic)
	return t.Name, max(min(queue, t.ReadQueues-1), 0)
}

// retryTopic returns the topic for redelivered messages of a topic. A missing one is
// created, and the group starts at its first messages.
func (s *Service) retryTopic(group, topic string) *topics.Topic {
	name := wire.PopRetryTopic(group, topic)
	if s.cfg.RetryV2 {
		name = wire.PopRetryTopicV2(group, topic)
	}
	if t := s.cfg.Topics.Lookup(name); t != nil {
		return t
	}
	queues := int32(1)
	if normal := s.cfg.Topics.Lookup(topic); normal != nil && s.cfg.Priorities.RetryQueues {
		queues = max(normal.Queues(), 1)
	}
	t := s.cfg.Host.RetryTopic(name, queues)
	for q := range queues {
		if _, ok := s.cfg.Offsets.Offset([]byte(group), []byte(name), q); !ok {
			s.cfg.Offsets.Commit([]byte(group), []byte(name), q, 0)
		}
	}
	return t
}

// foreign reports whether what looks like an old retry topic of a group, %RETRY%group_topic, is
// that of another group named group_topic. Without RetryV2 the two have to share it.
func (s *Service) foreign(group, topic string) bool {
	owner, retry := strings.CutPrefix(topic, wire.RetryPrefix)
	rest, similar := strings.CutPrefix(owner, group)
	return s.cfg.RetryV2 && retry && similar && strings.HasPrefix(rest, "_") && s.cfg.Groups.Lookup(owner) != nil
}
