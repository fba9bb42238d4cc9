package consumer_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// During a backlog, quick handlers get as many POPs at once as the cache limit has room for, if each brought a whole frame.
func TestPopKeepsRequestsInFlight(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct{ cacheLimit, pops int }{
		"default limit": {256 << 20, 16},
		"low limit":     {64 << 20, 4},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 8, func(t *testing.T, b *testbroker.Cluster) {
				const n = 3000
				sendKeyed(t, b, n, modulo(100))
				held := b.On(testbroker.PopMessage).Skip(50).Hold()
				got := newCounter(n)
				b.Run(t, newPop(t, b.Client(t, rocketmq.WithCacheLimit(c.cacheLimit)), subscribeT(got.handle)))
				require.NoError(t, held.Wait(t.Context(), c.pops))
				synctest.Wait()
				require.Equal(t, c.pops, held.Hits())
				held.Release()
				got.wait(t)
				require.Equal(t, n, got.count())
			})
		})
	}
}

// If another member has taken the rest of a backlog, only one of the many requests goes on waiting for messages.
func TestPopWaitsWithOneRequest(t *testing.T) {
	slow.Test(t)
	virtual(t, 8, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 3000, modulo(100))
		held := b.On(testbroker.PopMessage).Skip(50).Times(16).Hold()
		var got received
		b.Run(t, newPop(t, b.Client(t), subscribeT(got.handle)))
		require.NoError(t, held.Wait(t.Context(), 16))
		other := start(t, newPop(t, b.Client(t), subscribeT(got.handle)))
		synctest.Wait()
		require.Equal(t, 3000, got.count())
		require.NoError(t, other.stop())
		held.Release()
		synctest.Wait()

		pops := b.On(testbroker.PopMessage).Hold()
		sendKeyed(t, b, 1, modulo(1))
		require.NoError(t, pops.Wait(t.Context(), 1))
		synctest.Wait()
		require.Equal(t, 1, pops.Hits())
		pops.Release()
	})
}

// A full batch of acknowledgements does not wait for the response to earlier ones.
func TestPopOverlapsAcknowledgements(t *testing.T) {
	virtual(t, 8, func(t *testing.T, b *testbroker.Cluster) {
		const n = 600
		sendKeyed(t, b, n, modulo(100))
		acks := b.On(testbroker.AckMessage).Hold()
		got := newCounter(n)
		b.Run(t, newPop(t, b.Client(t), subscribeT(got.handle)))
		got.wait(t)
		synctest.Wait()
		require.Greater(t, acks.Hits(), 2)
		acks.Release()
		require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", n))
	})
}

// Handlers that are slow, or hang after a few quick calls, leave the backlog to another member.
func TestPopLeavesBacklogToOthers(t *testing.T) {
	const n, workers = 500, 4
	for name, c := range map[string]struct {
		calls int // before the handlers hang
		takes time.Duration
		ahead int
	}{
		"slow":           {calls: 12, takes: time.Second},
		"quick at first": {calls: 5, ahead: 5},
	} {
		t.Run(name, func(t *testing.T) {
			atBothBrokers(t, 8, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, n, modulo(100))
				all := newCounter(n)
				var calls atomic.Int32
				hanging, proceed := make(chan struct{}, n), make(chan struct{})
				b.Run(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
					if int(calls.Add(1)) > c.calls {
						hanging <- struct{}{}
						<-proceed
					}
					time.Sleep(c.takes)
					return all.handle(ctx, m)
				}, consumer.Concurrency(workers))))
				for range workers {
					<-hanging
				}
				synctest.Wait()

				var other received
				b.Run(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
					other.add(m)
					return all.handle(ctx, m)
				})))
				synctest.Wait()
				taken := other.count()
				close(proceed)
				require.GreaterOrEqual(t, taken, n-c.calls-workers-c.ahead)
				all.wait(t)
				requireFirstAttempts(t, &all.received, n)
			})
		})
	}
}

// Handlers that take longer than the invisible time work through a backlog, and nothing has to be given back.
func TestPopSlowHandlersLoseNoAttempt(t *testing.T) {
	atBothBrokers(t, 8, func(t *testing.T, b *testbroker.Cluster) {
		const n = 100
		sendKeyed(t, b, n, modulo(100))
		got := newCounter(n)
		b.Run(t, newPop(t, b.Client(t), consumer.WithInvisible(2*time.Second), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			time.Sleep(3 * time.Second)
			return got.handle(ctx, m)
		})))
		got.wait(t)
		requireFirstAttempts(t, &got.received, n)
	})
}

// requireFirstAttempts checks that n messages have come, each in its first attempt.
func requireFirstAttempts(t *testing.T, got *received, n int) {
	t.Helper()
	got.mu.Lock()
	defer got.mu.Unlock()
	require.Len(t, got.msgs, n)
	for _, m := range got.msgs {
		require.Equal(t, 1, m.Attempt)
	}
}
