package testbroker_test

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// In these tests a master and its slaves act like an elected group. Clients have default options.

const noMajority = "no leader: only 1 of 3 members can be reached"

// onLeaderRequests selects what only a leader carries out.
func onLeaderRequests(c *trio) *testbroker.Rule {
	return c.On(testbroker.SendMessage, testbroker.CommitOffset, testbroker.LockQueues, testbroker.UnlockQueues,
		testbroker.SendBack, testbroker.PopMessage, testbroker.AckMessage, testbroker.EndTransaction).Optional()
}

// trio is a cluster whose first master can be frozen for clients only. After Cluster.Freeze, a
// slave would take seconds to replace it.
type trio struct {
	*testbroker.Cluster
	frozen atomic.Bool
	// changed is when the change of the master has ended. A promotion takes time if another slave is still receiving.
	changed atomic.Pointer[time.Time]
}

func (c *trio) Client(t *testing.T) *rocketmq.Client {
	first := c.Addr("broker-a")
	return c.Cluster.Client(t, rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == first && c.frozen.Load() {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		conn, err := c.Dial(ctx, network, addr)
		if err == nil && addr == first {
			conn = freezingConn{conn, &c.frozen}
		}
		return conn, err
	}))
}

type freezingConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezingConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.frozen.Load() {
			return n, err
		}
	}
}

func threeServers(t *testing.T, opts ...testbroker.Option) *trio {
	log := &failureLog{T: t}
	t.Cleanup(log.print)
	return &trio{Cluster: testbroker.New(log, append(opts, testbroker.Virtual(), testbroker.Topic("T", 2), testbroker.Replicas(2))...)}
}

// eachMasterChange runs f for each way to lose a master. depose ends the master's role, and
// returns when the change to the next master will begin.
func eachMasterChange(t *testing.T, f func(t *testing.T, c *trio, depose func() time.Time)) {
	type step func(c *trio)
	nothing := func(*trio) {}
	failover := func(c *trio) { c.Failover("broker-a") }
	promote := func(c *trio) {
		onLeaderRequests(c).Server("broker-a").Reply(rocketmq.CodeServiceNotAvailable, "not the leader")
		c.Promote("broker-a-1")
	}
	// A leader that is cut off holds requests, and answers probes.
	cutOff := func(c *trio) {
		time.AfterFunc(680*time.Millisecond, onLeaderRequests(c).Server("broker-a").Drop().Remove)
	}
	for _, tc := range []struct {
		name       string
		begin, end step
		takes      time.Duration
	}{
		{"kill", func(c *trio) { c.Kill("broker-a") }, failover, 55 * time.Millisecond},
		{"freeze", func(c *trio) { c.frozen.Store(true) }, promote, 410 * time.Millisecond},
		{"no quorum", cutOff, promote, 690 * time.Millisecond},
		{"handover", nothing, promote, 55 * time.Millisecond},
		{"elected again", nothing, nothing, 710 * time.Millisecond},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := threeServers(t)
				f(t, c, func() time.Time {
					require.NoError(t, c.WaitReplicated(t.Context()))
					tc.begin(c)
					refusal := onLeaderRequests(c).Reply(rocketmq.CodeServiceNotAvailable, noMajority)
					time.AfterFunc(tc.takes, func() {
						tc.end(c)
						c.changed.Store(new(time.Now()))
						refusal.Remove()
					})
					return time.Now().Add(tc.takes)
				})
			})
		})
	}
}

func defaultProducer(t *testing.T, c *trio, opts ...producer.Option) *producer.Producer {
	t.Helper()
	p, err := producer.New(c.Client(t), opts...)
	require.NoError(t, err)
	return p
}

func committingProducer(t *testing.T, c *trio) *txn.Producer {
	t.Helper()
	p, err := txn.NewProducer(c.Client(t), "P", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
	require.NoError(t, err)
	return p
}

func withKey(key string) *rocketmq.Message {
	return &rocketmq.Message{Topic: "T", ShardingKey: key, Body: []byte("m")}
}

func TestMasterChangeSends(t *testing.T) {
	eachMasterChange(t, func(t *testing.T, c *trio, depose func() time.Time) {
		c.CreateTopic("U", 1)
		p, tp, ctx := defaultProducer(t, c), committingProducer(t, c), t.Context()
		errOf := func(_ any, err error) error { return err }
		ways := map[string]func() error{
			"plain":    func() error { return errOf(p.Send(ctx, withKey(""))) },
			"selector": func() error { return errOf(p.Send(ctx, withKey("k"), producer.Via(selector.HashFNV()))) },
			"batch":    func() error { return errOf(p.SendBatch(ctx, []*rocketmq.Message{withKey(""), withKey("")})) },
			"delayed, to another topic": func() error {
				return errOf(p.Send(ctx, &rocketmq.Message{Topic: "U", Body: []byte("m"), Delay: rocketmq.DelayLevel(1)}))
			},
			"async": func() error {
				outcome := make(chan error)
				p.SendAsync(ctx, withKey(""), func(_ rocketmq.SendResult, err error) { outcome <- err })
				return <-outcome
			},
			"transaction": func() error {
				return errOf(tp.Send(ctx, withKey(""), func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil }))
			},
		}
		for _, send := range ways {
			require.NoError(t, send())
		}
		depose()
		for way, send := range ways {
			go func() {
				if assert.NoError(t, send(), way) {
					assert.LessOrEqual(t, time.Since(*c.changed.Load()), 30*time.Millisecond, way)
				}
			}()
		}
		time.Sleep(4 * time.Second)
	})
}

// Neither earlier outages nor failed dials of the same server delay the next change.
func TestMasterChangeAgainAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const election = 610 * time.Millisecond
		c := threeServers(t)
		p, master := defaultProducer(t, c), "broker-a"
		send(t, p, "T", "m", 1)
		for range 6 {
			require.NoError(t, c.WaitReplicated(t.Context()))
			c.Kill(master)
			began, next := time.Now(), make(chan string, 1)
			time.AfterFunc(election, func() { next <- c.Failover("broker-a") })
			send(t, p, "T", "m", 1)
			require.Less(t, time.Since(began), election+30*time.Millisecond)
			c.Restart(master)
			master = <-next
		}
	})
}

func TestMasterChangeKeepsAsyncOrder(t *testing.T) {
	slow.Test(t)
	for name, opts := range map[string][]producer.Option{"plain": nil, "linger": {producer.WithLinger(5*time.Millisecond, 4096)}} {
		t.Run(name, func(t *testing.T) {
			eachMasterChange(t, func(t *testing.T, c *trio, depose func() time.Time) {
				const n, keys = 1000, 40
				p := defaultProducer(t, c, opts...)
				send(t, p, "T", "m", 1)
				depose()
				var offsets [n]int64
				for i := range n {
					p.SendAsync(t.Context(), withKey(strconv.Itoa(i%keys)), func(r rocketmq.SendResult, err error) {
						assert.NoError(t, err)
						offsets[i] = r.Offset
					})
					if i > 5*keys {
						time.Sleep(time.Millisecond)
					}
				}
				require.NoError(t, p.Flush(t.Context()))
				for i := keys; i < n; i++ {
					require.Greater(t, offsets[i], offsets[i-keys], "message %d", i)
				}
			})
		})
	}
}

// Even keys that may move to other brokers do not during an election, only if it fails.
func TestMasterChangeKeepsQueuesOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeServers(t, testbroker.Brokers(2))
		p := defaultProducer(t, c, producer.WithKeepQueues(0))
		queues := func() (all []rocketmq.Queue) {
			for key := range 4 {
				r, err := p.Send(t.Context(), withKey(strconv.Itoa(key)))
				require.NoError(t, err)
				all = append(all, r.Queue)
			}
			return all
		}
		before := queues()
		require.NoError(t, c.WaitReplicated(t.Context()))
		c.Kill("broker-a")
		time.AfterFunc(500*time.Millisecond, func() { c.Failover("broker-a") })
		require.Equal(t, before, queues())
		time.Sleep(5 * time.Second)
		c.Kill("broker-b")
		require.NotEqual(t, before, queues())
	})
}

func TestMasterChangeFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeServers(t)
		p := defaultProducer(t, c)
		queries := c.On(testbroker.QueryRoute).Topic("T").Observe(func(*testbroker.Call) {})
		onLeaderRequests(c).Reply(rocketmq.CodeServiceNotAvailable, noMajority)
		for range 10 {
			began := time.Now()
			_, err := p.Send(t.Context(), withKey(""))
			require.ErrorContains(t, err, noMajority)
			require.Equal(t, 3*time.Second, time.Since(began))
		}
		require.Less(t, queries.Hits(), 70+4*30, "four in a second, except at first")
		c.Kill("broker-a")
		_, err := p.Send(t.Context(), withKey(""))
		require.ErrorContains(t, err, "an elected group has no master until a majority")
	})
}

func liteOfT(t *testing.T, c *trio) *consumer.LitePull {
	t.Helper()
	l, err := consumer.NewLitePull(c.Client(t), "lite", consumer.FromTopic("T", selector.All()),
		consumer.StartFrom(rocketmq.Earliest()), consumer.WithManualCommit())
	require.NoError(t, err)
	return l
}

func simpleOfT(t *testing.T, c *trio) *consumer.Simple {
	t.Helper()
	s, err := consumer.NewSimple(c.Client(t), "simple", consumer.FromTopic("T", selector.All()), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	return s
}

func TestMasterChangeIdleConsumers(t *testing.T) {
	eachMasterChange(t, func(t *testing.T, c *trio, depose func() time.Time) {
		got := map[string]*bodies{"push": newBodies(), "ordered": newBodies(), "lite": newBodies(), "simple": newBodies()}
		push, err := consumer.NewPush(c.Client(t), "push", consumer.Subscribe("T", selector.All(), consumer.Each(got["push"].handle)))
		require.NoError(t, err)
		c.Run(t, push)
		ordered, err := consumer.NewOrdered(c.Client(t), "ordered", consumer.Subscribe("T", selector.All(), consumer.Each(got["ordered"].handle)),
			consumer.OnRebalance(func(_ context.Context, r consumer.Rebalance) { assert.NotEqual(t, consumer.Lost, r.Kind) }))
		require.NoError(t, err)
		c.Run(t, ordered)
		lite, simple, ctx := liteOfT(t, c), simpleOfT(t, c), t.Context()
		go func() {
			if ms, err := lite.Poll(ctx); assert.NoError(t, err) {
				_ = got["lite"].handle(ctx, ms[0])
			}
		}()
		go func() {
			if ms, err := simple.Receive(ctx, 1, time.Minute); assert.NoError(t, err) {
				_ = got["simple"].handle(ctx, ms[0].MessageView)
			}
		}()
		time.Sleep(2 * time.Second)
		depose()
		send(t, defaultProducer(t, c), "T", "m", 1)
		time.Sleep(700 * time.Millisecond)
		for kind, b := range got {
			assert.Equal(t, 1, b.count(), kind)
		}
	})
}

func TestMasterChangeCommitsAndAcks(t *testing.T) {
	eachMasterChange(t, func(t *testing.T, c *trio, depose func() time.Time) {
		lite, simple, ctx := liteOfT(t, c), simpleOfT(t, c), t.Context()
		_, err := defaultProducer(t, c).SendBatch(ctx, []*rocketmq.Message{withKey(""), withKey(""), withKey("")})
		require.NoError(t, err)
		synctest.Wait()
		polled, err := lite.Poll(ctx)
		require.NoError(t, err)
		popped, err := simple.Receive(ctx, 3, time.Minute)
		require.NoError(t, err)
		require.Len(t, popped, 3)
		bare, err := consumer.NewPull(c.Client(t), "bare")
		require.NoError(t, err)
		require.NoError(t, bare.Commit(ctx, polled[0].Queue, 1))
		fail := make(chan struct{})
		push, err := consumer.NewPush(c.Client(t), "push", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
				<-fail
				return consumer.DeadLetter(errors.New("invalid"))
			})))
		require.NoError(t, err)
		c.Run(t, push)
		time.Sleep(time.Second)

		elected := depose()
		close(fail)
		go func() { assert.NoError(t, lite.Commit(ctx)) }()
		go func() { assert.NoError(t, bare.Commit(ctx, polled[0].Queue, 3)) }()
		go func() { assert.NoError(t, popped[0].Ack(ctx)) }()
		go func() { assert.NoError(t, simple.AckAll(ctx, popped[1:]...)) }()
		time.Sleep(time.Until(elected) + time.Second)
		assert.Len(t, c.DeadLetters("push"), 3)
		for _, group := range []string{"lite", "bare", "push"} {
			assert.Zero(t, c.Lag(group, "T"), group)
		}
	})
}

// A lock that is not released would be honoured by the next leader for a minute.
func TestMasterChangeUnlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeServers(t)
		o, err := consumer.NewOrdered(c.Client(t), "G", consumer.Subscribe("T", selector.All(), consumer.Each(newBodies().handle)))
		require.NoError(t, err)
		c.Run(t, o)
		time.Sleep(time.Second)
		time.AfterFunc(time.Second, c.On(testbroker.UnlockQueues).Reply(rocketmq.CodeServiceNotAvailable, noMajority).Remove)
		require.NoError(t, o.Close(t.Context()))
	})
}

func TestMasterChangeKeepsAssignment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := threeServers(t)
		var events atomic.Int32
		for range 2 {
			g, err := consumer.NewPush(c.Client(t), "G", consumer.Subscribe("T", selector.All(), consumer.Each(newBodies().handle)),
				consumer.OnRebalance(func(context.Context, consumer.Rebalance) { events.Add(1) }))
			require.NoError(t, err)
			c.Run(t, g)
		}
		time.Sleep(25 * time.Second)
		require.NoError(t, c.WaitReplicated(t.Context()))
		events.Store(0)
		// Only the new master does not know the members. The old one may still be asked while it dies.
		time.AfterFunc(2*time.Second, c.On(testbroker.ListConsumers).Server("broker-a-1").Reply(rocketmq.CodeSystemError, "no consumer for this group").Remove)
		c.Kill("broker-a")
		c.Failover("broker-a")
		time.Sleep(10 * time.Second)
		require.Zero(t, events.Load())
	})
}

// An idle producer does not notice the change, and is asked all the same.
func TestMasterChangeChecksTransactions(t *testing.T) {
	eachMasterChange(t, func(t *testing.T, c *trio, depose func() time.Time) {
		_, err := committingProducer(t, c).Send(t.Context(), withKey(""), func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil })
		require.ErrorIs(t, err, txn.ErrUnknown)
		time.Sleep(time.Until(depose()))
		require.Eventually(t, func() bool { return c.changed.Load() != nil }, time.Second, time.Millisecond)
		time.Sleep(time.Until(*c.changed.Load()) + 10*time.Millisecond)
		c.CheckTransactions()
		time.Sleep(100 * time.Millisecond)
		require.Len(t, c.Messages("T"), 1)
	})
}
