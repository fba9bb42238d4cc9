package testbroker_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// elected returns a group of three with the topic T, for virtual time.
func elected(t *testing.T, opts ...testbroker.Option) *testbroker.Cluster {
	log := &failureLog{T: t}
	t.Cleanup(log.print)
	return testbroker.New(log, append([]testbroker.Option{
		testbroker.Virtual(), testbroker.Elected(3), testbroker.Topic("T", 2), knob.SegmentSize(256 << 10),
	}, opts...)...)
}

func otherServers(c *testbroker.Cluster, server string) (others []string) {
	for _, r := range c.Replicas("broker-a") {
		if r.Server != server {
			others = append(others, r.Server)
		}
	}
	return others
}

// leaderFault is a way to lose a leader.
type leaderFault struct {
	name       string
	limit      time.Duration // for a send
	begin, end func(c *testbroker.Cluster, server string)
}

func healServer(c *testbroker.Cluster, server string) { c.Heal(server) }

var leaderFaults = []leaderFault{
	{"kill", time.Second, (*testbroker.Cluster).Kill, (*testbroker.Cluster).Restart},
	{"freeze", 1500 * time.Millisecond, (*testbroker.Cluster).Freeze, (*testbroker.Cluster).Thaw},
	{"cut off", 1500 * time.Millisecond, func(c *testbroker.Cluster, s string) { c.Partition(s) }, healServer},
	{"cut from members", 1500 * time.Millisecond, func(c *testbroker.Cluster, s string) { c.Partition(s, otherServers(c, s)...) }, healServer},
	{"handover", 100 * time.Millisecond, func(c *testbroker.Cluster, _ string) { c.Handover("broker-a") }, func(*testbroker.Cluster, string) {}},
	{"restart", 100 * time.Millisecond, (*testbroker.Cluster).Restart, func(*testbroker.Cluster, string) {}},
}

func eachLeaderFault(t *testing.T, test func(*testing.T, leaderFault)) {
	for _, f := range leaderFaults {
		t.Run(f.name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, f) }) })
	}
}

// Each helper is called right after the leader was lost.
func TestElectedHelpers(t *testing.T) {
	slow.Test(t)
	eachLeaderFault(t, func(t *testing.T, f leaderFault) {
		c, ctx := elected(t, testbroker.ManualClock(time.Time{})), t.Context()
		p, old := newProducer(t, c), ""
		depose := func() *testbroker.Cluster {
			if old != "" {
				f.end(c, old)
			}
			old = c.Leader("broker-a")
			f.begin(c, old)
			return c
		}
		depose().CreateTopic("U", 1)
		send(t, p, "U", "m", 3)
		require.Len(t, depose().Messages("U"), 3)

		got := newBodies()
		stop := consume(t, c.Client(t), "G", "U", got)
		require.NoError(t, depose().WaitConsumed(ctx, "G", "U", 3))
		require.Zero(t, depose().Lag("G", "U"))
		require.Contains(t, depose().Groups(), "G")
		require.Len(t, depose().Members("G"), 1)

		for i, d := range []rocketmq.Delay{rocketmq.DelayLevel(5), rocketmq.DelayFor(10 * time.Minute)} {
			_, err := p.Send(ctx, &rocketmq.Message{Topic: "U", Body: fmt.Append(nil, i), Delay: d})
			require.NoError(t, err)
		}
		require.Equal(t, 2, depose().Delayed())
		waited, err := depose().AdvanceToNext(ctx)
		require.NoError(t, err)
		require.Equal(t, time.Minute, waited)
		depose().Advance(9 * time.Minute)
		require.NoError(t, depose().WaitIdle(ctx))
		require.Equal(t, 5, got.count())
		require.Len(t, c.Messages("U"), 5, "what Advance has delivered is not delivered again")
		stop()

		tp, err := txn.NewProducer(c.Client(t), "P", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
		require.NoError(t, err)
		_, err = tp.Send(ctx, withKey(""), func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil })
		require.ErrorIs(t, err, txn.ErrUnknown)
		require.Equal(t, 1, depose().Undecided())
		depose().CheckTransactions()
		require.NoError(t, c.WaitDecided(ctx))
		require.Len(t, depose().Messages("T"), 1)
	})
}

func TestElectedRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t, testbroker.ManualClock(time.Time{}))
		tried := failing(t, c.Client(t), "G", "T")
		send(t, newProducer(t, c), "T", "m", 1)
		c.Advance(time.Hour)
		c.Kill(c.Leader("broker-a"))
		c.Advance(4 * time.Hour)
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Len(t, c.DeadLetters("G"), 1)
		require.Len(t, tried, 17)
	})
}

func TestElectedAdvanceToNextWithoutMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t, testbroker.ManualClock(time.Time{}))
		c.Kill("broker-a")
		c.Kill("broker-a-1")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := c.AdvanceToNext(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func requireEverywhere(t *testing.T, c *testbroker.Cluster, messages int) {
	t.Helper()
	require.NoError(t, c.WaitReplicated(t.Context()))
	for _, r := range c.Replicas("broker-a") {
		require.Len(t, c.MessagesOn(r.Server, "T"), messages, r.Server)
	}
}

func TestElectedLostDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t, testbroker.CrashDisk())
		p := newProducer(t, c)
		for round := range uint64(6) {
			send(t, p, "T", "m", 2)
			old := c.Leader("broker-a")
			c.Crash(old, round)
			if round%2 == 0 {
				c.Wipe(old)
			}
			c.Restart(old)
		}
		requireEverywhere(t, c, 12)
	})
}

func TestElectedPowerFailureOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t, testbroker.CrashDisk(), testbroker.SyncFlush())
		send(t, newProducer(t, c), "T", "m", 3)
		all := otherServers(c, "")
		for i, server := range all {
			c.Crash(server, uint64(i))
		}
		c.Wipe(all[0]) // so the first two are no majority
		for _, server := range all {
			c.Restart(server)
		}
		requireEverywhere(t, c, 3)
	})
}

func TestElectedFiveSurviveTwoFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t, testbroker.Elected(5))
		p := newProducer(t, c)
		c.Kill(c.Leader("broker-a"))
		frozen := c.Leader("broker-a")
		c.Freeze(frozen)
		send(t, p, "T", "m", 1)
		c.Kill(c.Leader("broker-a"))
		require.ErrorContains(t, allProducers(t, c)["sync"]("refused"), "majority")
		c.Thaw(frozen)
		send(t, p, "T", "m", 1)
	})
}

func TestElectedWithSlave(t *testing.T) {
	slow.Test(t)
	eachLeaderFault(t, func(t *testing.T, f leaderFault) {
		c := elected(t, testbroker.Replicas(1))
		p := newProducer(t, c)
		for round := range 3 {
			old := c.Leader("broker-a")
			f.begin(c, old)
			require.NotContains(t, []string{old, "broker-a-3"}, c.Leader("broker-a"))
			send(t, p, "T", "m", 1)
			time.Sleep(2 * time.Second)
			require.Len(t, c.MessagesOn("broker-a-3", "T"), round+1)
			f.end(c, old)
			requireEverywhere(t, c, round+1)
		}
	})
}

func TestElectedServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t)
		require.Equal(t, "broker-b", c.AddBroker())
		next := c.Handover("broker-b")
		require.Equal(t, next, c.Leader("broker-b"))
		c.Kill(next)
		c.Restart("namesrv-0")
		full := c.Leader("broker-a")
		c.FillDisk(full, 0.95)
		time.Sleep(time.Second)
		require.NotEqual(t, full, c.Leader("broker-a"))
		send(t, newProducer(t, c), "T", "m", 4)
		all := c.Messages("T")
		require.Len(t, all, 4)
		require.NotEqual(t, all[0].Queue.Broker, all[3].Queue.Broker)
	})
}

func TestElectedRulesDoNotSeeMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := elected(t, testbroker.Strict())
		c.Kill("namesrv-0")
		time.Sleep(time.Second)
		all := c.On().Optional().Drop()
		c.Kill(c.Leader("broker-a"))
		c.Leader("broker-a")
		require.Zero(t, all.Hits())
		all.Remove()
		c.Restart("namesrv-0")
		c.Handover("broker-a")
		time.Sleep(time.Second)
	})
}

// With sockets and files. The second cluster has other ports.
func TestElectedRealTime(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	opts := []testbroker.Option{testbroker.Elected(3), testbroker.Dir(t.TempDir()), testbroker.TLS(), testbroker.ManualClock(time.Time{})}
	t.Run("first", func(t *testing.T) {
		c := testbroker.New(t, append(opts, testbroker.Topic("T", 1))...)
		p := newProducer(t, c)
		for _, f := range leaderFaults[:3] {
			old := c.Leader("broker-a")
			f.begin(c, old)
			require.NotEqual(t, old, c.Leader("broker-a"))
			send(t, p, "T", f.name, 1)
			f.end(c, old)
		}
	})
	c, got := testbroker.New(t, opts...), newBodies()
	stop := consume(t, c.Client(t), "G", "T", got)
	defer stop()
	got.await(t, 3)
}

func TestHandoverToSlave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Replicas(1))
		require.Equal(t, "broker-a-1", c.Handover("broker-a"))
		require.Equal(t, "broker-a-1", c.Leader("broker-a"))
	})
}

func TestElectedMistakes(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		_, err := testbroker.Start(t.Context(), testbroker.Elected(2), testbroker.SyncReplication())
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, "Elected(2): 3 members")
		require.ErrorContains(t, err, "leave SyncReplication out")

		c, err := testbroker.Start(t.Context(), testbroker.Virtual(), testbroker.Elected(3), testbroker.Replicas(1))
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close(t.Context())) }()
		fails := func(want string, f func()) {
			defer func() { assert.Contains(t, recover(), want) }()
			f()
		}
		fails("does that by itself", func() { c.Failover("broker-a") })
		fails("only members can lead", func() { c.Promote("broker-a-3") })
		fails("the brokers are [broker-a]", func() { c.Handover("broker-a-1") })
		c.Partition("broker-a-1")
		fails("exists already", func() { c.Partition("broker-a-1") })
		fails("does not reach it", func() { c.Promote("broker-a-1") })
		c.Kill("broker-a")
		fails("2 of its 3 members must be up", func() { c.Leader("broker-a") })
		fails("no majority", func() { c.CreateTopic("U", 1) })
		c.Wipe("broker-a")
		c.Restart("broker-a")
		fails("has no data and no vote", func() { c.Leader("broker-a") })
	})
}

// In about one of twelve elections both followers begin at once and split the vote. That must not cost
// another timeout.
func TestElectedSplitVotes(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := elected(t)
		for range 60 {
			old, began := c.Leader("broker-a"), time.Now()
			c.Freeze(old)
			c.Leader("broker-a")
			require.LessOrEqual(t, time.Since(began), 750*time.Millisecond)
			c.Thaw(old)
			require.NoError(t, c.WaitReplicated(t.Context()))
		}
	})
}
