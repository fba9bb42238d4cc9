package consumer_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// An ordered page is lost while its dead letter cannot be stored. The queue goes on after the outage.
func TestPopInOrderDeadLetterDuringOutage(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 3, modulo(1))
		network := &faultnet.Link{Over: b.Dial}
		var got received
		var interrupted atomic.Bool
		c := newPop(t, b.Client(t, rocketmq.WithDialer(network.Dial)), consumer.InOrder(), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			if number(m) > 0 {
				return got.handle(ctx, m)
			}
			if !interrupted.Swap(true) {
				time.Sleep(time.Second)
				network.Cut()
			}
			return consumer.DeadLetter(errRandom)
		}))
		b.Run(t, c)
		time.Sleep(time.Minute)
		network.Restore()
		time.Sleep(time.Minute)
		got.requireOnceInOrder(t, 2)
		require.Len(t, b.DeadLetters("G"), 1)
		for _, h := range c.Health().Queues {
			require.Zero(t, h.Cached)
		}
	})
}

// A queue that waits for a retry does not keep the only worker from the other queues.
func TestPopInOrderFailingQueue(t *testing.T) {
	virtual(t, 2, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 200, modulo(2))
		var got received
		b.Run(t, newPop(t, b.Client(t), consumer.InOrder(), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Queue.ID == 0 {
				return errRandom
			}
			return got.handle(ctx, m)
		}, consumer.Concurrency(1))))
		time.Sleep(5 * time.Second)
		got.requireOnceInOrder(t, 100)
	})
}

// The group's retry queue reserves no calls.
func TestPopConcurrencyAfterResend(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		var calls atomic.Int32
		b.Run(t, newPop(t, b.Client(t), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			if calls.Add(1) == 1 {
				return consumer.DeadLetter(errRandom)
			}
			time.Sleep(10 * time.Second)
			return nil
		}, consumer.Concurrency(4))))
		require.NoError(t, b.WaitIdle(t.Context()))
		_, err := admin.New(b.Client(t)).Resend(t.Context(), "G")
		require.NoError(t, err)
		require.NoError(t, b.WaitIdle(t.Context()))
		sendKeyed(t, b, 4, modulo(1))
		time.Sleep(time.Second)
		require.EqualValues(t, 6, calls.Load())
	})
}

// The untried rest of a batch goes to other members when the consumer pauses.
func TestPopGivesBackUntried(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 8, modulo(1))
		var got received
		var c *consumer.Pop
		c = newPop(t, b.Client(t), consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
			if got.add(msgs[0]); len(msgs) == 1 {
				return nil
			}
			return consumer.Acked(1, c.Pause("T"))
		}), consumer.Batch(8)))
		b.Run(t, c)
		time.Sleep(time.Second)
		b.Run(t, newPop(t, b.Client(t), subscribeT(got.handle)))
		time.Sleep(5 * time.Second)
		require.Len(t, got.bodies(), 8)
	})
}

// A member whose quick handler begins to hang must not fetch again what it has given back.
func TestPopStopsFetchingAheadWhenItHangs(t *testing.T) {
	for _, n := range []int{40, 200, 3000} { // it waits for more messages, or has a backlog
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, n, modulo(1))
				proceed := make(chan struct{})
				defer close(proceed)
				c := newPop(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					if time.Sleep(100 * time.Microsecond); number(m) == 30 {
						<-proceed
					}
					return nil
				}, consumer.Concurrency(1)))
				b.Run(t, c)
				cached := func() (n int) {
					for _, q := range c.Health().Queues {
						n += q.Cached
					}
					return n
				}
				time.Sleep(time.Second)
				require.Greater(t, cached(), 1)
				time.Sleep(19 * time.Second)
				require.Equal(t, 1, cached())
			})
		})
	}
}

// Apache's access control wants a permission of its own for the acknowledgement of a retry.
func TestPopShowsRefusedAcknowledgements(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		denial := b.On(testbroker.Op(wire.ReqAckMessage)).Reply(rocketmq.CodeNoPermission, "no Sub for Group:G_T")
		var got received
		c := newPop(t, b.Client(t), subscribeT(got.handle))
		b.Run(t, c)
		time.Sleep(10 * time.Second)
		require.ErrorContains(t, c.Health().Queues[1].LastError, "Group:G_T")
		denial.Remove()
		time.Sleep(2 * time.Minute)
		require.NoError(t, c.Health().Queues[1].LastError)
	})
}
