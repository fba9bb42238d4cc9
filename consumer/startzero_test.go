package consumer_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The broker answers 0 for a group without an offset only while the first message is in memory.
func TestStartAtZeroIsCommitted(t *testing.T) {
	eachOf(t, groupKinds(), func(t *testing.T, b *testbroker.Cluster, open opener) {
		first := open(t, b.Client(t), rocketmq.Latest(), ignore)
		b.Kill("broker-a") // nothing after Ready counts
		_ = first.Close(within(t, time.Second))
		b.Restart("broker-a")
		sendMany(t, b.Client(t), "T", 0, 100)
		b.EvictFromMemory()
		got := newCounter(100)
		open(t, b.Client(t), rocketmq.Latest(), got.handle)
		got.wait(t)
	})
}

func TestStartAtZeroKeepsNewerOffset(t *testing.T) {
	eachOf(t, groupKinds(), func(t *testing.T, b *testbroker.Cluster, open opener) {
		sendMany(t, b.Client(t), "T", 0, 100)
		other, err := consumer.NewPull(b.Client(t), "G")
		require.NoError(t, err)
		_, err = other.Pull(t.Context(), consumer.Request{Queue: onlyQueue}) // creates the group
		require.NoError(t, err)
		held := b.On(testbroker.CommitOffset).Times(1).Hold()
		go func() {
			if held.Wait(t.Context(), 1) == nil {
				_ = other.Commit(t.Context(), onlyQueue, 100)
				held.Release()
			}
		}()
		var got received
		open(t, b.Client(t), rocketmq.Latest(), got.handle)
		requireOffset(t, b, 100)
		time.Sleep(time.Second)
		require.Empty(t, got.bodies())
	})
}

// The 0 of a young queue must not make an old one look as if it had been added after the group's start.
func TestStartAtZeroLeavesOtherQueuesAtTheirEnd(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		b.CreateTopic("T", 2)
		p, err := producer.New(b.Client(t))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("old")}, producer.To(onlyQueue))
		require.NoError(t, err)
		b.EvictFromMemory()
		b.On(testbroker.QueryOffset).Where(func(c *testbroker.Call) bool {
			id, _ := c.Field("queueId")
			return id == "0"
		}).Delay(50 * time.Millisecond)
		require.Empty(t, pollAll(t, newLite(t, b.Client(t), fromT, consumer.StartFrom(rocketmq.Latest()))))
	})
}

// Apache 4.9 cannot tell a stored 0 from none, and stores any offset.
func TestStartAtZeroAtOldBroker(t *testing.T) {
	for name, previous := range map[string]int64{"new group": 0, "the previous owner commits": 7} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				putMany(b, 0, 0, 10)
				b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
					if r.Frame().Text("topic") != "T" || b.stored("T", 0) > 0 {
						return false
					}
					r.ReplyAppend(oldBroker{})
					return true
				})
				if previous > 0 {
					addIdleMember(b)
					commitLater(b, 60*time.Millisecond, previous)
				}
				p := newPush(t, b.client(), subscribeT(ignore))
				require.NoError(t, p.Pause("T"))
				start(t, p)
				require.Equal(t, previous, b.stored("T", 0))
				b.mu.Lock()
				defer b.mu.Unlock()
				require.Equal(t, previous == 0, slices.ContainsFunc(b.commits, func(h wire.UpdateOffsetRequest) bool { return h.Topic == "T" }))
			})
		})
	}
}

// Apache 5.x has no offset for an empty queue, and answers 0 once the queue has its first message.
func TestFirstMessageArrivesDuringTheStart(t *testing.T) {
	eachOf(t, groupKinds(), func(t *testing.T, b *testbroker.Cluster, open opener) {
		p, err := producer.New(b.Client(t))
		require.NoError(t, err)
		var hasMessage atomic.Bool
		b.On(testbroker.QueryOffset).Topic("T").Where(func(*testbroker.Call) bool {
			return !hasMessage.Load()
		}).Reply(rocketmq.CodeQueryNotFound, "Not found")
		held := b.On(testbroker.MaxOffset).Topic("T").Times(1).Hold()
		sent := make(chan error, 1)
		go func() {
			defer held.Release()
			err := held.Wait(t.Context(), 1)
			if err == nil {
				_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("first")})
			}
			hasMessage.Store(true)
			sent <- err
		}()
		var got received
		open(t, b.Client(t), rocketmq.Latest(), got.handle)
		require.NoError(t, <-sent)
		synctest.Wait()
		require.Equal(t, map[string]int{"first": 1}, got.bodies())
	})
}
