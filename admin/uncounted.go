package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// findUncounted sets [GroupLag.Uncounted]. A broker reports a group's lag only for the topics in which the group
// has offsets at that broker, so each broker is asked about the topics that it has left out.
func findUncounted(ctx context.Context, rt *client.Runtime, brokers brokerSet, lags []GroupLag) error {
	found, err := gather(ctx, "looking for messages that no lag counts", brokers, func(ctx context.Context, broker, addr string) ([]uncountedQueue, error) {
		return uncountedAt(ctx, rt, broker, addr, topicsLeftOut(lags, brokers, broker))
	})
	for _, u := range found {
		u.lag.Uncounted = append(u.lag.Uncounted, u.queue)
	}
	for _, l := range lags {
		slices.SortFunc(l.Uncounted, rocketmq.Queue.Compare)
	}
	return err
}

// uncountedQueue is a queue whose messages are missing from a lag.
type uncountedQueue struct {
	lag   *GroupLag
	queue rocketmq.Queue
}

// topicsLeftOut returns, for each topic, the groups that have offsets in it only at other brokers.
func topicsLeftOut(lags []GroupLag, brokers brokerSet, broker string) map[string][]*GroupLag {
	leftOut := map[string][]*GroupLag{}
	for i := range lags {
		l := &lags[i]
		if slices.Contains(l.Stale, broker) { // a slave may only lack the offsets
			continue
		}
		counted := map[string]bool{}
		for _, q := range l.Queues {
			topic := q.Queue.Topic
			_, physical := brokers[q.Queue.Broker] // false in a static topic, whose lag covers all its brokers
			if physical && !wire.IsRetryTopic(topic) && !isLightQueue(topic) && topic != l.LiteParent {
				counted[topic] = counted[topic] || q.Queue.Broker == broker
			}
		}
		for topic, isCounted := range counted {
			if !isCounted {
				leftOut[topic] = append(leftOut[topic], l)
			}
		}
	}
	return leftOut
}

// uncountedAt returns the queues of these topics that have messages at a broker, once for each group.
func uncountedAt(ctx context.Context, rt *client.Runtime, broker, addr string, leftOut map[string][]*GroupLag) ([]uncountedQueue, error) {
	topics := slices.Collect(maps.Keys(leftOut))
	if len(topics) > 2*maxParallel { // the broker probably lacks most of them, and one request tells which
		all, err := query(ctx, rt, addr, wire.ReqGetAllTopicConfig, nil, wire.DecodeTopicConfigs)
		if err == nil {
			topics = slices.DeleteFunc(topics, func(topic string) bool {
				_, exists := all.Topics[rt.Wrap(topic)]
				return !exists
			})
		}
	}
	return collect(ctx, topics, func(ctx context.Context, topic string) ([]uncountedQueue, error) {
		stats, err := query(ctx, rt, addr, wire.ReqGetTopicStatsInfo, &wire.TopicRequest{Topic: rt.Wrap(topic)}, wire.DecodeTopicStats)
		if refused(err, rocketmq.CodeTopicNotExist) {
			return nil, nil
		}
		var found []uncountedQueue
		for q, offsets := range stats.Offsets {
			if offsets.MaxOffset <= max(offsets.MinOffset, 0) {
				continue
			}
			for _, l := range leftOut[topic] {
				found = append(found, uncountedQueue{l, rocketmq.Queue{Topic: topic, Broker: broker, ID: int(q.QueueID)}})
			}
		}
		return found, unlessDenied(err)
	})
}
