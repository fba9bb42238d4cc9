package consumer_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// churn lets members of topic T join and leave 60 times while put stores messages and
// lets time pass. It returns the number of messages and how many were handled twice.
func churn(t *testing.T, b *fake, put func(r *rand.Rand) (sent int)) (sent, twice int) {
	var got received
	h := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		time.Sleep(3 * time.Millisecond)
		got.add(m)
		return nil
	})
	join := func() *running {
		return start(t, newPush(t, b.client(), earliest, consumer.Subscribe("T", selector.All(), h)))
	}
	members := []*running{join()}
	r := rand.New(rand.NewPCG(7, 7))
	for range 60 {
		sent += put(r)
		switch i := r.IntN(len(members)); {
		case len(members) < 2 || len(members) < 5 && r.IntN(2) == 0:
			members = append(members, join())
		default:
			require.NoError(t, members[i].stop())
			members = slices.Delete(members, i, i+1)
		}
	}
	synctest.Sleep(30 * time.Second)
	require.Len(t, got.bodies(), sent, "every message was handled")
	queues := 0
	for _, m := range members {
		queues += assigned(m)
	}
	require.Equal(t, 8, queues, "each queue has one owner")
	for _, m := range members {
		require.NoError(t, m.stop())
	}
	total := int64(0)
	for q := range 8 {
		total += b.stored("T", q)
	}
	require.EqualValues(t, sent, total)
	return sent, len(got.msgs) - sent
}

// Members join and leave between bursts of messages. No message is lost or handled
// twice.
func TestChurn(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 8)
		n := 0
		sent, twice := churn(t, b, func(r *rand.Rand) int {
			for range 40 {
				b.put("T", r.IntN(8), fmt.Sprint(n))
				n++
			}
			time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
			return 40
		})
		require.Zero(t, twice, "of %d", sent)
	})
}

// Members join and leave while messages arrive continuously. Running handlers can
// finish before the next owner begins.
func TestChurnWhileMessagesFlow(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 8)
		n := 0
		flow := func(r *rand.Rand) int {
			began := n
			for range 20 + r.IntN(180) {
				b.put("T", r.IntN(8), fmt.Sprint(n))
				n++
				time.Sleep(5 * time.Millisecond)
			}
			return n - began
		}
		stop, flowed := make(chan struct{}), make(chan int)
		go func() {
			sum := 0
			r := rand.New(rand.NewPCG(8, 8))
			for {
				select {
				case <-stop:
					flowed <- sum
					return
				default:
				}
				sum += flow(r)
			}
		}()
		changes := 0
		_, twice := churn(t, b, func(r *rand.Rand) int {
			time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
			if changes++; changes == 60 {
				close(stop)
				return <-flowed
			}
			return 0
		})
		require.Zero(t, twice, "of %d", n)
	})
}

// setUpQueue creates topic T with one queue of n messages, of which the group has
// consumed some.
func setUpQueue(b *fake, done, all int) {
	b.topic("T", 1)
	for i := range all {
		b.put("T", 0, fmt.Sprint(i))
	}
	b.setOffset(0, int64(done))
}

// addIdleMember lists another member of the group. It sorts last and does nothing.
func addIdleMember(b *fake) {
	b.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
		b.mu.Lock()
		l := wire.ConsumerList{IDs: []string{"zzz@1"}}
		for _, id := range b.members {
			l.IDs = append(l.IDs, id)
		}
		b.mu.Unlock()
		r.Reply(wire.RespSuccess, "", nil, l.AppendJSON(nil))
		return true
	})
}

// firstPull starts a consumer. It returns how long it took to be ready and to send the
// first pull, and the offset of that pull.
func firstPull(t *testing.T, b *fake) (ready, pulled time.Duration, from int64) {
	var first sync.Once
	at, offset := make(chan time.Time, 1), make(chan int64, 1)
	b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
		var h wire.PullRequest
		_ = h.DecodeExt(r.Frame())
		if string(h.Topic) == "T" && h.SysFlag&wire.PullSuspend != 0 {
			first.Do(func() { at <- time.Now(); offset <- h.Offset })
		}
		return false
	})
	began := time.Now()
	c := start(t, newPush(t, b.client(), earliest, subscribeT(ignore)))
	ready = time.Since(began)
	pulled = (<-at).Sub(began)
	require.NoError(t, c.stop())
	return ready, pulled, <-offset
}

func TestTakeOver(t *testing.T) {
	for _, tc := range []struct {
		name   string
		script func(b *fake)
		pulled time.Duration
		from   int64
	}{
		{"a member that is alone waits for nobody", func(*fake) {}, 0, 5},
		{"a member of a new group that is alone", makeGroupNew, 0, 1},
		{"a new group whose other member does nothing", func(b *fake) {
			addIdleMember(b)
			makeGroupNew(b)
		}, 100 * time.Millisecond, 1},
		{"a new group whose other member has begun at the same time", func(b *fake) {
			addIdleMember(b)
			makeGroupNew(b)
			commitLater(b, 60*time.Millisecond, 7)
		}, 150 * time.Millisecond, 7},
		{"an owner that has said all", addIdleMember, 100 * time.Millisecond, 5},
		{"an owner that commits later", func(b *fake) {
			addIdleMember(b)
			commitLater(b, 60*time.Millisecond, 7)
		}, 150 * time.Millisecond, 7},
		{"an owner whose handlers take a while", func(b *fake) {
			addIdleMember(b)
			commitLater(b, 60*time.Millisecond, 7)
			commitLater(b, 130*time.Millisecond, 9)
		}, 200 * time.Millisecond, 9},
		{"an owner that never ends", func(b *fake) {
			addIdleMember(b)
			for i := range 100 {
				commitLater(b, time.Duration(i)*40*time.Millisecond, 6+int64(i)%14)
			}
		}, time.Second, -1},
		{"a broker that does not say", func(b *fake) {
			addIdleMember(b)
			var asked atomic.Int32
			b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
				var h wire.QueryOffsetRequest
				_ = h.DecodeExt(r.Frame())
				if h.Topic != "T" || h.QueueID != 0 || asked.Add(1) == 1 {
					return false
				}
				r.Drop()
				return true
			})
		}, 3100 * time.Millisecond, 5}, // the request timeout
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				setUpQueue(b, 5, 20)
				tc.script(b)
				ready, pulled, from := firstPull(t, b)
				require.Zero(t, ready, "Ready does not wait for the previous owner")
				require.Equal(t, tc.pulled, pulled)
				if tc.from >= 0 {
					require.Equal(t, tc.from, from)
				}
			})
		})
	}
}

// makeGroupNew removes the group's offsets.
func makeGroupNew(b *fake) {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.offsets)
	b.topics["T"].min[0] = 1 // so a missing offset is not 0
}

// commitLater makes the previous owner commit an offset after a delay.
func commitLater(b *fake, in time.Duration, to int64) {
	time.AfterFunc(in, func() { b.setOffset(0, to) })
}

// A consumer that is closed before it has begun with a queue does not overwrite the
// offset of the previous owner.
func TestCloseDuringTakeOver(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		setUpQueue(b, 5, 20)
		addIdleMember(b)
		c := start(t, newPush(t, b.client(), earliest, subscribeT(ignore)))
		require.Equal(t, consumer.StateTakingOver, c.Health().Queues[0].State)
		commitLater(b, 50*time.Millisecond, 9)
		time.Sleep(60 * time.Millisecond)
		require.NoError(t, c.stop())
		require.EqualValues(t, 9, b.stored("T", 0))
		for _, q := range b.pulls {
			require.NotEqual(t, "T", string(q.Topic))
		}
	})
}

// A handler that finishes after its queue was revoked still commits, unless the next
// owner has got further.
func TestRevokedQueueKeepsHigherOffset(t *testing.T) {
	for further, want := range map[int64]int64{0: 20, 3: 20, 60: 60} {
		bubble(t, func(t *testing.T, b *fake) {
			setUpQueue(b, 0, 20)
			gate := make(chan struct{})
			c := start(t, newPush(t, b.client(rocketmq.WithInstanceName("zzz")), earliest,
				subscribeT(func(context.Context, *rocketmq.MessageView) error { <-gate; return nil })))
			synctest.Wait()
			b.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
				b.mu.Lock()
				l := wire.ConsumerList{IDs: []string{"0@0"}} // sorts first and gets the queue
				for _, id := range b.members {
					l.IDs = append(l.IDs, id)
				}
				b.mu.Unlock()
				r.Reply(wire.RespSuccess, "", nil, l.AppendJSON(nil))
				return true
			})
			b.notify("G")
			synctest.Wait()
			require.Zero(t, assigned(c))
			commitLater(b, 10*time.Millisecond, further)
			time.Sleep(20 * time.Millisecond)
			close(gate)
			synctest.Sleep(time.Millisecond)
			require.Equal(t, want, b.stored("T", 0))
			require.NoError(t, c.stop())
		})
	}
}

// A background commit may be lost. Close commits again and waits for the response.
func TestCloseRepeatsLostCommits(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		setUpQueue(b, 0, 20)
		var closing atomic.Bool
		b.on(wire.ReqUpdateConsumerOffset, func(r *remoting.Request) bool {
			return !closing.Load() && b.stored("T", 0) >= 0 // the request is lost, unless it has the start
		})
		var got received
		c := start(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Sleep(6 * time.Second)
		require.Len(t, got.bodies(), 20)
		b.setOffset(0, 0) // pulls commit, too
		closing.Store(true)
		require.NoError(t, c.stop())
		require.EqualValues(t, 20, b.stored("T", 0))
	})
}

// Many queues move at the same time. All of them are unlocked in time, even if each
// request is slow.
func TestOrderedHandOverOfManyQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues = 400
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", queues))
		b.On(testbroker.UnlockQueues).Delay(10 * time.Millisecond)
		member := func() *running {
			return start(t, newOrdered(t, b.Client(t), subscribeT(ignore)))
		}
		first := member()
		second := member()
		time.Sleep(3 * time.Second)
		pulling := 0
		for _, q := range second.Health().Queues {
			if q.Queue.Topic == "T" && q.State == consumer.StatePulling {
				pulling++
			}
		}
		require.Equal(t, queues/2, pulling)
		require.NoError(t, first.stop())
		require.NoError(t, second.stop())
	})
}
