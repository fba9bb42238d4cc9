package consume

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// A proxy or access control can keep a member from learning a broker's delay levels. It then assumes the default ones. And
// Apache's broker reports changed levels at once, but only uses them after a restart. So the member that reads the broker's
// retries times one retry of each level, and warns once if that is far off.

// lateRetry is how much later than its level a retry may come, beyond a fifth of the delay.
const lateRetry = 30 * time.Second

type delayCheck struct {
	mu      sync.Mutex // guards all below
	samples map[sampleKey]delaySample
	warned  bool
}

type sampleKey struct {
	broker string
	level  int32
}

// A delaySample is a retry that is expected.
type delaySample struct {
	id       string
	sent     time.Time
	expected time.Duration
	reader   *cursor // of the retry queue; the sample proves nothing once the queue has another
}

// expect notes a retry that a broker has stored.
func (r *retrier) expect(broker string, rules retryRules, v *rocketmq.MessageView, o Outcome) {
	q, ok := r.c.table.find(rocketmq.Queue{Topic: r.topic.name, Broker: broker}, assigned).(*queue)
	if !ok || !r.topic.hasOneQueueAt(broker) {
		return
	}
	key := sampleKey{broker, cmp.Or(o.Next.Level, rules.levels.AtLeast(o.Delay))}
	sample := delaySample{id: v.ID, sent: time.Now(), expected: rules.levels.Delay(key.level), reader: q.current()}
	k := &r.delays
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, waiting := k.samples[key]; !waiting && !k.warned && sample.reader != nil {
		k.samples[key] = sample
	}
}

func (t *topic) hasOneQueueAt(broker string) bool {
	route := t.route.Load()
	if route == nil {
		return false
	}
	for _, q := range route.Readable {
		if q.Broker == broker && q.ID > 0 {
			return false
		}
	}
	return true
}

// noteArrivals is called with each page of the retry topic.
func (r *retrier) noteArrivals(p *cache.Page) {
	r.checkSamples(func(s delaySample) (over, off bool) {
		for _, v := range p.Views {
			if v.ID == s.id {
				// Both clocks must agree: the broker's may be wrong, and a test may move it.
				took := max(time.Since(s.sent), v.StoredAt.Sub(s.sent))
				return true, took < s.expected-s.expected/5-time.Second
			}
		}
		return false, false
	})
}

// checkOverdue looks for retries that have not come, although their queue has been read to its end.
func (r *retrier) checkOverdue() {
	r.checkSamples(func(s delaySample) (over, off bool) {
		due := s.sent.Add(s.expected + s.expected/5 + lateRetry)
		if time.Now().Before(due) {
			return false, false
		}
		state := s.reader.q.snapshot()
		if s.reader.Stopped() || state.failing {
			return true, false
		}
		missing := state.answeredAt.After(due) && state.next >= state.max
		return missing, missing
	})
}

// checkSamples removes the samples for which judge returns over, and warns if it returns off.
func (r *retrier) checkSamples(judge func(delaySample) (over, off bool)) {
	k := &r.delays
	k.mu.Lock()
	samples := maps.Clone(k.samples)
	k.mu.Unlock()
	for key, s := range samples {
		over, off := judge(s)
		if !over {
			continue
		}
		k.mu.Lock()
		_, waiting := k.samples[key]
		warn := off && waiting && !k.warned
		k.warned = k.warned || warn
		delete(k.samples, key)
		k.mu.Unlock()
		if warn {
			r.c.log.Warn("a retry has not come at the time of its delay level, so the broker probably has its own messageDelayLevel, "+
				"which this member may not read, or which was changed without a restart; RetryAfter and retry_in are then wrong",
				"broker", key.broker, "level", key.level, "expected", s.expected, "waited", time.Since(s.sent).Round(time.Second), "message_id", s.id)
		}
	}
}
