package consumer_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// lastBeat returns the subscriptions of the last heartbeat by topic.
func (f *fake) lastBeat() map[string]wire.Subscription {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]wire.Subscription{}
	for _, s := range f.beats[len(f.beats)-1].Consumers[0].Subscriptions {
		out[s.Topic] = s
	}
	return out
}

// withRunningConsumer runs f with a consumer of topic T of each kind. Topic U exists, too.
func withRunningConsumer(t *testing.T, f func(t *testing.T, b *fake, c *running, got *received)) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 2)
		b.topic("U", 2)
		got := &received{}
		f(t, b, start(t, newConsumer(t, b.client(), subscribeT(got.handle))), got)
	})
}

func TestSubscribeWhileRunning(t *testing.T) {
	withRunningConsumer(t, func(t *testing.T, b *fake, c *running, got *received) {
		time.Sleep(time.Second)
		require.NotContains(t, b.lastBeat(), "U")
		b.put("U", 0, "before")
		require.NoError(t, c.Subscribe("U", selector.All(), got.handler()))
		require.ErrorIs(t, c.Subscribe("U", selector.All(), got.handler()), rocketmq.ErrInvalidOption, "twice")
		b.put("U", 1, "after")
		synctest.Sleep(time.Second)
		require.Equal(t, map[string]int{"before": 1, "after": 1}, got.bodies())
		beat := b.lastBeat()
		require.Greater(t, beat["U"].Version, beat["T"].Version)
		require.Len(t, c.Health().Queues, 4)
		require.NoError(t, c.stop())
		require.ErrorIs(t, c.Subscribe("V", selector.All(), got.handler()), rocketmq.ErrClosed)
	})
}

func TestUnsubscribeWhileRunning(t *testing.T) {
	withRunningConsumer(t, func(t *testing.T, b *fake, c *running, got *received) {
		require.ErrorIs(t, c.Unsubscribe("U"), rocketmq.ErrInvalidOption, "unknown")
		running, finish := make(chan struct{}), make(chan struct{})
		slow := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			close(running)
			<-finish
			got.add(m)
			return ctx.Err()
		})
		require.NoError(t, c.Subscribe("U", selector.All(), slow))
		b.put("U", 0, "u0")
		<-running
		version := b.lastBeat()["U"].Version
		require.NoError(t, c.Unsubscribe("U"))
		b.put("U", 0, "u1")
		time.Sleep(700 * time.Millisecond)
		require.NotContains(t, b.lastBeat(), "U")
		close(finish)
		synctest.Sleep(500 * time.Millisecond)
		require.Equal(t, map[string]int{"u0": 1}, got.bodies(), "a running handler finishes")
		require.EqualValues(t, 1, b.stored("U", 0), "and its offset is committed")
		require.Empty(t, b.lockOwner("U", 0))
		for _, q := range c.Health().Queues {
			require.NotEqual(t, "U", q.Queue.Topic)
		}

		require.NoError(t, c.Subscribe("U", selector.All(), got.handler()))
		synctest.Sleep(time.Second)
		require.Equal(t, map[string]int{"u0": 1, "u1": 1}, got.bodies(), "it continues where it stopped")
		require.Greater(t, b.lastBeat()["U"].Version, version)

		require.NoError(t, c.Unsubscribe("T"), "a topic of the constructor")
		b.put("U", 1, "u2")
		b.put("T", 1, "t")
		synctest.Sleep(time.Second)
		require.Equal(t, map[string]int{"u0": 1, "u1": 1, "u2": 1}, got.bodies())
		require.NoError(t, c.stop())
	})
}

// A topic without a route does not delay others. It is consumed as soon as it exists.
func TestSubscribeToTopicCreatedLater(t *testing.T) {
	withRunningConsumer(t, func(t *testing.T, b *fake, c *running, got *received) {
		require.NoError(t, c.Subscribe("V", selector.All(), got.handler()))
		b.put("T", 0, "t")
		synctest.Sleep(time.Second)
		require.Equal(t, map[string]int{"t": 1}, got.bodies())
		require.ErrorContains(t, c.Health().RebalanceError, `"V"`)
		b.topic("V", 1)
		b.put("V", 0, "v")
		synctest.Sleep(2 * time.Second)
		require.Equal(t, map[string]int{"t": 1, "v": 1}, got.bodies())
		require.NoError(t, c.stop())
	})
}

// Retries of an unsubscribed topic are left to other members. This includes retries
// that are waiting for a worker.
func TestRetriesOfUnsubscribedTopic(t *testing.T) {
	t.Parallel()
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.Topic("U", 1), testbroker.ManualClock(clusterStart))
	calls := make(chan handlerCall, 16)
	block := make(chan struct{})
	u := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		calls <- handlerCall{"U", m.Topic, m.Attempt}
		if m.Attempt > 1 {
			<-block
		}
		return errNo
	})
	p := newPush(t, b.Client(t), failsOnce("T", calls))
	require.NoError(t, p.Subscribe("U", selector.All(), u, consumer.Concurrency(1)))
	c := start(t, p)
	for i := range 3 {
		sendRaw(t, b.Client(t), "U", 0, fmt.Sprint(i))
		require.Equal(t, handlerCall{"U", "U", 1}, next(t, calls))
		require.Eventually(t, func() bool { return b.Delayed() == i+1 }, eventTimeout, time.Millisecond)
	}
	_, err := b.AdvanceToNext(t.Context())
	require.NoError(t, err)
	require.Equal(t, handlerCall{"U", "U", 2}, next(t, calls))
	require.Eventually(t, func() bool { return b.Delayed() == 0 }, eventTimeout, time.Millisecond)
	require.NoError(t, p.Unsubscribe("U"))
	close(block)
	require.Eventually(t, func() bool { return b.Delayed() == 3 }, eventTimeout, time.Millisecond, "two unclaimed, one failed")
	require.NoError(t, c.stop())
	require.Empty(t, calls)
	require.Zero(t, b.Lag("G", "%RETRY%G"))
	require.Empty(t, b.DeadLetters("G"))
}

// Subscribe checks its arguments and applies the middleware like the constructor.
func TestSubscribeChecksAndWraps(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("U", 1)
		var got received
		wrapped := map[string]int{}
		p := newPush(t, b.client(), earliest, subscribeT(got.handle),
			consumer.WithMiddleware(func(next consumer.Handler) consumer.Handler {
				return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
					wrapped[msgs[0].Topic]++
					return next.Handle(ctx, msgs)
				})
			}))
		err := p.Subscribe("a/b", selector.Tags(""), nil, consumer.Batch(0))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		for _, want := range []string{"a/b", "at least one tag", "the handler is nil", "Batch"} {
			require.ErrorContains(t, err, want)
		}
		require.ErrorIs(t, p.Tune("U", consumer.Batch(2)), rocketmq.ErrInvalidOption)
		require.NoError(t, p.Subscribe("U", selector.All(), got.handler(), consumer.Batch(2)))
		require.NoError(t, p.Tune("U", consumer.Batch(3)))
		c := start(t, p)
		b.put("U", 0, "u")
		synctest.Wait()
		require.Equal(t, map[string]int{"U": 1}, wrapped)
		require.NoError(t, p.Unsubscribe("U"))
		require.ErrorIs(t, p.Tune("U", consumer.Batch(2)), rocketmq.ErrInvalidOption)
		require.NoError(t, c.stop())

		p = newPush(t, b.client(), subscribeT(got.handle))
		require.NoError(t, p.Close(t.Context()))
		require.ErrorIs(t, p.Subscribe("U", selector.All(), got.handler()), rocketmq.ErrClosed, "it never ran")
	})
}

// pauser is a hook that pauses topic T when queues are lost.
type pauser struct{ p *consumer.Push }

func (h *pauser) OnRebalance(r rocketmq.RebalanceInfo) {
	if len(r.Lost) > 0 {
		_ = h.p.Pause("T")
	}
}

func TestHookChangesConsumerDuringUnsubscribe(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("U", 1)
		var got received
		h := &pauser{}
		h.p = newPush(t, b.client(rocketmq.WithHooks(h)), subscribeT(got.handle), consumer.Subscribe("U", selector.All(), got.handler()))
		c := start(t, h.p)
		synctest.Wait()
		require.NoError(t, h.p.Unsubscribe("U"))
		require.Equal(t, consumer.StatePaused, h.p.Health().Queues[0].State)
		require.NoError(t, c.stop())
	})
}

// A member that subscribes does not count members that have left since it started.
// Otherwise it would share a queue with another member.
func TestSubscribeAfterMemberHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Topic("T", 4), testbroker.Topic("U", 4))
		var got received
		member := func(name string, topics ...string) *running {
			var opts []consumer.PushOption
			for _, topic := range topics {
				opts = append(opts, consumer.Subscribe(topic, selector.All(), got.handler()))
			}
			return start(t, newPush(t, b.Client(t, rocketmq.WithInstanceName(name)), opts...))
		}
		first, second := member("1", "T", "U"), member("3", "T", "U")
		last := member("2", "T")
		require.NoError(t, second.stop())
		require.NoError(t, last.Subscribe("U", selector.All(), got.handler()))
		time.Sleep(time.Second)
		owners := map[rocketmq.Queue]int{}
		for _, c := range []*running{first, last} {
			for _, q := range c.Health().Queues {
				owners[q.Queue]++
			}
		}
		for q, n := range owners {
			require.Equal(t, 1, n, "owners of %s", q)
		}
		require.NoError(t, first.stop())
		require.NoError(t, last.stop())
	})
}

func TestSubscriptionIsFoundWithAndWithoutNamespace(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		p := newPush(t, b.client(rocketmq.WithNamespace("ns")), subscribeT(ignore))
		for subscribed, other := range map[string]string{"ns%U": "U", "V": "ns%V"} {
			require.NoError(t, p.Subscribe(subscribed, selector.All(), consumer.Each(ignore)))
			require.NoError(t, p.Pause(other))
			require.NoError(t, p.Resume(other))
			require.NoError(t, p.Tune(other, consumer.Batch(2)))
			require.NoError(t, p.Unsubscribe(other))
		}
	})
}
