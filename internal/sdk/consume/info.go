package consume

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// stackLimit bounds the goroutine dump that a broker can ask for.
const stackLimit = 1 << 20

// allStacks returns more than a response holds, so that the calls that hang are found among many goroutines.
func allStacks() []byte { return run.Stacks(64 * stackLimit) }

// runningInfo describes the consumer for admin tools, with every field that Java's clients
// fill in, as far as it exists here. Properties are named as the fields of Java's
// DefaultMQPushConsumer; own are those of the mode.
func (c *core) runningInfo(stacks []byte, own map[string]string) []byte {
	c.member.Asked()
	now := time.Now()
	info := wire.RunningInfo{
		Properties:    c.properties(),
		Subscriptions: c.HeartbeatData().Subscriptions,
		Queues:        make(map[wire.MessageQueue]wire.ProcessQueueInfo),
		Status:        make(map[string]wire.ConsumeStatus),
	}
	maps.Copy(info.Properties, own)
	for _, t := range c.topics.all() {
		info.Status[t.wireName] = t.stats.status(now)
	}
	for _, q := range c.queues() {
		info.Queues[q.topic.wireQueue(q.key)] = q.info()
	}
	info.Stack = string(stacks[:min(len(stacks), stackLimit)])
	return info.AppendJSON(nil)
}

func (c *core) properties() map[string]string {
	var servers []string
	for _, s := range c.cfg.Runtime.Health() {
		if s.NameServer {
			servers = append(servers, s.Addr)
		}
	}
	limits := new(cache.Limits)
	if all := c.topics.all(); len(all) > 0 {
		limits = &all[0].limits
	}
	return map[string]string{
		wire.InfoNameserver: strings.Join(servers, ";"), wire.InfoOrderly: strconv.FormatBool(c.role.orderly), wire.InfoPoolSize: "0",
		wire.InfoType: c.role.consumeType, wire.InfoVersion: "V5_3_3", wire.InfoStart: strconv.FormatInt(c.epoch.UnixMilli(), 10),

		roster.InfoKey: c.cfg.Runtime.Roster().Report(),

		"consumerGroup": string(c.groupWire), "messageModel": c.role.model, "consumeFromWhere": c.HeartbeatData().From,
		"allocateMessageQueueStrategy": c.role.strategy, "pullBatchSize": strconv.Itoa(readahead.UsualPage),
		"pullThresholdForQueue":      strconv.FormatInt(limits.Messages.Load(), 10),
		"pullThresholdSizeForQueue":  strconv.FormatInt(limits.Bytes.Load()>>20, 10), // MiB
		"consumeConcurrentlyMaxSpan": strconv.FormatInt(limits.Span.Load(), 10),
	}
}

// info is the queue's state as a broker wants it.
func (q *queue) info() wire.ProcessQueueInfo {
	q.mu.Lock()
	defer q.mu.Unlock()
	cur := q.cursor
	if cur == nil {
		return wire.ProcessQueueInfo{CommitOffset: q.stored, Locked: q.ordered() && q.lease.Held(), LastLockTime: millis(q.lease.Status().GrantedAt)}
	}
	_, doneAt := cur.Progress()
	i := wire.ProcessQueueInfo{
		CommitOffset: cur.resumeOffsetLocked(), CachedMiB: int32(cur.Bytes() >> 20),
		LastPullTime: millis(cur.status.answeredAt), LastConsumeTime: millis(doneAt),
	}
	cached, begun := cur.Unfinished(false), cur.Unfinished(true)
	if !q.ordered() {
		cached = append(cached, begun...)
	} else { // Java's ordered consumer counts what a handler has as a transaction
		i.Locked, i.LastLockTime = q.lease.Held(), millis(q.lease.Status().GrantedAt)
		i.TransactionCount, i.TransactionMin, i.TransactionMax = extent(begun)
	}
	i.CachedCount, i.CachedMinOffset, i.CachedMaxOffset = extent(cached)
	return i
}

func extent(offsets []int64) (n int32, first, last int64) {
	if len(offsets) == 0 {
		return 0, 0, 0
	}
	return int32(len(offsets)), slices.Min(offsets), slices.Max(offsets)
}

// millis is 0 for no time.
func millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
