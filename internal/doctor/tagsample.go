package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	sampledQueues, sampledMessages = 4, 32 // messages of each queue
	// searchedMessages limits the search of a topic for a tag. Brokers only look at their index for it, and
	// Apache's at 800 entries for each request.
	searchedMessages = 50_000
)

// tagSample is what is known about the tags of a topic.
type tagSample struct {
	topic  string
	rt     *client.Runtime
	route  *client.Route
	queues []admin.QueueStats // the parts that are searched

	recent         []string        // the tags of the last messages, the most frequent first
	exists         map[string]bool // those, and what the search has found
	searched, ever int64           // messages
}

func (k *checkup) sampleTags(ctx context.Context, topic string) (*tagSample, error) {
	stats, err := k.admin.TopicStats(ctx, topic)
	if err != nil {
		return nil, err
	}
	s := &tagSample{topic: topic, rt: bridge.Of(k.client).Runtime, exists: map[string]bool{}}
	s.queues = slices.DeleteFunc(stats.Queues, func(q admin.QueueStats) bool {
		s.ever += q.End
		return q.End <= q.Begin
	})
	if len(s.queues) == 0 {
		return s, nil
	}
	if s.route, err = s.rt.FetchRoute(ctx, s.rt.Wrap(topic)); err != nil {
		return nil, err
	}
	slices.SortStableFunc(s.queues, func(a, b admin.QueueStats) int { return b.LastStored.Compare(a.LastStored) })
	counts := map[string]int{}
	for i := range s.queues {
		q := &s.queues[i]
		if !slices.ContainsFunc(s.route.Readable, func(r client.Queue) bool { return r.Broker == q.Queue.Broker && int(r.ID) == q.Queue.ID }) {
			return s, nil // that has a finding of its own, and the tag may be there
		}
		q.Begin = max(q.Begin, q.End-searchedMessages/int64(len(s.queues)))
		if s.searched += q.End - q.Begin; i >= sampledQueues {
			continue
		}
		tags, _, err := s.pull(ctx, *q, max(q.Begin, q.End-sampledMessages), "*", sampledMessages)
		if err != nil {
			return nil, err
		}
		for _, tag := range tags {
			counts[tag], s.exists[tag] = counts[tag]+1, true
		}
	}
	s.recent = slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
	return s, nil
}

// search adds those of some tags to exists that a message has.
func (s *tagSample) search(ctx context.Context, tags []string) error {
	slices.Sort(tags)
	tags = slices.DeleteFunc(slices.Compact(tags), func(tag string) bool { return s.exists[tag] })
	var mu sync.Mutex // guards tags and exists
	note := func(found []string) (wanted string) {
		mu.Lock()
		defer mu.Unlock()
		for _, tag := range found {
			s.exists[tag] = true
		}
		tags = slices.DeleteFunc(tags, func(tag string) bool { return s.exists[tag] })
		return strings.Join(tags, "||")
	}
	return errors.Join(run.EachLimited(ctx, sampledQueues, s.queues, func(ctx context.Context, q admin.QueueStats) (err error) {
		var found []string
		for at := q.Begin; err == nil; {
			wanted := note(found)
			if wanted == "" || at >= q.End {
				break
			}
			found, at, err = s.pull(ctx, q, at, wanted, 1)
		}
		return err
	})...)
}

// pull returns the tags of the next messages that the broker finds for an expression.
func (s *tagSample) pull(ctx context.Context, q admin.QueueStats, offset int64, expr string, most int32) (tags []string, next int64, _ error) {
	broker := s.route.Host(q.Queue.Broker, int32(q.Queue.ID))
	addr := s.route.MasterOf(broker)
	if addr == "" {
		return nil, 0, fmt.Errorf("broker %s has no master", broker)
	}
	f, err := s.rt.ExchangeWithin(ctx, s.rt.RequestTimeout(), addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &wire.PullRequest{
		Group: []byte(wire.GroupTools), Topic: []byte(s.route.Topic), QueueID: int32(q.Queue.ID), BrokerName: []byte(broker), Offset: offset,
		MaxMsgs: most, SysFlag: wire.PullSubscription, Subscription: []byte(expr), ExpressionType: []byte(wire.ExprTag),
	}})
	if err != nil {
		return nil, 0, err
	}
	if !slices.Contains([]int32{wire.RespSuccess, wire.RespPullNotFound, wire.RespPullRetryImmediately, wire.RespPullOffsetMoved}, f.Code) {
		return nil, 0, s.rt.RefusedAbout(s.route.Topic, wire.ReqPullMessage, addr, f)
	}
	var h wire.PullResponse
	if err := h.DecodeExt(f); err != nil {
		return nil, 0, err
	}
	if h.NextOffset <= offset {
		return nil, 0, fmt.Errorf("queue %s does not continue after offset %d", q.Queue, offset)
	}
	for d := view.Read(f.Body, 0); d.More(); {
		var r wire.Record
		if ok, err := d.Next(&r); err != nil {
			return nil, 0, err
		} else if ok {
			tags = append(tags, r.Properties.Text(wire.PropTags))
		}
	}
	return tags, h.NextOffset, nil
}
