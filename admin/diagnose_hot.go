package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// A queue is far behind from farBehind times StuckAfter, and another one is up to date with that share of its delay.
	farBehind = 4
	// keySample is how many waiting messages are read to find a hot key.
	keySample = 64
)

// markHot finds ordered queues that move, but are far behind the others.
func (s *diagnosing) markHot(ctx context.Context, e *examination) {
	for i := range e.Queues {
		q := &e.Queues[i]
		busy := q.Reason == "" || q.Reason == rocketmq.StuckHandler || q.Reason == rocketmq.StuckNoFreeHandler
		at := slices.IndexFunc(e.members, func(m memberState) bool { return m.ClientID == q.Owner })
		if q.Behind/farBehind < s.StuckAfter || q.Stuck || !busy || at < 0 || !e.members[at].Ordered || e.members[at].Broadcasting {
			continue
		}
		owner := &e.members[at]
		p := s.pace(owner, q.Queue)
		_, r := reportOf(s.rt, e.members, q.Queue)
		if r == nil && owner.reporting { // it waits for nothing
			continue
		} else if r == nil {
			r = inferredReport(owner, q.Queue, p)
		}
		// The last queues of an even backlog are old, too, but have little more than a turn left.
		// The mean may be that of quicker keys.
		left := max(p.usual, millis(r.BusyFor)).Seconds() * float64(q.Lag-r.Turn) / float64(max(r.Width, 1))
		switch {
		case left/farBehind < s.StuckAfter.Seconds(), r.HotKey == "" && !othersUpToDate(e.Queues, q):
		case !owner.reporting && p.failed > 0 && !e.moved(q, owner):
			q.Reason, q.Error = StuckUnknown, "it is far behind the others, and the owner does not tell whether its failures are there"
		default:
			*q = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner, Reason: StuckHot, HotKey: r.HotKey}
			if q.HotKey == "" {
				q.HotKey = s.a.commonKey(ctx, q.QueueLag)
			}
		}
	}
}

// inferredReport says what limits a queue of an ordered member that does not tell.
func inferredReport(m *memberState, q rocketmq.Queue, p pace) *wire.QueueReport {
	r := &wire.QueueReport{Width: p.batch}
	if state := m.states[q]; state.TransactionCount > 0 {
		r.BusyFor = min(m.now(nil).UnixMilli()-state.LastConsumeTime, p.after.Milliseconds())
	}
	if p.threads > 0 && p.threads < int64(len(m.states)) && p.usual > 0 {
		r.Turn = p.batch * int64(orderedTurn/p.usual+1)
	}
	return r
}

// othersUpToDate reports whether at least half of the queues of a topic are, compared with q.
func othersUpToDate(queues []QueueDiagnosis, q *QueueDiagnosis) bool {
	all, current := 0, 0
	for _, other := range queues {
		if other.Queue.Topic != q.Queue.Topic {
			continue
		}
		if all++; other.Lag == 0 || other.Behind > 0 && other.Behind < q.Behind/farBehind {
			current++
		}
	}
	return 2*current >= all
}

// commonKey returns the key of most of the next messages of a queue, or "". Java's producers do not
// store the key by which they have chosen the queue, but it is often the first of a message's keys.
func (a *Client) commonKey(ctx context.Context, q QueueLag) string {
	counts, read := map[string]int{}, 0
	for m, err := range a.Read(ctx, q.Queue.Topic, Range{From: rocketmq.AtOffset(q.Offset), Queues: []rocketmq.Queue{q.Queue}}) {
		if err != nil {
			return ""
		}
		counts[cmp.Or(m.ShardingKey, cmp.Or(m.Keys...))]++
		if read++; read == keySample {
			break
		}
	}
	for key, n := range counts {
		if n > 1 && 2*n > read {
			return key
		}
	}
	return ""
}
