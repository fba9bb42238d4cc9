package consumer_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The lock is lost while the answer with the offset is on its way.
func TestOrderedReadsTheOffsetAgainIfTheLockWasLost(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		putMany(b, 0, 0, 10)
		b.setOffset(0, 2)
		b.setLockOwner("T", 0, "other")
		b.setLockOwner("T", 1, "other") // keeps the member asking once a second
		var o sequence
		c := start(t, newOrdered(t, b.client(), subscribeT(o.handle)))
		time.Sleep(3 * time.Second)
		asked := make(chan struct{})
		firstAsked := sync.OnceValue(func() time.Time {
			close(asked)
			return time.Now()
		})
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			if !time.Now().Equal(firstAsked()) { // The member makes two queries at once.
				return false
			}
			later := r.Replier()
			time.AfterFunc(2*time.Second, func() { later.Reply(wire.RespSuccess, "", &wire.OffsetResponse{Offset: 2}, nil) })
			return true
		})
		b.setLockOwner("T", 0, "")
		<-asked
		b.setLockOwner("T", 0, "other") // the broker has lost its locks, and the other member was faster
		time.Sleep(10 * time.Second)
		require.Empty(t, o.String())
		b.setOffset(0, 8) // the other member has handled 2..7
		b.setLockOwner("T", 0, "")
		synctest.Sleep(3 * time.Second)
		require.Equal(t, "8 9", o.String())
		require.NoError(t, c.stop())
	})
}

// The broker loses its locks and the connection while the offset is read.
func TestOrderedConfirmsItsLockAfterAFailedStart(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 10)
		b.setOffset(0, 2)
		b.setLockOwner("T", 0, "other")
		var o sequence
		c := start(t, newOrdered(t, b.client(), subscribeT(o.handle)))
		time.Sleep(3 * time.Second)
		var once atomic.Bool
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			if once.Swap(true) {
				return false
			}
			b.setLockOwner("T", 0, "other")
			r.Drop()
			r.Conn().Close(remoting.ErrClosed)
			return true
		})
		b.setLockOwner("T", 0, "")
		time.Sleep(15 * time.Second)
		require.Empty(t, o.String())
		require.NoError(t, c.stop())
	})
}

// The broker loses its locks while a reset waits for the handler.
func TestOrderedConfirmsItsLockAfterASlowHandler(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 10)
		var o sequence
		gate := make(chan struct{})
		c := start(t, newOrdered(t, b.client(), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if o.add(m); string(m.Body) == "0" {
				<-gate
			}
			return nil
		})))
		time.Sleep(time.Second)
		b.resetOffset("T", 0, 5)
		time.Sleep(2 * time.Second)
		b.setLockOwner("T", 0, "other")
		b.member().Close(remoting.ErrClosed)
		time.Sleep(5 * time.Second)
		close(gate)
		time.Sleep(2 * time.Second)
		require.Equal(t, "0", o.String())
		require.NoError(t, c.stop())
	})
}

// A broker that is starting accepts requests and carries them out much later. One for locks must not be its last.
func TestOrderedUnlocksAfterTheTimeOfCloseIsUp(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		c := start(t, newOrdered(t, b.client(), earliest, subscribeT(ignore)))
		b.on(wire.ReqUpdateConsumerOffset, func(r *remoting.Request) bool {
			r.Drop()
			return true
		})
		putMany(b, 0, 0, 3)
		time.Sleep(time.Second)
		require.Error(t, c.stop())
		synctest.Wait()
		require.Empty(t, b.lockOwner("T", 0))
	})
}

func TestCloseWaitsForTheLocksOfAnUnfinishedStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1))
		reading := cluster.On(testbroker.QueryOffset).Topic("orders").Hold()
		unlocking := cluster.On(testbroker.UnlockQueues).Delay(2 * time.Second)
		c, err := consumer.NewOrdered(cluster.Client(t), "billing",
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
		require.NoError(t, err)
		ended := make(chan error, 1)
		go func() { ended <- c.Run(t.Context()) }()
		require.NoError(t, reading.Wait(t.Context(), 1))
		require.NoError(t, c.Close(context.Background()))
		require.NoError(t, <-ended)
		require.NotZero(t, unlocking.Hits())
	})
}
