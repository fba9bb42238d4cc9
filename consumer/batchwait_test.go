package consumer_test

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// batchCalls records the sizes of the calls of a handler.
type batchCalls struct {
	mu    sync.Mutex
	sizes []int
}

func (c *batchCalls) subscribe(h consumer.Handler, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return consumer.Subscribe("T", selector.All(), consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		c.mu.Lock()
		c.sizes = append(c.sizes, len(msgs))
		c.mu.Unlock()
		return h.Handle(ctx, msgs)
	}), opts...)
}

func (c *batchCalls) all() []int {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.sizes)
}

func (c *batchCalls) messages() (n int) {
	for _, size := range c.all() {
		n += size
	}
	return n
}

type unorderedConstructor func(c *rocketmq.Client, opts ...consumer.HandlerOption) *running

// eachUnordered runs f for a Push and a Pop, in virtual time. Topic T has four queues.
func eachUnordered(t *testing.T, f func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor)) {
	for _, pop := range []bool{false, true} {
		t.Run(map[bool]string{false: "Push", true: "Pop"}[pop], func(t *testing.T) {
			virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
				f(t, b, func(c *rocketmq.Client, opts ...consumer.HandlerOption) *running {
					if !pop {
						return start(t, parallelConsumer(t, c, convert[memberOption](opts)...))
					}
					p, err := consumer.NewPop(c, "G", convert[consumer.PopOption](opts)...)
					require.NoError(t, err)
					return start(t, p)
				})
			})
		})
	}
}

func TestBatchIsDueWhenFullOrLate(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		var calls batchCalls
		c := run(b.Client(t), calls.subscribe(consumer.Each(ignore), consumer.Batch(10), consumer.BatchWait(5*time.Minute)))
		sendKeyed(t, b, 23, modulo(8))
		time.Sleep(299 * time.Second)
		require.Equal(t, []int{10, 10}, calls.all())
		for _, q := range c.Health().Queues {
			require.Empty(t, q.Stuck)
		}
		time.Sleep(2 * time.Second)
		require.Equal(t, []int{10, 10, 3}, calls.all())

		sendKeyed(t, b, 1, modulo(1))
		require.NoError(t, c.Tune("T", consumer.BatchWait(0)))
		time.Sleep(time.Second)
		require.Equal(t, []int{10, 10, 3, 1}, calls.all())
	})
}

func TestBatchDoesNotWaitForWhatCannotCome(t *testing.T) {
	for name, limit := range map[string]consumer.SubscribeOption{"messages": consumer.CacheMessages(10), "bytes": consumer.CacheBytes(2000)} {
		t.Run(name, func(t *testing.T) {
			eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
				var calls batchCalls
				run(b.Client(t), calls.subscribe(consumer.Each(ignore), consumer.Batch(1000), consumer.BatchWait(time.Hour), limit))
				sendKeyed(t, b, 400, modulo(8))
				time.Sleep(time.Minute)
				require.Greater(t, calls.messages(), 300)
			})
		})
	}
}

func TestBatchKeepsTheRate(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		var calls batchCalls
		run(b.Client(t), calls.subscribe(consumer.Each(ignore), consumer.Batch(50), consumer.BatchWait(5*time.Second), consumer.Rate(10)))
		sendKeyed(t, b, 900, modulo(8))
		time.Sleep(time.Minute)
		require.InDelta(t, 600, calls.messages(), 60)
	})
}

func TestFailingBatchCostsFewCalls(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		const n = 512
		var calls batchCalls
		var tried atomic.Int32
		fail := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			tried.Add(1)
			return consumer.DeadLetter(errNo)
		})
		run(b.Client(t), calls.subscribe(fail, consumer.Batch(n), consumer.BatchWait(time.Minute)))
		sendKeyed(t, b, n, modulo(8))
		time.Sleep(2 * time.Minute)
		require.Len(t, b.DeadLetters("G"), n)
		require.EqualValues(t, n, tried.Load())
		require.Less(t, calls.messages(), 12*n)
	})
}

func TestPostponedMessageOfBatchPauses(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		var postponed atomic.Int32
		h := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
			results := make(consumer.BatchError, len(msgs))
			for i, m := range msgs {
				if m.ShardingKey == "waits" {
					postponed.Add(1)
					results[i] = consumer.Postpone(time.Hour, errNo)
				}
			}
			return results
		})
		var calls batchCalls
		run(b.Client(t), calls.subscribe(h, consumer.Batch(10), consumer.BatchWait(time.Second)))
		sendKeyed(t, b, 1, func(int) string { return "waits" })
		sendKeyed(t, b, 200, modulo(8))
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, postponed.Load())
		require.Equal(t, 202, calls.messages())
	})
}

func TestPostponedBatchIsCountedOnce(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		var calls batchCalls
		h := consumer.HandlerFunc(func(context.Context, []*rocketmq.MessageView) error { return consumer.Postpone(time.Hour, errNo) })
		c := run(b.Client(t), calls.subscribe(h, consumer.Batch(20), consumer.BatchWait(time.Second)))
		sendKeyed(t, b, 20, modulo(8))
		time.Sleep(time.Minute)
		postponed := 0
		for _, q := range c.Health().Queues {
			postponed += q.Postponed
		}
		require.Equal(t, 20, postponed)
		require.Equal(t, []int{20}, calls.all())
	})
}

func TestBatchOfCompressedBodiesKeepsTheLimit(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		body := bytes.Repeat([]byte("x"), 100<<10)
		h := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			assert.Len(t, m.Body, len(body))
			return nil
		})
		var calls batchCalls
		run(b.Client(t), calls.subscribe(h, consumer.Batch(100), consumer.BatchWait(time.Second), consumer.CacheBytes(1<<20)))
		p, err := producer.New(b.Client(t))
		require.NoError(t, err)
		for range 50 {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: body})
			require.NoError(t, err)
		}
		time.Sleep(time.Minute)
		require.Equal(t, 50, calls.messages())
		require.InDelta(t, 10, slices.Max(calls.all()), 2)
	})
}

func TestMovedQueueCostsOtherQueuesNoAttempt(t *testing.T) {
	virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		var got received
		var hung atomic.Bool
		h := consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
			if !hung.Swap(true) {
				<-ctx.Done()
				assert.ErrorIs(t, context.Cause(ctx), rocketmq.ErrRevoked)
				return ctx.Err()
			}
			got.add(msgs...)
			return nil
		})
		join := func() {
			start(t, newPush(t, b.Client(t), consumer.WithMaxAttempts(1),
				consumer.Subscribe("T", selector.All(), h, consumer.Batch(40), consumer.BatchWait(time.Second))))
		}
		join()
		sendKeyed(t, b, 40, modulo(40))
		time.Sleep(5 * time.Second)
		join()
		time.Sleep(2 * time.Minute)
		require.Len(t, got.bodies(), 40)
		require.Empty(t, b.DeadLetters("G"))
	})
}

func TestBatchWaitNeedsBatchAndNoOrder(t *testing.T) {
	client := testbroker.New(t).Client(t)
	wait, batch := consumer.BatchWait(time.Second), consumer.Batch(2)
	_, err := consumer.NewPush(client, "G", subscribeT(ignore, wait))
	require.ErrorContains(t, err, "add Batch")
	_, err = consumer.NewPop(client, "G", consumer.InOrder(), subscribeT(ignore, wait, batch))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	o := newOrdered(t, client, subscribeT(ignore))
	require.ErrorIs(t, o.Tune("T", wait, batch), rocketmq.ErrInvalidOption)
	require.ErrorIs(t, o.Subscribe("U", selector.All(), consumer.Each(ignore), wait, batch), rocketmq.ErrInvalidOption)
}

func TestBatchesUseAllWorkers(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		var calls batchCalls
		slow := consumer.HandlerFunc(func(context.Context, []*rocketmq.MessageView) error {
			time.Sleep(20 * time.Second)
			return nil
		})
		run(b.Client(t), calls.subscribe(slow, consumer.Batch(10), consumer.BatchWait(time.Second), consumer.Concurrency(2)))
		sendKeyed(t, b, 20, modulo(1))
		time.Sleep(10 * time.Second)
		require.Equal(t, []int{10, 10}, calls.all())
		time.Sleep(time.Minute)
	})
}

func TestBadMessageTakesNoOtherToTheDeadLetters(t *testing.T) {
	eachUnordered(t, func(t *testing.T, b *testbroker.Cluster, run unorderedConstructor) {
		var got received
		h := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
			if slices.ContainsFunc(msgs, func(m *rocketmq.MessageView) bool { return number(m) == 7 }) {
				return errNo
			}
			got.add(msgs...)
			return nil
		})
		run(b.Client(t), consumer.WithMaxAttempts(3), consumer.Subscribe("T", selector.All(), h, consumer.Batch(50), consumer.BatchWait(5*time.Second)))
		sendKeyed(t, b, 50, modulo(8))
		time.Sleep(10 * time.Minute)
		require.Equal(t, 49, got.count())
		require.Len(t, b.DeadLetters("G"), 1)
	})
}
