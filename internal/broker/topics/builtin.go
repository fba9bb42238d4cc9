package topics

import "github.com/gorocketmq/rocketmq/internal/wire"

// Builtin says which topics a new broker has.
type Builtin struct {
	Cluster, Broker string
	AutoCreate      bool  // TBW102, the template of new topics, exists
	DefaultQueues   int32 // of TBW102
	Journal         bool  // the topic with the metadata of an elected group exists
	TraceTopic      bool  // RMQ_SYS_TRACE_TOPIC exists
	ClusterTopic    bool  // the topic with the name of the cluster can be used
	BrokerTopic     bool  // the topic with the name of the broker can be used
}

// AddBuiltin adds the topics that a new broker of 5.3 has, unless they exist. It removes
// TBW102 if topics are no longer created automatically, so that name servers stop offering
// it. Name servers of 5.x refuse a first registration with a single topic; these topics
// also avoid that.
func (t *Table) AddBuiltin(b Builtin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.builtin[b.Cluster], t.builtin[b.Broker] = true, true
	t.builtin[wire.ReplyTopic(b.Cluster)] = true
	for name := range t.builtin {
		if old := t.topics[name]; old != nil {
			t.put(old.TopicConfig, old) // it is a system topic now
		}
	}
	fresh, changed := len(t.topics) == 0, false
	for _, cfg := range b.topics() {
		old := t.topics[cfg.Name]
		// A saved table may have TBW102 with other settings.
		if old == nil || cfg.Name == wire.TopicDefault && !equal(&old.TopicConfig, &cfg) {
			t.put(cfg, old)
			changed = true
		}
	}
	if !b.AutoCreate && t.topics[wire.TopicDefault] != nil {
		delete(t.topics, wire.TopicDefault)
		changed = true
	}
	t.revision.Add(1)
	if changed && !fresh {
		t.noteChange()
	}
}

// topics returns the topics with their initial configuration.
func (b *Builtin) topics() []wire.TopicConfig {
	const rw = wire.PermRead | wire.PermWrite
	usable := func(on bool) int32 {
		if on {
			return wire.PermInherit | rw
		}
		return wire.PermInherit
	}
	topic := func(name string, queues, perm int32) wire.TopicConfig {
		return wire.TopicConfig{Name: name, ReadQueues: queues, WriteQueues: queues, Perm: perm, FilterType: wire.FilterSingleTag}
	}
	list := []wire.TopicConfig{
		topic(wire.TopicSelfTest, 1, rw),
		topic(wire.TopicBenchmark, 1024, rw),
		topic(b.Cluster, 16, usable(b.ClusterTopic)),
		topic(b.Broker, 1, usable(b.BrokerTopic)),
		topic(wire.TopicOffsetMoved, 1, rw),
		topic(wire.TopicSchedule, 18, rw),
		topic(wire.ReplyTopic(b.Cluster), 1, rw),
		topic(wire.ReviveTopic(b.Cluster), 8, rw),
		topic("rmq_sys_SYNC_BROKER_MEMBER_"+b.Broker, 1, wire.PermInherit),
		topic(wire.TopicHalf, 1, rw),
		topic(wire.TopicOpHalf, 1, rw),
		topic(wire.TopicTimer, 1, rw),
	}
	if b.Journal {
		list = append(list, topic(wire.TopicJournal, 2, wire.PermRead))
	}
	if b.TraceTopic {
		list = append(list, topic(wire.TopicTrace, 1, rw))
	}
	if b.AutoCreate {
		list = append(list, topic(wire.TopicDefault, b.DefaultQueues, wire.PermInherit|rw))
	}
	return list
}
