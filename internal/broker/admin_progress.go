package broker

import (
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/pop"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Progress of groups: GET_CONSUME_STATS (208), QUERY_CONSUME_TIME_SPAN (303),
// GET_BROKER_CONSUME_STATS (317). Their cost is proportional to the size of the answer.
//
// Fields read: those of the wire headers.
//
// Answers: 0; 1 malformed; 17 303: no such topic.
//
// Unlike Apache: all three describe the queues that can be read; 317 has pull offsets. Expired
// messages do not count as lag, and retries count before the group has an offset for them.
//
// Also unlike Apache: rates are those of the last 10 s, not of a minute; messages are in flight from the next pull
// on; the extra field unacknowledged counts popped messages that are invisible. If the next message is gone, the
// delay in 303 is that of the oldest, where Apache returns the time since 1970. 317 fails with 1 if its answer
// exceeds 16 MiB, at about 100,000 queues.

func (b *Broker) handleConsumeStats(r *remoting.Request) {
	var req wire.ConsumeStatsRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	names := strings.FieldsFunc(req.TopicList, func(c rune) bool { return c == ';' })
	switch {
	case len(names) > 0:
	case req.Topic != "":
		names = b.stillConsumed(req.Group, []string{req.Topic})
	default:
		names = b.lagTopics(req.Group)
	}
	body := b.consumeStats(req.Group, b.pop.Unacknowledged(req.Group), names...)
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) handleBrokerConsumeStats(r *remoting.Request) {
	var req wire.BrokerConsumeStatsRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	body := wire.BrokerConsumeStats{BrokerAddr: b.Addr(), Groups: map[string][]wire.ConsumeStats{}}
	popped := b.pop.Unacknowledged("")
	size := 0 // an estimate, because growing a buffer of megabytes is slow
	for _, group := range b.groups.Names() {
		var list []wire.ConsumeStats
		for _, name := range b.lagTopics(group) {
			if t := b.topics.Lookup(name); t == nil || req.Ordered && !t.Order {
				continue
			}
			progress := b.consumeStats(group, popped, name)
			for _, o := range progress.Offsets {
				body.TotalLag += o.BrokerOffset - o.ConsumerOffset
				body.TotalInflight += o.PullOffset - o.ConsumerOffset
			}
			size += len(progress.Offsets) * (len(name) + len(b.cfg.Name) + 150)
			list = append(list, progress)
		}
		body.Groups[group] = list
	}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(make([]byte, 0, size)))
}

// topicsOf returns the topic that a request names, or if that is empty, those in which a group
// has offsets.
func (b *Broker) topicsOf(group, named string) []string {
	if named != "" {
		return []string{named}
	}
	return b.offsets.Topics(group)
}

// lagTopics returns the topics in which a group can be behind. Retries wait for it even if it has
// no offset for them yet.
func (b *Broker) lagTopics(group string) []string {
	names := b.offsets.Topics(group)
	if retry := wire.RetryTopic(group); !slices.Contains(names, retry) && b.store.MaxOffset(retry, 0) > 0 {
		names = append(names, retry)
	}
	return b.stillConsumed(group, names)
}

// stillConsumed removes the topics that the members of a group do not subscribe to. A group
// without members keeps all.
func (b *Broker) stillConsumed(group string, names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		s, _, online := b.clients.Find([]byte(group), []byte(name))
		if s == nil && online { // it may hold the retries of a topic that the group pops from
			s, _, _ = b.clients.Find([]byte(group), []byte(wire.PopNormalTopic(group, name)))
		}
		return s == nil && online
	})
}

// consumeStats returns the progress of a group in those of the topics that exist.
func (b *Broker) consumeStats(group string, popped map[pop.Queue]pop.Pending, names ...string) wire.ConsumeStats {
	out := wire.ConsumeStats{Offsets: map[wire.MessageQueue]wire.OffsetWrapper{}}
	for _, name := range names {
		t := b.topics.Lookup(name)
		if t == nil {
			continue
		}
		out.TPS += b.consumeRate(t, group)
		for id := range t.ReadQueues {
			pending := popped[pop.Queue{Topic: name, Group: group, ID: id}]
			out.Offsets[wire.MessageQueue{Topic: name, Broker: b.cfg.Name, QueueID: id}] = b.queueProgress(group, name, id, pending)
		}
	}
	return out
}

func (b *Broker) queueProgress(group, topic string, id int32, popped pop.Pending) wire.OffsetWrapper {
	off, _ := b.offsets.Offset([]byte(group), []byte(topic), id)
	first := b.store.MinOffset(topic, id)
	off = max(off, first)
	return wire.OffsetWrapper{
		BrokerOffset: b.store.MaxOffset(topic, id), ConsumerOffset: off,
		PullOffset:     max(b.offsets.PullOffset([]byte(group), []byte(topic), id), b.pop.PullEnd(topic, group, id), off),
		LastTimestamp:  max(b.store.StoreTimeAt(topic, id, off-1), 0),
		Unacknowledged: popped.Between(first, off).Count,
	}
}

func (b *Broker) handleTimeSpans(r *remoting.Request) {
	var req wire.GroupTopicRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	t := b.askedTopic(r)
	if t == nil {
		return
	}
	var body wire.ConsumeTimeSpans
	popped := b.pop.Unacknowledged(req.Group)
	for id := range t.ReadQueues {
		body.Spans = append(body.Spans, b.timeSpan(req.Group, t.Name, id, popped[pop.Queue{Topic: t.Name, Group: req.Group, ID: id}]))
	}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) timeSpan(group, topic string, id int32, popped pop.Pending) wire.QueueTimeSpan {
	timeAt := func(offset int64) int64 { return b.store.StoreTimeAt(topic, id, offset) }
	first := b.store.MinOffset(topic, id)
	next, _ := b.offsets.Offset([]byte(group), []byte(topic), id)
	s := wire.QueueTimeSpan{
		Queue: wire.MessageQueue{Topic: topic, Broker: b.cfg.Name, QueueID: id},
		First: timeAt(first), Last: timeAt(b.store.MaxOffset(topic, id) - 1), Consumed: timeAt(max(next-1, first)),
	}
	if popped = popped.Between(first, next); popped.Count > 0 { // a POP moves the offset at once
		next = min(next, popped.First)
	}
	if stored := timeAt(max(next, first)); stored >= 0 {
		s.Delay = max(b.clock.Now().UnixMilli()-stored, 0)
	}
	return s
}
