package broker

import (
	"bytes"

	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker does not compact, and treats a topic with cleanup.policy=COMPACTION like any other. In a test
// cluster it imitates what clients see of such a topic at Apache 5.x before the first compaction: a single
// message without keys is refused, and one in a batch is stored, but pulls do not return it. Pulls read the
// compaction log, and all other requests the commit log, which may begin later.

// imitatesCompaction reports whether that applies to a topic.
func (b *core) imitatesCompaction(t *topics.Topic) bool {
	return b.cfg.ImitateCompaction && t.Attributes[wire.AttrCleanupPolicy] == wire.PolicyCompaction
}

// hasKeys reports whether a message has keys that are not blank.
func hasKeys(p wire.Properties) bool {
	keys, _ := p.Lookup(wire.PropKeys)
	return len(bytes.TrimSpace(keys)) > 0
}

// CompactedEnds returns the end of each queue of a topic, and nothing if the topic is not compacted.
func (b *Broker) CompactedEnds(topic string) map[wire.MessageQueue]int64 {
	ends := map[wire.MessageQueue]int64{}
	if t := b.topics.Lookup(topic); t != nil && b.imitatesCompaction(t) {
		for id := range t.Queues() {
			ends[wire.MessageQueue{Topic: topic, QueueID: id}] = b.store.MaxOffset(topic, id)
		}
	}
	return ends
}

// SetCommitLogStarts replaces the CommitLogStarts of the configuration. The map must not be changed.
func (b *Broker) SetCommitLogStarts(starts map[wire.MessageQueue]int64) { b.logStarts.Store(&starts) }

// commitLogStart returns the lowest offset of a queue in the commit log.
func (b *core) commitLogStart(topic string, queueID int32) int64 {
	return max(b.store.MinOffset(topic, queueID), b.imitatedStart(topic, queueID))
}

// offsetByTime is [store.Store.OffsetByTime] within the commit log.
func (b *Broker) offsetByTime(topic string, queueID int32, ms int64, upper bool) int64 {
	offset := b.store.OffsetByTime(topic, queueID, ms, upper)
	if !b.cfg.Has(release.ExactTimeSearch) { // the earlier of the two that may be nearest
		offset = max(b.store.OffsetByTime(topic, queueID, ms, false)-1, b.store.MinOffset(topic, queueID))
	}
	return max(offset, b.imitatedStart(topic, queueID))
}

func (b *core) imitatedStart(topic string, queueID int32) int64 {
	start := (*b.logStarts.Load())[wire.MessageQueue{Topic: topic, QueueID: queueID}]
	return min(start, b.store.MaxOffset(topic, queueID)) // the topic may have been created again
}
