package consumer_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// smallSpan lets a few hundred messages fill a queue.
const smallSpan = 64

func overflowing(f func(context.Context, *rocketmq.MessageView) error, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return subscribeT(f, append(opts, consumer.PerKeyFunc(1, sellerOf), consumer.Overflow("O"), consumer.Span(smallSpan), consumer.CacheMessages(smallSpan))...)
}

// requireCopiedOnce returns the number of copies.
func (s *sellers) requireCopiedOnce() int {
	copies := map[string]bool{}
	for _, m := range s.Messages("O") {
		require.False(s.t, copies[m.ID], "message %s is copied twice", m.Body)
		copies[m.ID] = true
	}
	return len(copies)
}

func TestOtherKeysPassAnyBacklog(t *testing.T) {
	for _, slowSellers := range []int{1, 10} {
		t.Run(fmt.Sprint(slowSellers), func(t *testing.T) {
			withSellers(t, allSellers, func(t *testing.T, s *sellers) {
				c := s.join(overflowing(s.handle))
				for i := range slowSellers {
					s.send(fmt.Sprint("slow-", i), 3000/slowSellers)
				}
				s.sendHealthy()
				time.Sleep(4 * time.Second) // No slow call has ended.
				require.Equal(t, 40, s.calls("healthy"))
				assert.Greater(t, s.requireCopiedOnce(), 2000)
				assert.EqualValues(t, s.requireCopiedOnce(), c.Health().Moved["T"])
				assert.Zero(t, s.recover())
				assert.Equal(t, 1, s.mostAtOnce("slow-0"))
				s.requireCopiedOnce()
			})
		})
	}
}

func TestShortBurstIsNotMoved(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		s.join(overflowing(s.handle))
		s.send("fast", 1500)
		assert.Zero(t, s.recover())
		assert.Empty(t, s.Messages("O"))
	})
}

func TestKeysThatLackWorkersAreNotMoved(t *testing.T) {
	slow.Test(t)
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		for i := range 60 {
			s.send(fmt.Sprint("slow-", i%30), 10)
		}
		s.join(overflowing(s.handle, consumer.Concurrency(2)))
		time.Sleep(time.Minute)
		assert.Empty(t, s.Messages("O"))
	})
}

// The handler, retries, dead letters and resends cannot tell a moved message from its original.
func TestMovedMessageStaysTheSame(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		var special received
		failing := func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Tag != "special" {
				return s.handle(ctx, m)
			}
			special.add(m)
			return consumer.RetryAfter(time.Second, errNo)
		}
		s.join(overflowing(failing), consumer.WithMaxAttempts(3))
		s.send("slow", 500)
		sent := &rocketmq.Message{
			Topic: "T", Tag: "special", Keys: []string{"a", "b"}, Body: bytes.Repeat([]byte("compressed "), 1000),
			Properties: map[string]string{"seller": "slow", "region": "eu"},
		}
		born := time.Now()
		res, err := newProducer(t, s.Client(t)).Send(t.Context(), sent)
		require.NoError(t, err)
		s.send("slow", 1000)
		time.Sleep(3 * time.Second)
		s.recover()
		time.Sleep(time.Minute)

		require.Equal(t, 3, special.count())
		assert.Equal(t, "O", special.msgs[0].Queue.Topic)
		letters := s.DeadLetters("G")
		require.Len(t, letters, 1)
		for i, m := range append(special.msgs[:3:3], letters[0]) {
			assert.Equal(t, sent, m.Message(), i)
			assert.Equal(t, res.MessageID, m.ID)
			assert.WithinDuration(t, born, m.BornAt, time.Millisecond)
			if i < 3 {
				assert.Equal(t, i+1, m.Attempt)
			}
		}
		s.requireCopiedOnce()

		if s.protocol != nil || s.kind == "Push at a proxy" {
			return // A proxy does not pass the requests of a resend on.
		}
		_, err = admin.New(s.Client(t)).Resend(t.Context(), "G", res.MessageID)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Equal(t, 6, special.count())
		assert.Equal(t, sent, special.msgs[3].Message())
	})
}

func TestBacklogOfRetriesIsMovedWithItsAttempts(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		s.join(overflowing(func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Attempt == 1 {
				return consumer.RetryAfter(10*time.Second, errNo)
			}
			assert.Equal(t, 2, m.Attempt)
			return s.handle(ctx, m)
		}))
		s.send("slow", 500)
		time.Sleep(5 * time.Second)
		s.sendHealthy()
		time.Sleep(20 * time.Second)
		assert.Equal(t, 40, s.calls("healthy"))
		assert.Greater(t, s.requireCopiedOnce(), 300)
		assert.Zero(t, s.recover())
	})
}

func TestMessageWaitsIfItsCopyFails(t *testing.T) {
	withSellers(t, []string{"Push", "Pop"}, func(t *testing.T, s *sellers) {
		var log logtest.Log
		refusal := s.On(testbroker.SendMessage).Topic("O").Reply(rocketmq.CodeNoPermission, "no")
		s.joinWith(s.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelWarn))), overflowing(s.handle))
		s.send("slow", 1000)
		s.sendHealthy()
		time.Sleep(20 * time.Second)
		assert.Zero(t, s.calls("healthy"))
		assert.NotEmpty(t, log.Lines("messages not moved", "key=slow"))
		refusal.Remove()
		time.Sleep(10 * time.Second)
		assert.Equal(t, 40, s.calls("healthy"))
		assert.Zero(t, s.recover())
	})
}

// farSends makes a move take a while.
func (s *sellers) farSends() {
	s.On(testbroker.SendMessage, testbroker.SendBatch).Topic("O").AfterApply().Delay(100 * time.Millisecond)
}

func TestDeploymentDuringMovesRepeatsNothing(t *testing.T) {
	slow.Test(t)
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		s.farSends()
		old := s.join(overflowing(s.handle))
		s.send("slow", 6000)
		s.sendHealthy()
		for range 4 {
			time.Sleep(700 * time.Millisecond)
			next := s.join(overflowing(s.handle))
			time.Sleep(700 * time.Millisecond)
			require.NoError(t, old.stop())
			old = next
		}
		assert.Zero(t, s.recover())
		s.requireCopiedOnce()
	})
}

// The first slow call holds the committed offset while thousands of messages are moved.
func TestCrashRepeatsOnlyRunningCalls(t *testing.T) {
	slow.Test(t)
	for name, after := range map[string]time.Duration{"during the moves": 1500 * time.Millisecond, "after them": 18 * time.Second} {
		t.Run(name, func(t *testing.T) {
			withSellers(t, pullingSellers, func(t *testing.T, s *sellers) {
				s.farSends()
				s.send("slow", 6000)
				network := &faultnet.Link{Over: s.Dial}
				killed := s.joinWith(s.Client(t, rocketmq.WithDialer(network.Dial)), overflowing(s.handle))
				time.Sleep(after)
				require.Greater(t, len(s.Messages("O")), 1500)
				network.Cut()
				_ = killed.Close(within(t, time.Millisecond))
				s.join(overflowing(s.handle))
				time.Sleep(4 * time.Second)
				assert.LessOrEqual(t, s.recover(), 2, "the running call, and the first one of the next owner")
			})
		})
	}
}

func TestGroupReadsItsOverflowFromTheBeginning(t *testing.T) {
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		first := s.join(overflowing(s.handle))
		s.send("slow", 1000)
		time.Sleep(time.Second)
		require.NoError(t, first.stop())
		require.NoError(t, admin.New(s.Client(t)).DeleteGroup(t.Context(), "G"))
		s.recovered.Store(true)
		start(t, newPush(t, s.Client(t), overflowing(s.handle), consumer.StartFrom(rocketmq.StrictLatest())))
		time.Sleep(time.Minute)
		require.NotEmpty(t, s.Messages("O"))
		handled := s.got.bodies()
		for _, m := range s.Messages("O") {
			require.Contains(t, handled, string(m.Body))
		}
	})
}

func TestMemberWithoutOverflowLeavesItToTheOthers(t *testing.T) {
	withSellers(t, []string{"Push", "Pop"}, func(t *testing.T, s *sellers) {
		s.join(overflowing(s.handle))
		for i := range 8 {
			s.send(fmt.Sprint("slow-", i), 300)
		}
		time.Sleep(4 * time.Second)
		s.join(subscribeT(s.handle))
		time.Sleep(time.Minute)
		assert.Zero(t, s.recover())
	})
}

func TestGroupsShareAnOverflowTopic(t *testing.T) {
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		var ofOther received
		other, err := consumer.NewPush(s.Client(t), "other", overflowing(ofOther.handle))
		require.NoError(t, err)
		start(t, other)
		s.join(overflowing(s.handle))
		s.send("slow", 1000)
		time.Sleep(time.Second)
		require.NotEmpty(t, s.Messages("O"))
		assert.Zero(t, s.recover())
		assert.Equal(t, s.sent, ofOther.count())
	})
}

func TestStrayMessageInOverflowIsDeadLetter(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		s.join(overflowing(s.handle))
		_, err := newProducer(t, s.Client(t)).Send(t.Context(), &rocketmq.Message{Topic: "O", Body: []byte("stray")})
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		assert.Zero(t, s.got.count())
		assert.Len(t, s.DeadLetters("G"), 1)
	})
}

func TestOverflowFollowsItsSubscription(t *testing.T) {
	withSellers(t, []string{"Push", "Pop"}, func(t *testing.T, s *sellers) {
		c := s.join(overflowing(s.handle))
		s.send("slow", 1000)
		time.Sleep(time.Second)
		assert.ErrorIs(t, c.Pause("O"), rocketmq.ErrInvalidOption)
		require.NoError(t, c.Pause("T"))
		s.recovered.Store(true)
		time.Sleep(time.Minute)
		assert.Equal(t, 1, s.calls("slow"))
		require.NoError(t, c.Resume("T"))
		assert.Zero(t, s.recover())

		require.NoError(t, c.Unsubscribe("T"))
		time.Sleep(time.Minute)
		assert.Empty(t, c.Health().Queues)
	})
}

// A proxy takes messages with a sharding key only for a topic of the type FIFO, which the overflow topic is not.
func TestMovedMessageKeepsItsShardingKey(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		s.CreateTypedTopic("F", 1, "FIFO")
		s.join(consumer.Subscribe("F", selector.All(), consumer.Each(s.handle), consumer.PerKey(1), consumer.Overflow("O"), consumer.Span(smallSpan), consumer.CacheMessages(smallSpan)))
		p := newProducer(t, s.Client(t))
		for ; s.sent < 300; s.sent++ {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "F", ShardingKey: "k", Body: fmt.Append(nil, s.sent)})
			require.NoError(t, err)
		}
		time.Sleep(3 * time.Second)
		assert.Greater(t, s.requireCopiedOnce(), 100)
		assert.Zero(t, s.recover())
		assert.Equal(t, 1, s.mostAtOnce(""))
		for _, m := range s.got.msgs {
			require.Equal(t, "F k", m.Topic+" "+m.ShardingKey)
		}
	})
}

// dyingConn calls die in place of the write that commits the header of a list of finished messages.
type dyingConn struct {
	net.Conn
	armed *atomic.Bool
	die   func()
}

func (c dyingConn) Write(b []byte) (int, error) {
	for id := range int32(4) {
		if c.armed.Load() && bytes.Contains(b, fmt.Append(nil, wire.FinishedQueue(id, 0))) {
			c.die()
		}
	}
	return c.Conn.Write(b)
}

// The member dies when the broker has the words of its next list, but not the header.
func TestCrashWhileListIsCommitted(t *testing.T) {
	slow.Test(t)
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		s.farSends()
		s.send("slow", 6000)
		var armed atomic.Bool
		network := &faultnet.Link{Over: s.Dial}
		dial := func(ctx context.Context, protocol, addr string) (net.Conn, error) {
			conn, err := network.Dial(ctx, protocol, addr)
			if err != nil {
				return nil, err
			}
			return dyingConn{conn, &armed, network.Cut}, nil
		}
		killed := s.joinWith(s.Client(t, rocketmq.WithDialer(dial)), overflowing(s.handle))
		time.Sleep(1500 * time.Millisecond)
		armed.Store(true)
		time.Sleep(time.Second)
		require.True(t, network.IsCut())
		_ = killed.Close(within(t, time.Millisecond))
		s.join(overflowing(s.handle))
		assert.LessOrEqual(t, s.recover(), 4*(smallSpan+32)) // One pull may exceed the span of each queue.
	})
}

// Apache's tools do not remove the list of finished messages, so the member has to, although it does not pull.
func TestResetOfPausedQueueRemovesItsList(t *testing.T) {
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		subscription := subscribeT(s.handle, consumer.PerKeyFunc(1, sellerOf))
		first := s.join(subscription)
		s.send("slow", 100)
		s.sendHealthy()
		time.Sleep(3 * time.Second)
		require.NoError(t, first.Pause("T"))
		_, err := admin.New(s.Client(t)).Do(t.Context(), s.Brokers()[0], admin.Request{
			Code: wire.ReqInvokeBrokerToResetOffset, Fields: map[string]string{"topic": "T", "group": "G", "timestamp": "0", "isForce": "true"},
		})
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		require.NoError(t, first.stop())
		s.join(subscription)
		time.Sleep(time.Second)
		assert.Equal(t, 80, s.calls("healthy"))
	})
}

func TestBurstOfQuickKeyDoesNotWaitBehindSlowOnes(t *testing.T) {
	slow.Test(t)
	withSellers(t, pullingSellers, func(t *testing.T, s *sellers) {
		s.join(overflowing(s.handle))
		for i := range 12 { // They reach all of their queues.
			s.send(fmt.Sprint("slow-", i), 400)
		}
		time.Sleep(10 * time.Second)
		s.send("burst", 1500)
		time.Sleep(time.Minute)
		assert.True(t, slices.ContainsFunc(s.Messages("O"), func(m *rocketmq.MessageView) bool { return sellerOf(m) == "burst" }))
		assert.Equal(t, 1500, s.calls("burst"))
	})
}

// The messages are moved, fail, and come back as a backlog in the retry queue.
func TestRetriesOfMovedKeyDelayNoOtherRetries(t *testing.T) {
	slow.Test(t)
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		s.join(overflowing(func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Attempt == 1 {
				time.Sleep(20 * time.Millisecond)
				return consumer.RetryAfter(time.Minute, errNo)
			}
			return s.handle(ctx, m)
		}))
		s.send("slow", 1000)
		time.Sleep(30 * time.Second)
		require.NotEmpty(t, s.Messages("O"))
		s.sendHealthy()
		time.Sleep(70 * time.Second)
		assert.Equal(t, 40, s.calls("healthy"))
		assert.Zero(t, s.recover())
	})
}

// Before 5.5, giving a popped message back costs an attempt.
func TestDeploymentsOfPopCostFewAttempts(t *testing.T) {
	slow.Test(t)
	virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		s := &sellers{Cluster: b, t: t, kind: "Pop", running: map[string]int{}, most: map[string]int{}}
		subscription := subscribeT(s.handle, consumer.Concurrency(100), consumer.PerKeyFunc(2, sellerOf), consumer.Overflow("O"))
		old := s.join(subscription)
		s.send("slow", 300)
		for range 5 {
			time.Sleep(15 * time.Second)
			next := s.join(subscription)
			require.NoError(t, old.stop())
			old = next
		}
		assert.Zero(t, s.recover())
		raised := slices.DeleteFunc(slices.Clone(s.got.msgs), func(m *rocketmq.MessageView) bool { return m.Attempt == 1 })
		assert.Less(t, len(raised), s.sent/5, "a member holds only a few messages of the overflow topic")
	}, testbroker.Apache("5.3.3"), testbroker.Topic("O", 8))
}

func TestPlainSubscriptionDrainsTheOverflow(t *testing.T) {
	withSellers(t, []string{"Push", "Pop"}, func(t *testing.T, s *sellers) {
		old := s.join(overflowing(s.handle))
		s.send("slow", 1000)
		time.Sleep(time.Second)
		require.NoError(t, old.stop())
		require.NotEmpty(t, s.Messages("O"))
		s.join(subscribeT(s.handle), consumer.Subscribe("O", selector.All(), consumer.Each(s.handle)))
		assert.Zero(t, s.recover())
	})
}

func TestReplayOfMovedMessagesIsHandled(t *testing.T) {
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		s.join(overflowing(s.handle))
		s.send("slow", 450)
		time.Sleep(3 * time.Second)
		first := len(s.Messages("O"))
		require.Zero(t, s.recover())

		s.recovered.Store(false)
		resetTo(t, s.Cluster, rocketmq.Earliest())
		time.Sleep(20 * time.Second)
		require.Greater(t, len(s.Messages("O")), first)
		s.recovered.Store(true)
		time.Sleep(time.Minute)
		assert.Equal(t, 2*s.sent, s.got.count())
	})
}
