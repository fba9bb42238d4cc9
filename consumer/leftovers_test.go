package consumer_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// lockTable follows the locks as Apache's brokers keep them: they are never removed unless their holder unlocks them.
type lockTable struct {
	mu      sync.Mutex
	holders map[wire.MessageQueue]string
}

func watchLocks(b *testbroker.Cluster) *lockTable {
	l := &lockTable{holders: map[wire.MessageQueue]string{}}
	b.On(testbroker.LockQueues, testbroker.UnlockQueues).Observe(func(c *testbroker.Call) {
		body := must(wire.DecodeLockBody(c.Body()))
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, q := range body.Queues {
			holder, locked := l.holders[q]
			if c.Op == testbroker.LockQueues && !locked {
				l.holders[q] = body.ClientID
			} else if c.Op == testbroker.UnlockQueues && holder == body.ClientID {
				delete(l.holders, q)
			}
		}
	})
	return l
}

func (l *lockTable) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.holders)
}

// runAndKill runs a member of group G, and cuts it off before it closes.
func runAndKill(t *testing.T, b *testbroker.Cluster) {
	network := &faultnet.Link{Over: b.Dial}
	client := must(rocketmq.NewClient(append(b.ClientOptions(), rocketmq.WithDialer(network.Dial))...))
	member := newPush(t, client, subscribeT(ignore))
	var running sync.WaitGroup
	running.Go(func() { _ = member.Run(t.Context()) })
	time.Sleep(5 * time.Second)
	network.Cut()
	_ = client.Close(within(t, time.Second))
	running.Wait()
}

func TestCloseLeavesNoClaimsAtAnyMoment(t *testing.T) {
	for after := 14 * time.Millisecond; after < 400*time.Millisecond; after += 7 * time.Millisecond {
		virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
			locks := watchLocks(b)
			b.On(testbroker.LockQueues, testbroker.UnlockQueues).AfterApply().Delay(20 * time.Millisecond)
			members := []*consumer.Push{newPush(t, b.Client(t), subscribeT(ignore)), newPush(t, b.Client(t), subscribeT(ignore))}
			var running sync.WaitGroup
			for _, member := range members {
				running.Go(func() { _ = member.Run(t.Context()) })
				time.Sleep(after)
			}
			for _, member := range members {
				require.NoError(t, member.Close(t.Context()))
			}
			running.Wait()
			synctest.Sleep(time.Second)
			require.Zero(t, locks.count(), "closed after %s", after)
		})
	}
}

func TestClaimsOfKilledMembersDoNotAddUp(t *testing.T) {
	for name, others := range map[string]int{"alone": 0, "beside others": 2} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 8, func(t *testing.T, b *testbroker.Cluster) {
				locks := watchLocks(b)
				for range others {
					start(t, newPush(t, b.Client(t), subscribeT(ignore)))
				}
				runAndKill(t, b)
				afterOne := locks.count()
				require.Positive(t, afterOne)
				for range 5 {
					runAndKill(t, b)
				}
				require.Equal(t, afterOne, locks.count())
			})
		})
	}
}

// A member that was alone has to claim its queue under its own name, although it no longer rebalances.
func TestNextOwnerWaitsForALoneMemberThatCloses(t *testing.T) {
	withHandover(t, endingAfter(21*time.Second, nil), func(e handoverEnv) {
		var closing sync.WaitGroup
		defer closing.Wait()
		closing.Go(func() { _ = e.owner.Close(e.Context()) })
		time.Sleep(time.Second)
		first, waited := e.takeOver(func() {})
		require.Equal(e, "later1", first)
		require.InDelta(e, 19, waited, 0.5)
	})
}

// Apache's brokers calculate the metrics of a group from its pulls.
func TestStalledMemberSendsNoPulls(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendBacklog(t, b, 4000, 1)
		b.On(testbroker.PullMessage).Group("G").Topic("T").Observe(func(c *testbroker.Call) {
			if filter, _ := c.Field("subscription"); filter != "TRUE" {
				t.Errorf("a pull of the group has the filter %q", filter)
			}
		})
		release := make(chan struct{})
		defer close(release)
		start(t, newPush(t, b.Client(t), consumer.Subscribe("T", selector.SQL("TRUE"), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			<-release
			return nil
		}))))
		time.Sleep(time.Second)
		pulls := b.On(testbroker.PullMessage).Topic("T").Optional().Observe(func(*testbroker.Call) {})
		time.Sleep(time.Minute)
		require.Zero(t, pulls.Hits())
	})
}

func TestNewGroupLogsItsBacklog(t *testing.T) {
	const line = "the group is new to these queues, and reads them from the earliest message"
	popping := func(t testing.TB, cl *rocketmq.Client, opts ...memberOption) handlerConsumer {
		return newPop(t, cl, convert[consumer.PopOption](opts)...)
	}
	for name, kind := range map[string]constructor{"push": parallelConsumer, "ordered": orderedConsumer, "pop": popping} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
				sendCold(t, b, "old", 40)
				var log logRecords
				for range 2 {
					c := start(t, kind(t, b.Client(t, log.option()), subscribeT(ignore)))
					synctest.Sleep(10 * time.Second)
					require.NoError(t, c.stop())
				}
				require.Len(t, log.attrs(line), 1)
				require.EqualValues(t, 40, log.attrs(line)[0]["backlog"])
			})
		})
	}
}

// Offsets in memory are gone at each start of a process, which would then read the whole topic.
func TestBroadcastStartsAtTheEndOnlyWithOffsetsInMemory(t *testing.T) {
	dir := t.TempDir()
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendCold(t, b, "old", 5)
		var inMemory, inFile received
		start(t, newBroadcast(t, b.Client(t), consumer.Broadcast(nil), subscribeT(inMemory.handle)))
		start(t, newBroadcast(t, b.Client(t), consumer.Broadcast(consumer.FileOffsets(dir)), subscribeT(inFile.handle)))
		synctest.Sleep(time.Second)
		require.Zero(t, inMemory.named("old"))
		require.Equal(t, 5, inFile.named("old"))
	})
}
