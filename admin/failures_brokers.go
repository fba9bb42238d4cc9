package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Brokers only count the messages of each delay level, so those of a group are found by reading. These
// limit what is read of one level.
const (
	retriesRead     = 512
	retriesReadSize = 2 << 20
)

// queuesAt returns cursors for all messages of a topic at a server. There are none if it lacks the topic.
func queuesAt(ctx context.Context, rt *client.Runtime, broker, addr, topic string) (all []storedQueue, err error) {
	d, err := query(ctx, rt, addr, wire.ReqGetTopicStatsInfo, &wire.TopicRequest{Topic: topic}, wire.DecodeTopicStats)
	if refused(err, rocketmq.Code(wire.RespTopicNotExist)) {
		return nil, nil
	}
	for q, o := range d.Offsets {
		c := &cursor{rt: rt, addr: addr, host: broker, queue: q, next: o.MinOffset, end: o.MaxOffset}
		all = append(all, storedQueue{c, timeOf(o.LastUpdate)})
	}
	return all, err
}

type storedQueue struct {
	*cursor
	lastStored time.Time
}

// countAtBrokers sets the retries and dead letters of groups. Its requests depend on the number of brokers,
// and of groups that have ever had a dead letter.
func countAtBrokers(ctx context.Context, rt *client.Runtime, brokers brokerSet, groups []*failingGroup) {
	byName := make(map[string]*failingGroup, len(groups))
	for _, g := range groups {
		byName[rt.Wrap(g.lag.Group)] = g
	}
	levels, retriesErr := gather(ctx, "counting retries", brokers, func(ctx context.Context, broker, addr string) ([]delayLevel, error) {
		return delayLevelsAt(ctx, rt, broker, addr)
	})
	letters, lettersErr := gather(ctx, "counting dead letters", brokers, func(ctx context.Context, broker, addr string) ([]newLetters, error) {
		return newLettersAt(ctx, rt, broker, addr, byName)
	})
	complete := retriesErr == nil && !slices.ContainsFunc(levels, func(l delayLevel) bool { return !l.complete })
	for _, g := range groups {
		g.Retries.Exact, g.RecentDeadLetters.Exact, g.Err = complete, lettersErr == nil, gravest(retriesErr, lettersErr)
	}
	for _, l := range levels {
		for name, n := range l.groups {
			if g := byName[name]; g != nil {
				g.Retries.N, g.late = g.Retries.N+n.all, g.late+n.late
			}
		}
	}
	for _, l := range letters {
		g := byName[l.group]
		g.RecentDeadLetters.add(Count{l.n, l.denied == nil})
		if l.last.After(g.newest.last) {
			g.newest = l
		}
		g.Err = gravest(g.Err, l.denied)
	}
}

// gravest returns one of two errors. A missing permission must not hide a failure.
func gravest(a, b error) error {
	return cmp.Or(unlessDenied(a), unlessDenied(b), a, b)
}

// delayLevel counts the retries that wait with one delay.
type delayLevel struct {
	groups   map[string]struct{ all, late int64 }
	complete bool
}

func delayLevelsAt(ctx context.Context, rt *client.Runtime, broker, addr string) ([]delayLevel, error) {
	delivered, err := query(ctx, rt, addr, wire.ReqGetAllDelayOffset, nil, wire.DecodeDelayOffsets)
	if err != nil {
		return nil, err
	}
	queues, err := queuesAt(ctx, rt, broker, addr, wire.TopicSchedule)
	if err != nil {
		return nil, err
	}
	return collect(ctx, queues, func(ctx context.Context, q storedQueue) ([]delayLevel, error) {
		first := max(q.next, delivered.Offsets[q.queue.QueueID+1])
		q.next = max(first, q.end-retriesRead)
		l, size := delayLevel{groups: map[string]struct{ all, late int64 }{}, complete: q.next == first}, 0
		for r, err := range inOrder(ctx, []*cursor{q.cursor}) {
			if err != nil {
				return nil, err
			}
			if group, ok := strings.CutPrefix(r.destination(), wire.RetryPrefix); ok {
				n := l.groups[group]
				if n.all++; r.ReconsumeTimes >= 3 {
					n.late++
				}
				l.groups[group] = n
			}
			if size += len(r.Body); size > retriesReadSize && r.QueueOffset+1 < q.end {
				l.complete = false
				break
			}
		}
		return []delayLevel{l}, nil
	})
}

// newLetters are the recent dead letters of a group in one queue.
type newLetters struct {
	group, reason string
	n             int64
	last          time.Time
	denied        error
}

func newLettersAt(ctx context.Context, rt *client.Runtime, broker, addr string, groups map[string]*failingGroup) ([]newLetters, error) {
	names := slices.Collect(maps.Keys(groups))
	if len(names) > maxParallel {
		all, err := query(ctx, rt, addr, wire.ReqGetAllTopicConfig, nil, wire.DecodeTopicConfigs)
		if err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(names, func(group string) bool {
			_, exists := all.Topics[wire.DLQTopic(group)]
			return !exists
		})
	}
	since := time.Now().Add(-failuresKept)
	return collect(ctx, names, func(ctx context.Context, group string) (all []newLetters, _ error) {
		queues, err := queuesAt(ctx, rt, broker, addr, wire.DLQTopic(group))
		for _, q := range queues {
			if err == nil && q.lastStored.After(since) {
				l := newLetters{group: group, n: 1, last: q.lastStored}
				err = l.read(ctx, q.cursor, since)
				all = append(all, l)
			}
		}
		if errors.Is(err, rocketmq.ErrNoPermission) {
			return append(all, newLetters{group: group, denied: err}), nil
		}
		return all, err
	})
}

func (l *newLetters) read(ctx context.Context, c *cursor, since time.Time) error {
	if err := c.seek(ctx, rocketmq.AtTime(since)); err != nil {
		return err
	}
	end := c.end
	c.end = min(end, c.next+2) // the search may find the message before
	for r, err := range inOrder(ctx, []*cursor{c}) {
		if err != nil {
			return err
		}
		if l.n = end - r.QueueOffset; r.StoreTime >= since.UnixMilli() {
			break
		}
		l.n--
	}
	last, err := c.before(ctx, end, 1)
	if len(last) > 0 {
		l.reason = fmt.Sprintf("%.1024s", last[0].reason())
	}
	return err
}

// before returns the n messages before an offset, or fewer. It does not move the cursor.
func (c *cursor) before(ctx context.Context, end, n int64) (all []*record, _ error) {
	for r, err := range inOrder(ctx, []*cursor{{rt: c.rt, addr: c.addr, host: c.host, queue: c.queue, next: max(end-n, 0), end: end}}) {
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// popRetriesFail reports whether some of the newest retries of a popped topic have failed before as retries.
func (g *failingGroup) popRetriesFail(ctx context.Context, rt *client.Runtime, brokers brokerSet, topic string) bool {
	group, topic := rt.Wrap(g.lag.Group), rt.Wrap(topic)
	newest, err := gather(ctx, "reading retries", brokers, func(ctx context.Context, broker, addr string) ([]*record, error) {
		return collect(ctx, []string{wire.PopRetryTopic(group, topic), wire.PopRetryTopicV2(group, topic)}, func(ctx context.Context, name string) ([]*record, error) {
			queues, err := queuesAt(ctx, rt, broker, addr, name)
			if len(queues) == 0 {
				return nil, err
			}
			return queues[0].before(ctx, queues[0].end, 32)
		})
	})
	g.Err = gravest(g.Err, err)
	return len(slices.DeleteFunc(newest, func(r *record) bool {
		return r.ReconsumeTimes < 2 || time.Since(time.UnixMilli(r.StoreTime)) > failuresKept
	})) >= fewestFailing
}
