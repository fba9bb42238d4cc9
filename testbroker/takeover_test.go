package testbroker_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// What the old master had not finished when it died, the new one finishes.

// takeOver runs a test in virtual time, with a cluster whose master can be replaced.
func takeOver(t *testing.T, f func(t *testing.T, c *testbroker.Cluster, replace func())) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 2), testbroker.Replicas(2), testbroker.SyncReplication())
		f(t, c, func() {
			require.NoError(t, c.WaitReplicated(t.Context()))
			c.Kill("broker-a")
			c.Failover("broker-a")
		})
	})
}

// received counts what a consumer gets.
type received struct {
	mu    sync.Mutex // guards count
	count map[string]int
}

func (r *received) add(m *rocketmq.MessageView) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count[string(m.Body)]++
	return r.count[string(m.Body)]
}

func (r *received) all() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]int{}
	maps.Copy(out, r.count)
	return out
}

func TestNewMasterDecidesTransactions(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, replace func()) {
		check := func(_ context.Context, m *rocketmq.MessageView) (txn.State, error) {
			if string(m.Body) == "commit" {
				return txn.Commit, nil
			}
			return txn.Rollback, nil
		}
		p, err := txn.NewProducer(c.Client(t), "shop", check)
		require.NoError(t, err)
		for _, body := range []string{"commit", "rollback"} {
			_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte(body)}, func(context.Context, txn.Tx) (txn.State, error) {
				return txn.Unknown, nil
			})
			require.ErrorIs(t, err, txn.ErrUnknown)
		}
		replace()
		require.Equal(t, 2, c.Undecided())
		require.NoError(t, c.WaitDecided(t.Context()))
		require.Len(t, c.Messages("T"), 1)
		require.Equal(t, "commit", string(c.Messages("T")[0].Body))
	})
}

func TestNewMasterDeliversDelayedMessages(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, replace func()) {
		p := newProducer(t, c)
		for i, d := range []rocketmq.Delay{rocketmq.DelayFor(time.Minute), rocketmq.DelayLevel(5), rocketmq.DelayFor(10 * time.Second)} {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: fmt.Append(nil, i), Delay: d})
			require.NoError(t, err)
		}
		time.Sleep(30 * time.Second)
		require.Len(t, c.Messages("T"), 1, "the last one was due")
		replace()
		require.Len(t, c.Messages("T"), 1)
		time.Sleep(time.Minute)
		require.Len(t, c.Messages("T"), 3)
	})
}

func TestNewMasterRetriesMessages(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, replace func()) {
		got := &received{count: map[string]int{}}
		g, err := consumer.NewPush(c.Client(t), "G", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				if got.add(m) < 3 {
					return errors.New("not yet")
				}
				return nil
			})))
		require.NoError(t, err)
		c.Run(t, g)
		send(t, newProducer(t, c), "T", "m", 5)
		time.Sleep(time.Second)
		replace()
		time.Sleep(2 * time.Minute)
		require.Equal(t, map[string]int{"m-0": 3, "m-1": 3, "m-2": 3, "m-3": 3, "m-4": 3}, got.all())
	})
}

func TestNewMasterKnowsWhatWasPopped(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, replace func()) {
		s, err := consumer.NewSimple(c.Client(t), "G", consumer.FromTopic("T", selector.All()), consumer.StartFrom(rocketmq.Earliest()))
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close(t.Context())) }()
		send(t, newProducer(t, c), "T", "m", 6)
		got := map[string]int{}
		receive := func(until time.Duration, acknowledge bool) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), until)
			defer cancel()
			for ctx.Err() == nil {
				msgs, err := s.Receive(ctx, 10, 30*time.Second)
				if ctx.Err() != nil {
					return
				}
				require.NoError(t, err)
				for i, m := range msgs {
					got[string(m.Body)]++
					if acknowledge || i%2 == 0 {
						require.NoError(t, s.AckAll(t.Context(), m))
						got[string(m.Body)] += 100
					}
				}
			}
		}
		receive(time.Second, false)
		require.Len(t, got, 6)
		replace()
		receive(2*time.Minute, true)
		for body, n := range got {
			require.Contains(t, []int{101, 102}, n, "%s: once acknowledged, and at most once delivered again", body)
		}
	})
}

// The new master lacks messages that consumers have already handled. They get all that it
// accepts, although those have the same offsets.
func TestConsumersAreAheadOfTheNewMaster(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Replicas(1))
			got := &received{count: map[string]int{}}
			handler := consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				got.add(m)
				return nil
			}))
			var g testbroker.Runner
			var err error
			if ordered {
				g, err = consumer.NewOrdered(c.Client(t), "G", consumer.StartFrom(rocketmq.Earliest()), handler)
			} else {
				g, err = consumer.NewPush(c.Client(t), "G", consumer.StartFrom(rocketmq.Earliest()), handler)
			}
			require.NoError(t, err)
			c.Run(t, g)
			p := newProducer(t, c)
			send(t, p, "T", "kept", 10)
			require.NoError(t, c.WaitConsumed(t.Context(), "G", "T", 10))
			require.NoError(t, c.WaitReplicated(t.Context()))
			c.Restart("broker-a-1") // saves the tables
			c.Kill("broker-a-1")
			send(t, p, "T", "lost", 100)
			require.NoError(t, c.WaitConsumed(t.Context(), "G", "T", 110))
			c.Kill("broker-a")
			c.Restart("broker-a-1")
			c.Failover("broker-a")
			send(t, p, "T", "new", 150)
			time.Sleep(time.Minute)
			for i := range 150 {
				require.Equal(t, 1, got.all()[fmt.Sprintf("new-%d", i)], "new-%d, ordered=%t", i, ordered)
			}
			require.Zero(t, c.Lag("G", "T"))
		})
	}
}

// Each member of a group that broadcasts has offsets of its own, so each one can be ahead.
func TestBroadcastingMembersAreAheadOfTheNewMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Replicas(1))
		p := newProducer(t, c)
		send(t, p, "T", "kept", 10)
		require.NoError(t, c.WaitReplicated(t.Context()))
		var members []*received
		for range 3 {
			members = append(members, runMember(t, c, consumer.Broadcast(consumer.MemoryOffsets())))
		}
		c.Partition("broker-a", "broker-a-1")
		send(t, p, "T", "lost", 20)
		time.Sleep(time.Second)
		c.Freeze("broker-a") // the members notice that later than a new producer
		c.Failover("broker-a")
		send(t, newProducer(t, c), "T", "new", 30)
		time.Sleep(2 * time.Minute)
		for _, got := range members {
			require.Len(t, got.all(), 60)
		}
	})
}

// runMember runs a member of the group G that reads the topic T from its beginning.
func runMember(t *testing.T, c *testbroker.Cluster, opts ...consumer.PushOption) *received {
	t.Helper()
	got := &received{count: map[string]int{}}
	g, err := consumer.NewPush(rarelyRefreshing(t, c), "G", append(opts, consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			got.add(m)
			return nil
		})))...)
	require.NoError(t, err)
	c.Run(t, g)
	return got
}

// rarelyRefreshing returns a client that refreshes routes as rarely as in production.
func rarelyRefreshing(t *testing.T, c *testbroker.Cluster) *rocketmq.Client {
	return c.Client(t, rocketmq.WithRouteRefresh(30*time.Second))
}

// The consumer already reads from the slave, and learns late that this has become the master.
func TestConsumerIsAheadOfTheSlaveThatItReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 2), testbroker.Replicas(1))
		got, p := runMember(t, c), newProducer(t, c)
		send(t, p, "T", "kept", 10)
		require.NoError(t, c.WaitReplicated(t.Context()))
		c.Partition("broker-a", "broker-a-1")
		send(t, p, "T", "lost", 20)
		time.Sleep(time.Second)
		c.Kill("broker-a")
		time.Sleep(12 * time.Second)
		c.Failover("broker-a")
		send(t, p, "T", "new", 60)
		time.Sleep(time.Minute)
		require.Len(t, got.all(), 90)
	})
}

func TestConsumerIsAheadOfAMasterThatLostPower(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) {
			c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 2), testbroker.Replicas(1),
				testbroker.CrashDisk(), knob.SegmentSize(256<<10))
			got, p := runMember(t, c), newProducer(t, c)
			time.Sleep(12 * time.Second)
			send(t, p, "T", "old", 50)
			time.Sleep(10 * time.Millisecond)
			c.Crash("broker-a", seed)
			time.Sleep(7 * time.Second)
			c.Restart("broker-a")
			send(t, p, "T", "new", 100)
			time.Sleep(time.Minute)
			require.Len(t, got.all(), 150, "seed %d", seed)
		})
	}
}

func TestNewMasterHasQueuesThatWereJustAdded(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, _ func()) {
		require.NoError(t, c.WaitReplicated(t.Context()))
		c.CreateTopic("T", 8)
		send(t, newProducer(t, c), "T", "m", 16)
		c.Kill("broker-a")
		c.Failover("broker-a")
		got := runMember(t, c)
		time.Sleep(time.Minute)
		require.Len(t, got.all(), 16)
	})
}

func TestPromotionDoesNotRepeatTimers(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, _ func()) {
		_, err := newProducer(t, c).Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x"), Delay: rocketmq.DelayFor(2 * time.Second)})
		require.NoError(t, err)
		time.Sleep(15 * time.Second)
		c.Promote("broker-a-1")
		time.Sleep(time.Minute)
		require.Len(t, c.Messages("T"), 1)
	})
}

func TestPopFindsTheNewMaster(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, _ func()) {
		s, err := consumer.NewSimple(rarelyRefreshing(t, c), "G", consumer.FromTopic("T", selector.All()), consumer.StartFrom(rocketmq.Earliest()))
		require.NoError(t, err)
		receive := func() {
			t.Helper()
			send(t, newProducer(t, c), "T", "m", 1)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			msgs, err := s.Receive(ctx, 1, time.Hour)
			require.NoError(t, err)
			require.Len(t, msgs, 1)
		}
		receive()
		c.Promote("broker-a-1")
		receive()
	})
}

// A master has the offsets that were committed to its slave before it serves anybody.
func TestMasterReturnsWithTheOffsetsOfItsSlave(t *testing.T) {
	takeOver(t, func(t *testing.T, c *testbroker.Cluster, _ func()) {
		send(t, newProducer(t, c), "T", "m", 10)
		require.NoError(t, c.WaitReplicated(t.Context()))
		c.Kill("broker-a")
		stop := consume(t, c.Client(t), "G", "T", newBodies())
		time.Sleep(20 * time.Second)
		stop()
		c.Restart("broker-a")
		require.Zero(t, c.Lag("G", "T"))
	})
}
