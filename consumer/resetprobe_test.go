package consumer_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// resetTime is within how long a queue that does not pull must follow a reset.
const resetTime = 5 * time.Second

func sendBacklog(t *testing.T, b *testbroker.Cluster, n, size int) {
	p, err := producer.New(b.Client(t))
	require.NoError(t, err)
	ms := make([]*rocketmq.Message, n)
	for i := range ms {
		ms[i] = &rocketmq.Message{Topic: "T", Body: make([]byte, size)}
	}
	_, err = p.SendBatch(t.Context(), ms, producer.To(onlyQueue))
	require.NoError(t, err)
}

func resetTo(t *testing.T, b *testbroker.Cluster, to rocketmq.Position) {
	_, err := admin.New(b.Client(t)).ResetOffset(t.Context(), "G", "T", to)
	require.NoError(t, err)
	time.Sleep(resetTime)
}

// Brokers announce a reset only in the answer to a pull.
func TestResetReachesQueueThatDoesNotPull(t *testing.T) {
	slow.Test(t)
	const n = 4000
	fails := func(context.Context) error { return errors.New("poison") }
	hangs := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	broadcast := func(t testing.TB, cl *rocketmq.Client, opts ...memberOption) handlerConsumer {
		return newPush(t, cl, append(convert[consumer.PushOption](opts), earliest, consumer.Broadcast(nil))...)
	}
	for name, c := range map[string]struct {
		kind   constructor
		first  func(context.Context) error
		opts   []consumer.SubscribeOption
		client []rocketmq.Option
	}{
		"full cache":   {kind: orderedConsumer, first: fails},
		"failing key":  {kind: orderedConsumer, first: fails, opts: []consumer.SubscribeOption{consumer.ByKey()}},
		"span":         {kind: parallelConsumer, first: hangs},
		"broadcasting": {kind: broadcast, first: hangs},
		"cache limit":  {kind: orderedConsumer, first: fails, client: []rocketmq.Option{rocketmq.WithCacheLimit(64 << 10)}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendBacklog(t, b, n, 1)
				var last atomic.Int64
				r := start(t, c.kind(t, b.Client(t, c.client...), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
					if m.Offset == 0 {
						return c.first(ctx)
					}
					last.Store(m.Offset)
					return nil
				}, c.opts...)))
				time.Sleep(10 * time.Second)
				require.Less(t, health(t, r, 0).Cached, n)
				resetTo(t, b, rocketmq.StrictLatest())
				sendBacklog(t, b, 1, 1)
				time.Sleep(time.Second)
				require.EqualValues(t, n, last.Load())
			})
		})
	}
}

func TestResetReachesPausedTopic(t *testing.T) {
	eachKind(t, func(t *testing.T, newConsumer constructor) {
		virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
			var got received
			r := start(t, newConsumer(t, b.Client(t), subscribeT(got.handle)))
			require.NoError(t, r.Pause("T"))
			sendMany(t, b.Client(t), "T", 0, 10)
			time.Sleep(time.Second)
			for _, to := range []int64{10, 8} {
				resetTo(t, b, rocketmq.AtOffset(to))
				require.Equal(t, to, health(t, r, 0).Committed)
			}
			require.NoError(t, r.Resume("T"))
			time.Sleep(time.Minute)
			require.Equal(t, map[string]int{"8": 1, "9": 1}, got.bodies())
			requireOffset(t, b, 10)
		})
	})
}

// What a poll has returned before a reset must not be committed over it.
func TestResetReachesLitePullThatIsNotPolled(t *testing.T) {
	slow.Test(t)
	for name, opts := range map[string][]consumer.LitePullOption{
		"auto": {fromT}, "manual": {fromT, consumer.WithManualCommit()}, "FromQueues": {consumer.FromQueues(onlyQueue)},
	} {
		for cache, n := range map[string]int{"full": 4000, "empty": 5} {
			t.Run(name+"/"+cache, func(t *testing.T) {
				virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
					sendBacklog(t, b, n, 1)
					l := newLite(t, b.Client(t), append(opts, earliest)...)
					_, err := l.Poll(t.Context())
					require.NoError(t, err)
					time.Sleep(time.Second)
					resetTo(t, b, rocketmq.StrictLatest())
					require.EqualValues(t, n, l.Health().Queues[0].Committed)
					time.Sleep(time.Minute)
					requireOffset(t, b, int64(n))
					require.NoError(t, l.Close(t.Context()))
					requireOffset(t, b, int64(n))
				})
			})
		}
	}
}

// A broker may hold the pull of the previous owner for 20 s.
func TestIdleQueueIsOnlyProbedAtFirst(t *testing.T) {
	eachOf(t, pullingKinds(), func(t *testing.T, b *testbroker.Cluster, open opener) {
		open(t, b.Client(t), rocketmq.Earliest(), ignore)
		time.Sleep(time.Second)
		probes := b.On(testbroker.QueryOffset).Topic("T").Observe(func(*testbroker.Call) {})
		time.Sleep(25 * time.Second)
		early := probes.Hits()
		require.Positive(t, early)
		time.Sleep(time.Minute)
		require.Equal(t, early, probes.Hits())
	})
}

func TestResetReachesAllBroadcastingMembers(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 3)
		var members [3]received
		for i := range members {
			r := start(t, newPush(t, b.Client(t), earliest, consumer.Broadcast(nil), subscribeT(members[i].handle)))
			require.NoError(t, r.Pause("T"))
			defer func() {
				require.NoError(t, r.Resume("T"))
				time.Sleep(resetTime)
				require.Contains(t, members[i].bodies(), "5")
				require.NotContains(t, members[i].bodies(), "4")
			}()
		}
		time.Sleep(time.Minute) // their last pulls have ended
		sendMany(t, b.Client(t), "T", 3, 6)
		resetTo(t, b, rocketmq.AtOffset(5))
	})
}

// A Pull that only asks for offsets must not take the announcement away from the group's members.
func TestRangeDoesNotPullAsTheGroup(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		fillCompacted(t, b)
		pulls := b.On(testbroker.PullMessage).Group("G").Optional().Observe(func(*testbroker.Call) {})
		p, err := consumer.NewPull(b.Client(t), "G")
		require.NoError(t, err)
		_, _, err = p.Range(t.Context(), onlyQueue)
		require.NoError(t, err)
		require.Zero(t, pulls.Hits())
	})
}

// Apache's brokers do not wake a held pull for a reset. When it ends, it may bring the next reset.
func TestResetsWhilePullIsHeld(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendBacklog(t, b, 10, 1)
		held := b.On(testbroker.PullMessage).Topic("T").Skip(1).Times(1).Hold()
		l := newLite(t, b.Client(t), fromT, earliest)
		require.NoError(t, l.Ready(t.Context()))
		require.NoError(t, held.Wait(t.Context(), 1))
		later := b.On(testbroker.PullMessage).Topic("T").Where(func(c *testbroker.Call) bool {
			wait, _ := c.Field("suspendTimeoutMillis")
			offset, _ := c.Field("queueOffset")
			return wait != "0" && offset == "10"
		}).Hold()
		defer later.Release()
		resetTo(t, b, rocketmq.AtOffset(7))
		require.EqualValues(t, 7, l.Health().Queues[0].Committed)

		_, err := admin.New(b.Client(t)).ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(3))
		require.NoError(t, err)
		held.Release()
		time.Sleep(resetTime)
		require.EqualValues(t, 3, l.Health().Queues[0].Committed)
	})
}

// Apache's brokers announce a reset once, possibly in the answer to a pull from before a seek.
func TestResetComesWithThePullFromBeforeASeek(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendBacklog(t, b, 10, 1)
		before := b.On(testbroker.PullMessage).Topic("T").Skip(1).Times(1).Hold()
		l := newLite(t, b.Client(t), fromT, earliest)
		require.NoError(t, l.Ready(t.Context()))
		require.NoError(t, before.Wait(t.Context(), 1))
		defer b.On(testbroker.PullMessage).Topic("T").Hold().Release()
		require.NoError(t, l.Seek(t.Context(), onlyQueue, rocketmq.AtOffset(8)))

		_, err := admin.New(b.Client(t)).ResetOffset(t.Context(), "G", "T", rocketmq.AtOffset(3))
		require.NoError(t, err)
		before.Release()
		time.Sleep(resetTime)
		require.EqualValues(t, 3, l.Health().Queues[0].Committed)
	})
}
