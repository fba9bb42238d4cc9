package consumer_test

import (
	"context"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func fill(t *testing.T, b *testbroker.Cluster, topic string, n int, body []byte) {
	p := newProducer(t, b.Client(t))
	for range n {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: body})
		require.NoError(t, err)
	}
}

func TestInflatedBodiesAreFreedBeforeTheirPage(t *testing.T) {
	const n = 20
	freed := func(count *atomic.Int32) bool {
		//revive:disable-next-line:call-to-gc the test is about what can be collected
		runtime.GC()
		return count.Load() == n-1
	}
	watch := func(m *rocketmq.MessageView, count *atomic.Int32) {
		runtime.AddCleanup(&m.Body[0], func(c *atomic.Int32) { c.Add(1) }, count)
	}
	b := testbroker.New(t, testbroker.Topic("T", 1))
	fill(t, b, "T", n, make([]byte, 1<<20))
	t.Run("Push", func(t *testing.T) {
		var count atomic.Int32
		release := make(chan struct{})
		defer close(release)
		c, err := consumer.NewPush(b.Client(t), "push", earliest, consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Offset == 0 {
				<-release
			} else {
				watch(m, &count)
			}
			return nil
		})))
		require.NoError(t, err)
		b.Run(t, c)
		require.Eventually(t, func() bool { return freed(&count) }, 10*time.Second, 10*time.Millisecond)
	})
	t.Run("LitePull", func(t *testing.T) {
		var count atomic.Int32
		c, err := consumer.NewLitePull(b.Client(t), "lite", earliest, consumer.FromTopic("T", selector.All()), consumer.CacheBytes(256<<10))
		require.NoError(t, err)
		for range n - 1 {
			msgs, err := c.Poll(t.Context())
			require.NoError(t, err)
			require.Equal(t, 1, len(msgs), "a body above the limit comes alone")
			watch(msgs[0], &count)
		}
		require.Eventually(t, func() bool { return freed(&count) }, 10*time.Second, 10*time.Millisecond)
	})
}

func TestCacheLimit(t *testing.T) {
	slow.Test(t)
	const limit, queues = 1 << 20, 32
	for name, c := range map[string]struct {
		body []byte
		n    int
		most int64
	}{
		"small":           {incompressible(3000), 2000, limit},
		"compressed":      {make([]byte, 100<<10), 200, limit},
		"above, plain":    {incompressible(2 * limit), 8, 2*limit + 4096},
		"above, inflated": {make([]byte, 2*limit), 40, 3 * limit},
	} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			fill(t, b, "wide", c.n, c.body)
			cl := b.Client(t, rocketmq.WithCacheLimit(limit))
			var inflated, handled atomic.Int64
			subscribe := consumer.Subscribe("wide", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				if c.body[0] == 0 {
					inflated.Add(int64(len(m.Body)))
					defer inflated.Add(-int64(len(m.Body)))
				}
				time.Sleep(50 * time.Millisecond)
				handled.Add(1)
				return nil
			}), consumer.Concurrency(64), consumer.Batch(4))
			push, err := consumer.NewPush(cl, "push", earliest, subscribe)
			require.NoError(t, err)
			ordered, err := consumer.NewOrdered(cl, "ordered", earliest, subscribe)
			require.NoError(t, err)
			b.Run(t, push)
			b.Run(t, ordered)
			for began := time.Now(); handled.Load() < int64(2*c.n); time.Sleep(20 * time.Millisecond) {
				synctest.Wait()
				held := inflated.Load()
				for _, q := range append(push.Health().Queues, ordered.Health().Queues...) {
					held += q.CachedBytes
				}
				require.LessOrEqual(t, held, c.most)
				require.Less(t, time.Since(began), time.Minute, "handled %d", handled.Load())
			}
			require.EqualValues(t, 2*c.n, handled.Load())
		}, testbroker.Topic("wide", queues))
	}
}

func TestCacheLimitIsSharedAndReturned(t *testing.T) {
	simulate(t, "a handler that hangs", func(t *testing.T, b *testbroker.Cluster) {
		const n = 1000
		fill(t, b, "T", n, incompressible(3000))
		cl := b.Client(t, rocketmq.WithCacheLimit(1<<20))
		other, err := consumer.NewLitePull(cl, "other", earliest, consumer.FromTopic("T", selector.All()))
		require.NoError(t, err)
		require.NoError(t, other.Ready(t.Context()))
		synctest.Wait()
		var handled atomic.Int32
		release := make(chan struct{})
		defer close(release)
		c, err := consumer.NewPush(cl, "G", earliest, consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Offset == 0 {
				<-release
			}
			handled.Add(1)
			return nil
		})))
		require.NoError(t, err)
		b.Run(t, c)
		synctest.Wait()
		require.NoError(t, other.Close(t.Context()))
		time.Sleep(time.Second)
		require.EqualValues(t, n-1, handled.Load(), "the queue reads ahead when others have made room")
	})
	simulate(t, "idle readers", func(t *testing.T, b *testbroker.Cluster) {
		const n = 1000
		fill(t, b, "T", n, incompressible(3000))
		cl := b.Client(t, rocketmq.WithCacheLimit(1<<20))
		open := func(group string) *consumer.LitePull {
			c, err := consumer.NewLitePull(cl, group, earliest, consumer.FromTopic("T", selector.All()))
			require.NoError(t, err)
			require.NoError(t, c.Ready(t.Context()))
			synctest.Wait()
			return c
		}
		for i := range 20 {
			c := open("closes" + strconv.Itoa(i))
			require.Positive(t, c.Health().Queues[0].Cached)
			require.NoError(t, c.Close(t.Context()))
		}
		open("never-polls")
		c := open("reads")
		for got := 0; got < n; {
			msgs, err := c.Poll(within(t, time.Second))
			require.NoError(t, err)
			require.EqualValues(t, got, msgs[0].Offset)
			got += len(msgs)
		}
	})
}

// Subscriptions that do not move must not take all of the limit for good, however many there are.
func TestStuckSubscriptionsDoNotStarveOthers(t *testing.T) {
	slow.Test(t)
	const limit, n = 1 << 20, 32
	for name, body := range map[string][]byte{
		"plain": incompressible(100 << 10), "above the limit": incompressible(limit + 1), "compressed": make([]byte, limit/2),
	} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			fill(t, b, "wide", n, body)
			fill(t, b, "T", n, body)
			cl := b.Client(t, rocketmq.WithCacheLimit(limit))
			release := make(chan struct{})
			defer close(release)
			hangs := consumer.Subscribe("wide", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
				<-release
				return nil
			}))
			for i := range 6 {
				var handled atomic.Int32
				c, err := consumer.NewPush(cl, "G"+strconv.Itoa(i), earliest, hangs,
					consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
						handled.Add(1)
						return nil
					})))
				require.NoError(t, err)
				require.NoError(t, c.Pause("T"))
				b.Run(t, c)
				time.Sleep(10 * time.Second)
				require.NoError(t, c.Resume("T"))
				time.Sleep(10 * time.Second)
				require.EqualValues(t, n, handled.Load(), "with %d stuck subscriptions", i+1)
			}
		}, testbroker.Topic("wide", 16))
	}
}

// The heap includes answers that are on their way, and the buffers of the broker.
func TestHeapWithBacklogOfLargeMessages(t *testing.T) {
	slow.Test(t)
	const limit, queues, size = 16 << 20, 64, 512 << 10
	heap := func() int64 {
		var m runtime.MemStats
		for range 2 { // the second empties pools
			//revive:disable-next-line:call-to-gc the test is about what cannot be collected
			runtime.GC()
		}
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	simulate(t, "not polled", func(t *testing.T, b *testbroker.Cluster) {
		fill(t, b, "wide", 2*queues, incompressible(size))
		before := heap()
		c, err := consumer.NewLitePull(b.Client(t, rocketmq.WithCacheLimit(limit)), "G", earliest, consumer.FromTopic("wide", selector.All()))
		require.NoError(t, err)
		require.NoError(t, c.Ready(t.Context()))
		time.Sleep(10 * time.Second)
		require.Less(t, heap()-before, int64(limit+limit/2))
		for got := 0; got < 2*queues; {
			msgs, err := c.Poll(within(t, time.Second))
			require.NoError(t, err)
			got += len(msgs)
		}
	}, testbroker.Topic("wide", queues))
}

func TestPausedQueuesDoNotStarveOthers(t *testing.T) {
	slow.Test(t)
	const queues, each = 16, 3
	simulate(t, "LitePull", func(t *testing.T, b *testbroker.Cluster) {
		fill(t, b, "wide", queues*each, incompressible(200<<10))
		c, err := consumer.NewLitePull(b.Client(t, rocketmq.WithCacheLimit(1<<20)), "G", earliest, consumer.FromTopic("wide", selector.All()))
		require.NoError(t, err)
		require.NoError(t, c.Ready(t.Context()))
		all := c.Assignment()
		c.Pause(all...)
		time.Sleep(time.Second)
		for _, q := range all {
			c.Resume(q)
			for offset := range int64(each) {
				msgs, err := c.Poll(within(t, time.Minute))
				require.NoError(t, err)
				require.Len(t, msgs, 1)
				require.Equal(t, q, msgs[0].Queue)
				require.Equal(t, offset, msgs[0].Offset)
			}
		}
	}, testbroker.Topic("wide", queues))
}
