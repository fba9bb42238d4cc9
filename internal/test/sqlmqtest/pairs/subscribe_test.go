package pairs

import (
	"slices"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const (
	batchSize = 4
	batchWait = 300 * time.Millisecond
	// slack is the most that other features, such as BatchWait and Rate, delay a call.
	slack = 700 * time.Millisecond
)

// subscribeFeatures has the options of a subscription.
var subscribeFeatures = []feature{
	{covers: []string{"consumer.Batch"}, apply: func(s *service) {
		s.useBatches()
		s.whileRunning.add(func() { s.runTogether("paid", "paid") })
	}},
	{covers: []string{"consumer.BatchWait"}, kinds: []kind{push, pop}, apply: withBatchWait},
	{covers: []string{"consumer.ByKey"}, kinds: []kind{ordered}, apply: func(s *service) {
		s.useKeys(consumer.ByKey())
	}},
	{covers: []string{"consumer.ByKeyFunc"}, kinds: []kind{ordered}, apply: withKeyFunc},
	{covers: []string{"consumer.PerKey", "consumer.PerKeyFunc"}, kinds: []kind{push, pop}, apply: withPerKey},
	{covers: []string{"consumer.Overflow"}, kinds: []kind{push, pop}, apply: withOverflow},
	{covers: []string{"consumer.Concurrency"}, apply: withConcurrency},
	{covers: []string{"consumer.Rate"}, apply: withRate},
	{covers: []string{"consumer.Span"}, apply: withSpan},
	{covers: []string{"consumer.CacheMessages"}, apply: withCacheMessages},
	{covers: []string{"consumer.CacheBytes"}, apply: withCacheBytes},
}

// useBatches sets Batch, for itself and for the features that have no effect without it.
func (s *service) useBatches() {
	s.batch = batchSize
	s.addSubscribeOption(consumer.Batch(batchSize))
}

func withBatchWait(s *service) {
	s.useBatches()
	s.addSubscribeOption(consumer.BatchWait(batchWait))
	s.whileRunning.add(func() {
		first, second := &script{account: "b"}, &script{account: "c"}
		s.send(first)
		s.send(second)
		s.settle()
		c := s.journal.callsWith(first)[0]
		assert.Len(s.t, c.msgs, 2, "a batch fills across queues")
		assert.WithinRange(s.t, c.began, s.stored(first).StoredAt.Add(batchWait), s.stored(first).StoredAt.Add(slack))
	})
}

func (s *service) useKeys(o consumer.SubscribeOption) {
	s.byKey = true
	s.addSubscribeOption(o)
	s.whileRunning.add(func() {
		held, other := &script{account: "a", hold: make(chan struct{})}, &script{account: "e"}
		s.send(held)
		s.awaitCall(held)
		s.send(other)
		require.Equal(s.t, s.stored(held).Queue, s.stored(other).Queue)
		s.await("another key of the queue overtakes a held one", func() bool {
			done, _ := s.journal.results(other)
			return done > 0
		})
		done, failed := s.journal.results(held)
		assert.Zero(s.t, done+failed, "the held call has ended")
		close(held.hold)
		s.settle()
	})
}

func withKeyFunc(s *service) {
	var called atomic.Bool
	s.useKeys(consumer.ByKeyFunc(func(m *rocketmq.MessageView) string {
		called.Store(true)
		return s.journal.script(idOf(m)).account
	}))
	s.afterStop.add(func() { assert.True(s.t, called.Load(), "the key function was called") })
}

// callsPerKey leaves a call to the features that hold one.
const callsPerKey = 2

func withPerKey(s *service) {
	s.perKey = true
	s.addSubscribeOption(consumer.PerKey(callsPerKey))
	s.afterStop.add(func() {
		calls := s.journal.allCalls()
		for _, c := range calls {
			running := 0
			for _, other := range calls {
				if other.msgs[0].ShardingKey == c.msgs[0].ShardingKey && !other.began.After(c.began) && other.ended.After(c.began) {
					running++
				}
			}
			require.LessOrEqual(s.t, running, callsPerKey, "calls for one key at once")
		}
	})
}

func withOverflow(s *service) {
	const span = 4
	withPerKey(s)
	s.overflows = true
	s.clusterOptions = append(s.clusterOptions, testbroker.Topic(overflowTopic, queues))
	s.addSubscribeOption(consumer.Overflow(overflowTopic))
	s.beforeStop = slices.Insert(s.beforeStop, 0, func() {
		require.NoError(s.t, s.consumer.Tune(topic, consumer.Span(span), consumer.CacheMessages(span)))
		hold := make(chan struct{})
		for range callsPerKey {
			held := &script{hold: hold}
			s.send(held)
			s.awaitCall(held)
		}
		backlog := []*script{{failures: 1}, {rejected: true}, {duplicated: true}, {}, {}, {}, {}, {}}
		s.send(backlog...)
		s.sendAgain(backlog[2], true)
		synctest.Wait()
		other := &script{account: "e"}
		s.send(other)
		s.awaitCall(other)
		assert.NotEmpty(s.t, s.cluster.Messages(overflowTopic), "another key has passed the span")
		close(hold)
		s.settle()
		s.checkIdle()
	})
}

func withConcurrency(s *service) {
	const limit = 3
	s.addSubscribeOption(consumer.Concurrency(limit))
	s.afterStop.add(func() {
		calls := s.journal.allCalls()
		for _, c := range calls {
			running := 0
			for _, other := range calls {
				if !other.began.After(c.began) && other.ended.After(c.began) {
					running++
				}
			}
			require.LessOrEqual(s.t, running, limit, "calls at once")
		}
	})
}

func withRate(s *service) {
	const perSecond = 20
	s.addSubscribeOption(consumer.Rate(perSecond))
	s.afterStop.add(func() {
		calls := s.journal.allCalls()
		for i, first := range calls {
			messages := 0
			for _, c := range calls[i:] {
				messages += len(c.msgs)
				// The handler may catch up a tenth of a second, and a call is not split.
				allowed := perSecond*(c.began.Sub(first.began).Seconds()+0.1) + float64(s.batch)
				require.LessOrEqual(s.t, float64(messages), allowed+1e-6, "messages from call %d on\n%v", i, s.journal)
			}
		}
	})
}

func withSpan(s *service) {
	const span = 3
	s.addSubscribeOption(consumer.Span(span))
	if s.kind != push && s.kind != ordered {
		return // Span does not apply to POP.
	}
	s.whileRunning.add(func() {
		if s.overflows {
			return // A running call does not count for the span.
		}
		held := &script{account: "a", hold: make(chan struct{})}
		s.send(held)
		s.awaitCall(held)
		var last *script
		for range 2*span + 2 { // One pull may exceed the span.
			last = &script{account: "e"}
			s.sendAndRest(last)
		}
		time.Sleep(slack)
		assert.Empty(s.t, s.journal.callsWith(last), "a message beyond the span has begun")
		close(held.hold)
		s.settle()
	})
}

func withCacheMessages(s *service) {
	const limit = batchSize
	s.addSubscribeOption(consumer.CacheMessages(limit))
	s.whileRunning.add(func() {
		cached := s.fillCache(limit + 3).Cached
		if s.byKey || s.perKey {
			assert.Equal(s.t, limit+3, cached, "only the span limits the messages that wait for their key")
		} else {
			assert.LessOrEqual(s.t, cached, limit+1, "one pull may exceed the limit")
		}
	})
}

func withCacheBytes(s *service) {
	const (
		limit       = 3 * bodyPadding
		messageSize = 2 * bodyPadding // at most, with its properties
	)
	s.useBatches()
	s.addSubscribeOption(consumer.CacheBytes(limit))
	s.whileRunning.add(func() {
		assert.LessOrEqual(s.t, s.fillCache(6).CachedBytes, int64(limit+messageSize), "one pull may exceed the limit")
	})
	s.afterStop.add(func() {
		for _, c := range s.journal.allCalls() {
			size := 0
			for _, m := range c.msgs[:len(c.msgs)-1] {
				if wasCompressed(m) { // Other bodies stay in the cache, and the call needs no memory for them.
					size += len(m.Body)
				}
			}
			assert.Less(s.t, size, limit, "a batch ends when its decompressed bodies reach the limit")
		}
	})
}

func wasCompressed(m *rocketmq.MessageView) bool { return int(m.Record.Size) < len(m.Body) }

// fillCache offers n events to a consumer whose calls do not return, and returns the health of their queue at that time.
func (s *service) fillCache(n int) consumer.QueueHealth {
	hold := make(chan struct{})
	for range n {
		s.sendAndRest(&script{hold: hold})
	}
	fullest := slices.MaxFunc(s.consumer.Health().Queues, func(a, b consumer.QueueHealth) int { return a.Cached - b.Cached })
	assert.Positive(s.t, fullest.Cached)
	close(hold)
	s.settle()
	return fullest
}
