package consumer_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// grow adds queues to a topic.
func (f *fake) grow(topic string, queues int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.topics[topic]
	for len(t.queues) < queues {
		t.queues, t.min = append(t.queues, nil), append(t.min, 0)
	}
}

// eachLatest runs f with both start positions that skip existing messages. In these
// tests the fake broker never returns 0 for a missing offset. Neither does Apache's if
// the queue is empty or its first message is no longer in memory.
func eachLatest(t *testing.T, f func(t *testing.T, start consumer.LitePullOption)) {
	for _, p := range []rocketmq.Position{rocketmq.Latest(), rocketmq.StrictLatest()} {
		t.Run(p.String(), func(t *testing.T) { f(t, consumer.StartFrom(p)) })
	}
}

// Several members start a new group at the same moment and see each other's offsets.
// They must not take the group for an old one and read old messages.
func TestNewGroupWithSeveralMembers(t *testing.T) {
	for name, join := range members(consumer.StartFrom(rocketmq.StrictLatest())) {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.noDefaultOffset = true
				b.topic("T", 16)
				for i := range 160 {
					b.put("T", i%16, "old")
				}
				var got received
				var wg sync.WaitGroup
				stops := make([]func(), 5)
				for i := range stops {
					cl := b.client()
					wg.Go(func() { stops[i] = join(t, cl, got.handler()) })
				}
				wg.Wait()
				synctest.Sleep(time.Minute)
				require.Empty(t, got.bodies())
				for i := range 16 {
					b.put("T", i, fmt.Sprint(i))
				}
				synctest.Sleep(time.Second)
				require.Len(t, got.bodies(), 16)
				for _, stop := range stops {
					stop()
				}
			})
		})
	}
}

// A rolling deployment adds a topic to a group. The first new member begins at the end
// of the topic. Old members do not read their queues of the topic, and new members
// continue there later: no message is lost, and no old ones are read.
func TestTopicAddedByRollingDeployment(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.noDefaultOffset = true
		b.topic("T", 4)
		b.topic("U", 4)
		for i := range 40 {
			b.put("U", i%4, "old")
		}
		from := consumer.StartFrom(rocketmq.StrictLatest())
		var t1, u received
		old := func() *running {
			return start(t, newPush(t, b.client(), from, subscribeT(t1.handle)))
		}
		both := func() *running {
			return start(t, newPush(t, b.client(), from, subscribeT(t1.handle), consumer.Subscribe("U", selector.All(), u.handler())))
		}
		a1, a2 := old(), old()
		time.Sleep(time.Minute)
		b1 := both()
		want := map[string]int{}
		for i := range 8 {
			b.put("U", i%4, fmt.Sprint(i))
			want[fmt.Sprint(i)] = 1
		}
		time.Sleep(time.Minute)
		require.NoError(t, a1.stop())
		b2 := both()
		time.Sleep(time.Minute)
		require.NoError(t, a2.stop())
		synctest.Sleep(time.Minute)
		require.Equal(t, want, u.bodies())
		require.NoError(t, b1.stop())
		require.NoError(t, b2.stop())
	})
}

// A queue that is assigned before it exists is read from its beginning. An existing one
// is read from the start position.
func TestAssignedQueueIsCreatedLater(t *testing.T) {
	eachLatest(t, func(t *testing.T, from consumer.LitePullOption) {
		bubble(t, func(t *testing.T, b *fake) {
			b.noDefaultOffset = true
			b.topic("T", 2)
			l := newLite(t, b.client(), consumer.FromQueues(queueT(0)), from, consumer.WithManualCommit())
			require.NoError(t, l.Ready(context.Background()))
			require.NoError(t, l.Assign(queueT(0), queueT(3)))
			time.Sleep(time.Minute)
			b.grow("T", 4)
			b.put("T", 3, "first")
			msgs, err := l.Poll(within(t, time.Minute))
			require.NoError(t, err)
			require.Equal(t, []string{"first"}, bodiesOf(msgs))
		})
	})
}

// A broker is down when a group begins. When the broker returns, the group does not
// read its old messages, but all messages stored since the group began. This also works
// if the broker is no longer in the route.
func TestBrokerDownWhenGroupBegins(t *testing.T) {
	slow.Test(t)
	for name, join := range members(consumer.StartFrom(rocketmq.StrictLatest())) {
		for _, away := range []time.Duration{time.Second, 150 * time.Second} {
			t.Run(fmt.Sprintf("%s/%s", name, away), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Topic("T", 2))
					p, err := producer.New(b.Client(t))
					require.NoError(t, err)
					send := func(prefix string) {
						for i := range 20 {
							_, err := p.Send(context.Background(), &rocketmq.Message{Topic: "T", Body: []byte(fmt.Sprint(prefix, i))})
							require.NoError(t, err)
						}
					}
					send("old")
					b.Kill("broker-b")
					time.Sleep(away)
					var got received
					running := make(chan func(), 1)
					go func() { running <- join(t, b.Client(t), got.handler()) }()
					time.Sleep(10 * time.Second)
					b.Restart("broker-b")
					send("new")
					synctest.Sleep(time.Minute)
					require.Len(t, got.bodies(), 20)
					(<-running)()
				})
			})
		}
	}
}

// A broker that is added to the cluster has new queues of topics that groups already
// consume (apache/rocketmq#9307).
func TestBrokerAddedToTheCluster(t *testing.T) {
	slow.Test(t)
	for name, join := range members(consumer.StartFrom(rocketmq.StrictLatest())) {
		for _, running := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/running=%t", name, running), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 2))
					var got received
					stop := join(t, b.Client(t), got.handler())
					time.Sleep(time.Minute)
					if !running {
						stop()
					}
					b.AddBroker()
					p, err := producer.New(b.Client(t))
					require.NoError(t, err)
					for i := range 20 {
						_, err := p.Send(context.Background(), &rocketmq.Message{Topic: "T", Body: []byte(fmt.Sprint(i))})
						require.NoError(t, err)
					}
					time.Sleep(time.Minute)
					if !running {
						stop = join(t, b.Client(t), got.handler())
						time.Sleep(5 * time.Second)
					}
					synctest.Wait()
					require.Len(t, got.bodies(), 20)
					stop()
				})
			})
		}
	}
}

// If a broker loses the offsets of a group, the group is not treated as new: the start
// position would skip messages.
func TestLostOffsetsDoNotSkipMessages(t *testing.T) {
	for _, stored := range []int64{-1, 10} {
		t.Run(fmt.Sprint("stored=", stored), func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.noDefaultOffset = true
				b.topic("T", 1)
				q := wire.MessageQueue{Topic: "T", Broker: "b"}
				if stored >= 0 {
					for range stored {
						b.put("T", 0, "old")
					}
					b.offsets[q] = stored
				}
				var got received
				held := make(chan struct{})
				p, err := consumer.NewOrdered(b.client(), "G", consumer.StartFrom(rocketmq.StrictLatest()),
					subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
						if string(m.Body) == "5" {
							select {
							case <-held:
							case <-ctx.Done():
								return ctx.Err()
							}
						}
						got.add(m)
						return nil
					}))
				require.NoError(t, err)
				c := start(t, p)
				for i := range 10 {
					b.put("T", 0, fmt.Sprint(i))
				}
				time.Sleep(10 * time.Second)
				b.mu.Lock()
				b.locks[q] = fakeLock{"somebody else", time.Now()}
				b.mu.Unlock()
				time.Sleep(30 * time.Second)
				b.mu.Lock()
				delete(b.offsets, q) // nobody commits without the lock
				b.mu.Unlock()
				close(held)
				synctest.Sleep(time.Minute)
				for i := range 10 {
					require.Equal(t, 1, got.bodies()[fmt.Sprint(i)], "message %d", i)
				}
				require.NoError(t, c.stop())
			})
		})
	}
}
