package pop

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// unreadEvery is how often brokers are asked for retries that this consumer does not get.
const unreadEvery = time.Minute

// watchUnread warns of retries that this consumer does not get, whenever there are more than before. A consumer
// without handlers does not read the retry topic of pulls, and an ordered one not that of POP.
func (c *receiver) watchUnread(ctx context.Context) {
	warned := make(map[[2]string]int64) // by broker and topic
	for {
		asked := make(map[[2]string]bool)
		for _, t := range c.topics {
			unread := []string{wire.RetryTopic(c.group)}
			remedy := "rmq group move-retries " + c.cfg.Group
			if c.ordered {
				remedy = "run a consumer.Pop without InOrder in the group until they are handled"
				unread = wire.PopRetryTopics(c.group, t.wireName)
			}
			for _, at := range c.brokersOf(t) {
				for _, topic := range unread {
					key := [2]string{at.broker, topic}
					if asked[key] {
						continue
					}
					asked[key] = true
					n, err := c.countUnread(ctx, at, topic)
					if errors.Is(err, rocketmq.ErrNoPermission) {
						c.log.Debug("cannot look for retries that this consumer does not read", "err", err)
						return
					}
					if err == nil && n > warned[key] {
						c.log.Warn("retries of the group wait in a topic that this consumer does not read", "topic", topic, "broker", at.broker,
							"messages", n, "remedy", remedy)
					}
					if err == nil {
						warned[key] = n
					}
				}
			}
		}
		if !clock.Sleep(ctx, clock.Real(), unreadEvery) {
			return
		}
	}
}

// warnCompacted warns if a group that is at the beginning of a topic misses messages that only the compaction log has.
func (c *receiver) warnCompacted(ctx context.Context, at broker) error {
	var missed atomic.Bool
	err := eachQueue(ctx, at.queues, func(ctx context.Context, id int32) error {
		p := c.place(at, id)
		lowest, err := c.queue(at, id).FirstInLog(ctx)
		if err != nil || lowest <= 0 {
			return err
		}
		if committed, err := c.committed(ctx, at, p.Topic, id); err != nil || committed > lowest {
			return err
		}
		p.Group = wire.GroupTools // the KV store would continue POPs after a pull of the group itself
		first, err := offset.At(c.cfg.Runtime, p).FirstToPull(ctx, lowest)
		if err == nil && first < lowest {
			missed.Store(true)
		}
		return err
	})
	if missed.Load() {
		c.log.Warn("the compaction log has older messages, which brokers do not pop", "topic", at.topic.name, "broker", at.broker,
			"remedy", "read the topic with a consumer that pulls")
	}
	return err
}

// countUnread returns the group's lag in a topic at a broker, or 0 if a member subscribes to it.
func (c *receiver) countUnread(ctx context.Context, at broker, topic string) (lag int64, err error) {
	// Brokers leave topics without a subscriber out of the statistics of a group.
	f, err := c.cfg.Runtime.Exchange(ctx, at.addr, &wire.Command{Code: wire.ReqGetTopicStatsInfo, Ext: &wire.TopicRequest{Topic: topic}})
	if err != nil {
		return 0, err
	}
	if f.Code != wire.RespSuccess {
		return 0, c.cfg.Runtime.BrokerError(wire.ReqGetTopicStatsInfo, at.addr, f.Code, string(f.Remark))
	}
	stats, err := wire.DecodeTopicStats(f.Body)
	if err != nil {
		return 0, err
	}
	for q, o := range stats.Offsets {
		if o.MaxOffset <= o.MinOffset {
			continue
		}
		offset, err := c.committed(ctx, at, topic, q.QueueID)
		if err != nil {
			return 0, err
		}
		lag += max(o.MaxOffset-max(offset, o.MinOffset), 0)
	}
	if lag == 0 || c.ordered {
		return lag, nil
	}
	f, err = c.cfg.Runtime.Call(ctx, at.addr, &wire.Command{Code: wire.ReqGetConsumerConnectionList, Ext: &wire.GroupRequest{Group: c.group}})
	if err != nil {
		return 0, err
	}
	members, err := wire.DecodeConsumerConnection(f.Body)
	if _, subscribed := members.Subscriptions[topic]; subscribed && len(members.Connections) > 1 {
		return 0, err
	}
	return lag, err
}
