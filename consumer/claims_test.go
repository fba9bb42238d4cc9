package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// handoverEnv has the topic T with one queue, which goes to the member with the lowest id.
type handoverEnv struct {
	*testing.T
	cluster *testbroker.Cluster
	next    chan string // what the next owner has handled
	owner   *consumer.Push
}

func newHandoverEnv(t *testing.T, opts ...testbroker.Option) handoverEnv {
	cluster := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...)
	return handoverEnv{T: t, cluster: cluster, next: make(chan string, 16)}
}

// withHandover runs f when member b has finished "quick", and is in its call for "slow", which came before.
func withHandover(t *testing.T, slowCall func(context.Context) error, f func(e handoverEnv)) {
	synctest.Test(t, func(t *testing.T) {
		e := newHandoverEnv(t)
		e.owner = e.join("b", func(ctx context.Context, m *rocketmq.MessageView) error {
			if string(m.Body) == "slow" {
				return slowCall(ctx)
			}
			return nil
		})
		time.Sleep(2 * time.Minute) // the claim must have been renewed
		e.send("slow")
		e.send("quick")
		time.Sleep(time.Second)
		f(e)
	})
}

func (e handoverEnv) join(id string, handle func(context.Context, *rocketmq.MessageView) error) *consumer.Push {
	c := must(consumer.NewPush(e.cluster.Client(e, rocketmq.WithInstanceName(id)), "G", subscribeT(handle)))
	e.cluster.Run(e, c)
	return c
}

func (e handoverEnv) send(body string) {
	must(must(producer.New(e.cluster.Client(e))).Send(e.Context(), &rocketmq.Message{Topic: "T", Body: []byte(body)}))
}

// takeOver starts the next owner, and returns its first message and how long that took.
func (e handoverEnv) takeOver(meanwhile func()) (first string, waited float64) {
	began := time.Now()
	e.join("a", func(_ context.Context, m *rocketmq.MessageView) error {
		e.next <- fmt.Sprint(string(m.Body), m.Attempt)
		return nil
	})
	time.Sleep(200 * time.Millisecond)
	e.send("later")
	meanwhile()
	return <-e.next, time.Since(began).Seconds()
}

func endingAfter(d time.Duration, result error) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return result
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestNextOwnerWaitsForARunningCall(t *testing.T) {
	withHandover(t, endingAfter(21*time.Second, nil), func(e handoverEnv) {
		first, waited := e.takeOver(func() {})
		require.Equal(e, "later1", first)
		require.InDelta(e, 20, waited, 0.3)
	})
}

func TestNextOwnerWaitsForALitePull(t *testing.T) {
	for name, c := range map[string]struct {
		option   consumer.LitePullOption
		working  time.Duration // before the next poll
		first    string
		handover float64
	}{
		"confirms":      {consumer.WithPollSize(1), 10 * time.Second, "later1", 10},
		"is too slow":   {consumer.WithDrainTimeout(5 * time.Second), time.Minute, "slow1", 5},
		"never commits": {consumer.WithManualCommit(), 0, "slow1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newHandoverEnv(t)
				client := e.cluster.Client(e, rocketmq.WithInstanceName("b"))
				owner := must(consumer.NewLitePull(client, "G", consumer.FromTopic("T", selector.All()), c.option))
				e.send("slow")
				require.Len(t, must(owner.Poll(t.Context())), 1)
				defer time.AfterFunc(c.working, func() { _, _ = owner.Poll(t.Context()) }).Stop()
				first, waited := e.takeOver(func() {})
				require.InDelta(t, c.handover, waited, 0.3)
				synctest.Wait()
				if len(e.next) > 0 { // both calls begin at once
					first = max(first, <-e.next)
				}
				require.Equal(t, c.first, first)
			})
		})
	}
}

func TestFailureInAHandoverRepeatsNoOtherMessage(t *testing.T) {
	withHandover(t, endingAfter(4*time.Second, errors.New("failed")), func(e handoverEnv) {
		e.cluster.On(testbroker.SendBack).Delay(time.Second)
		first, _ := e.takeOver(func() {})
		require.Equal(e, []string{"later1", "slow2"}, []string{first, <-e.next})
	})
}

func TestHandoverOutlastsAPauseOfTheBroker(t *testing.T) {
	withHandover(t, endingAfter(2*time.Second, nil), func(e handoverEnv) {
		first, _ := e.takeOver(func() {
			e.cluster.Freeze("broker-a")
			time.Sleep(2500 * time.Millisecond)
			e.cluster.Thaw("broker-a")
		})
		require.Equal(e, "later1", first)
	})
}

func TestClaimOutlastsARestartOfTheBroker(t *testing.T) {
	withHandover(t, endingAfter(21*time.Second, nil), func(e handoverEnv) {
		e.cluster.Restart("broker-a")
		time.Sleep(6 * time.Second)
		first, _ := e.takeOver(func() {})
		require.Equal(e, "later1", first)
	})
}

func TestHangingCallDelaysItsQueueByTheDrainTimeout(t *testing.T) {
	withHandover(t, endingAfter(time.Hour, nil), func(e handoverEnv) {
		first, waited := e.takeOver(func() {})
		require.InDelta(e, 30, waited, 0.1)
		require.ElementsMatch(e, []string{"slow1", "later1"}, []string{first, <-e.next})
		time.Sleep(time.Minute)
		require.Empty(e, e.next, "the quick call behind it is not repeated")
	})
}

func TestCallsBeforeAHangingOneAreNotRepeated(t *testing.T) {
	var calls atomic.Int32
	withHandover(t, func(context.Context) error {
		if calls.Add(1) == 1 {
			time.Sleep(4 * time.Second)
		} else {
			time.Sleep(time.Minute)
		}
		return nil
	}, func(e handoverEnv) {
		e.send("slow")
		time.Sleep(time.Second)
		first, _ := e.takeOver(func() {})
		time.Sleep(time.Minute)
		require.ElementsMatch(e, []string{"slow1", "later1"}, []string{first, <-e.next})
		require.Empty(e, e.next)
	})
}

func TestHandoverOutlastsALostRequest(t *testing.T) {
	withHandover(t, endingAfter(10*time.Second, nil), func(e handoverEnv) {
		e.cluster.On(testbroker.LockQueues).Times(2).Drop()
		first, _ := e.takeOver(func() {})
		require.Equal(e, "later1", first)
	})
}

func TestLastUnsubscribeRepeatsNothing(t *testing.T) {
	withHandover(t, endingAfter(10*time.Second, nil), func(e handoverEnv) {
		first, _ := e.takeOver(func() { require.NoError(e, e.owner.Unsubscribe("T")) })
		require.Equal(e, "later1", first)
	})
}

func TestChaosRepeatsASlowCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newHandoverEnv(t, testbroker.Chaos(1))
		var calls atomic.Int32
		e.join("a", func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Offset == 0 {
				calls.Add(1)
			}
			time.Sleep(10 * time.Second)
			return nil
		})
		e.send("slow")
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, calls.Load())
	})
}

func TestRefusedClaimsDelayNothing(t *testing.T) {
	withHandover(t, endingAfter(0, nil), func(e handoverEnv) {
		e.cluster.On(testbroker.LockQueues).Reply(rocketmq.CodeNoPermission, "no locks")
		first, waited := e.takeOver(func() {})
		require.Equal(e, "later1", first)
		require.Less(e, waited, 0.5)
	})
}

// The member that has left could not drop its claim, as if it had been killed.
func TestClaimOfAFormerMemberDelaysNothing(t *testing.T) {
	for _, returns := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			e := newHandoverEnv(t)
			var handled atomic.Int32
			count := func(context.Context, *rocketmq.MessageView) error {
				handled.Add(1)
				return nil
			}
			e.join("d", count)
			former := start(t, must(consumer.NewPush(e.cluster.Client(e, rocketmq.WithInstanceName("c")), "G", subscribeT(count))))
			time.Sleep(time.Second)
			// The member that stays unlocks the former one's claims, too. It needs its response, or its next request would wait.
			ofFormer := func(c *testbroker.Call) bool { return bytes.Contains(c.Body(), []byte(`@c"`)) }
			lost := e.cluster.On(testbroker.UnlockQueues).Where(ofFormer).Reply(rocketmq.CodeSuccess, "")
			require.NoError(t, former.stop())
			e.send("first")
			time.Sleep(500 * time.Millisecond)
			require.EqualValues(t, 1, handled.Load())
			lost.Remove()

			e.join("b", count)
			time.Sleep(time.Second)
			if returns {
				e.join("c", count)
			}
			_, waited := e.takeOver(func() {})
			require.Less(t, waited, 0.5)
		})
	}
}

// A restart can be so quick that GO_AWAY is its only sign.
func TestClaimIsRenewedAfterGoAway(t *testing.T) {
	withHandover(t, endingAfter(10*time.Second, nil), func(e handoverEnv) {
		var renewed atomic.Bool
		e.cluster.On(testbroker.LockQueues).Observe(func(*testbroker.Call) { renewed.Store(true) })
		e.cluster.On(testbroker.PullMessage).Topic("T").Times(1).Reply(rocketmq.Code(wire.RespGoAway), "shutting down")
		e.send("quick")
		time.Sleep(time.Second)
		require.True(e, renewed.Load())
		time.Sleep(10 * time.Second) // the slow call ends
	})
}
