package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// That many failed messages in a row are enough. Fewer may be the end of a healthy burst, unless
	// burstGap lies before them.
	surelyFailing = 10
	burstGap      = 10 * time.Second
	queuesSampled = 8
)

// byCopies judges a topic by what has become of the last messages that the group has passed. It is for
// failures that no member remembers: Java's forget after a minute, and others may have ended.
func (g *failingGroup) byCopies(ctx context.Context, a *Client, brokers brokerSet, topic string, after time.Duration) (t FailingTopic, failing bool) {
	if g.Retries.N+g.RecentDeadLetters.N < fewestFailing || slices.ContainsFunc(g.witnesses, func(w witness) bool {
		return w.topics[topic].SucceededAgo > 0 || w.succeeds(g.lag.Group, topic)
	}) {
		return t, false
	}
	passed, err := g.lastPassed(ctx, a, brokers, topic)
	var first, last time.Time
	n, dead := 0, 0
	for ; err == nil && n < min(len(passed), surelyFailing); n++ {
		var copies []*record
		if copies, err = g.unfinishedCopies(ctx, a, passed[n]); len(copies) == 0 {
			break
		}
		newest := copies[len(copies)-1]
		if at := time.UnixMilli(copies[0].StoreTime); first.IsZero() || at.Before(first) {
			first = at
		}
		if at := time.UnixMilli(newest.StoreTime); at.After(last) {
			last = at
		}
		if wire.IsDLQTopic(string(newest.Topic)) {
			dead++
		}
	}
	if t.For = last.Sub(first); dead >= fewestFailing {
		t.For = time.Since(first)
	}
	g.Err = gravest(g.Err, err)
	if err != nil || n < fewestFailing || t.For < after || g.restartedSince(last) {
		return t, false
	}
	return t, n == surelyFailing || n == len(passed) || millis(passed[n-1].StoreTime-passed[n].StoreTime) > burstGap
}

// restartedSince reports whether all members have started after a time, and so may have another handler.
func (g *failingGroup) restartedSince(t time.Time) bool {
	return len(g.members) > 0 && !slices.ContainsFunc(g.members, func(m memberState) bool {
		return m.setting(wire.InfoStart) <= t.UnixMilli()
	})
}

// lastPassed returns messages from just before the group's offsets, newest first, without those that its tags exclude.
func (g *failingGroup) lastPassed(ctx context.Context, a *Client, brokers brokerSet, topic string) ([]*record, error) {
	rt := a.h.Runtime
	var tags []string
	for _, m := range g.members {
		for _, s := range m.Subscriptions {
			if s.Topic == topic && !s.SQL {
				tags = wire.TagSubscription(topic, s.Filter).Tags
			}
		}
	}
	all, err := gather(ctx, "reading topic "+topic, brokers, func(ctx context.Context, broker, addr string) ([]*record, error) {
		queues := slices.DeleteFunc(slices.Clone(g.lag.Queues), func(q QueueLag) bool {
			return q.Queue.Topic != topic || q.Queue.Broker != broker || q.Offset == 0
		})
		return collect(ctx, queues[:min(len(queues), queuesSampled)], func(ctx context.Context, q QueueLag) ([]*record, error) {
			c := cursor{rt: rt, addr: addr, host: broker, queue: wire.MessageQueue{Topic: rt.Wrap(topic), Broker: broker, QueueID: int32(q.Queue.ID)}}
			return c.before(ctx, min(q.Offset, q.End), surelyFailing)
		})
	})
	all = slices.DeleteFunc(all, func(r *record) bool {
		return len(tags) > 0 && !slices.Contains(tags, r.Properties.Text(wire.PropTags))
	})
	slices.SortFunc(all, func(a, b *record) int { return b.compare(a) })
	return all, err
}

// unfinishedCopies returns the copies that the group's failures with a message have left, oldest first.
// There are none unless the message is dead, or has a retry to come.
func (g *failingGroup) unfinishedCopies(ctx context.Context, a *Client, m *record) ([]*record, error) {
	if m.id() == "" {
		return nil, nil
	}
	group := a.h.Runtime.Wrap(g.lag.Group)
	retry, dead := wire.RetryTopic(group), wire.DLQTopic(group)
	copies, denied, err := a.copiesAt(ctx, m.broker, m.addr, []string{wire.TopicSchedule, retry, dead}, m.id())
	copies = slices.DeleteFunc(copies, func(r *record) bool { return r.destination() != retry && r.destination() != dead })
	if err = cmp.Or(err, denied); err != nil || len(copies) == 0 {
		return nil, err
	}
	slices.SortFunc(copies, (*record).compare)
	newest := copies[len(copies)-1]
	if string(newest.Topic) == retry {
		queue := queueOf(a.h.Runtime, wire.MessageQueue{Topic: retry, Broker: m.broker, QueueID: newest.QueueID})
		i := slices.IndexFunc(g.lag.Queues, func(q QueueLag) bool { return q.Queue == queue })
		if newest.ReconsumeTimes == 0 || i >= 0 && g.lag.Queues[i].Offset > newest.QueueOffset { // resent, or done
			return nil, nil
		}
	}
	if string(newest.Topic) == dead {
		if resent, err := g.resentForPOP(ctx, a, m, newest); resent || err != nil {
			return nil, err
		}
	}
	// When a retry becomes due, or waits for a further step, nothing fails.
	return slices.DeleteFunc(copies, func(r *record) bool { return string(r.Topic) == retry || r.waiting() && r.continuesWait() }), nil
}

// resentForPOP reports whether a retry topic of POP has a copy of a message that is newer than its dead letter.
func (g *failingGroup) resentForPOP(ctx context.Context, a *Client, m, letter *record) (bool, error) {
	topics := wire.PopRetryTopics(a.h.Runtime.Wrap(g.lag.Group), string(m.Topic))
	copies, _, err := a.copiesAt(ctx, m.broker, m.addr, topics, m.id())
	return slices.ContainsFunc(copies, func(r *record) bool { return r.compare(letter) > 0 }), err
}
