package consumer_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestPostponeUsesNoAttempt(t *testing.T) {
	once := consumer.WithMaxAttempts(1)
	for name, create := range map[string]func(*rocketmq.Client, consumer.HandlerOption) (consumer.Runner, error){
		"Push": func(c *rocketmq.Client, s consumer.HandlerOption) (consumer.Runner, error) {
			return consumer.NewPush(c, "G", s, once)
		},
		"Ordered": func(c *rocketmq.Client, s consumer.HandlerOption) (consumer.Runner, error) {
			return consumer.NewOrdered(c, "G", s, once)
		},
		"Pop": func(c *rocketmq.Client, s consumer.HandlerOption) (consumer.Runner, error) {
			return consumer.NewPop(c, "G", s, once)
		},
		"InOrder": func(c *rocketmq.Client, s consumer.HandlerOption) (consumer.Runner, error) {
			return consumer.NewPop(c, "G", s, once, consumer.InOrder())
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				calls := make(chan time.Time, 100)
				client := b.Client(t)
				service := consumer.Combine()
				service.Add(create(client, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					assert.Equal(t, 1, m.Attempt)
					calls <- time.Now()
					return consumer.Postpone(2*time.Minute, errRandom)
				})))
				b.Run(t, service)
				sendKeyed(t, b, 1, modulo(1))
				time.Sleep(5 * time.Minute)
				require.Len(t, calls, 3)
				first := <-calls
				require.WithinDuration(t, first.Add(2*time.Minute), <-calls, time.Second)
				require.ErrorContains(t, service.Health()[0].Problem, "messages of T are postponed since 2000-01-01T00:00:00Z: "+errRandom.Error())

				began := time.Now()
				require.NoError(t, client.Close(t.Context()))
				require.Less(t, time.Since(began), 10*time.Second)
				require.Empty(t, b.DeadLetters("G"))
			}, testbroker.Apache("5.3.2"))
		})
	}
}

func TestOutcomeOf(t *testing.T) {
	for want, err := range map[string]error{
		"done 0s":        nil,
		"retry 0s":       errRandom,
		"retry 1m0s":     fmt.Errorf("wrapped: %w", consumer.RetryAfter(time.Minute, nil)),
		"untried 1h0m0s": consumer.Acked(0, consumer.Postpone(time.Hour, nil)),
		"dead-letter 0s": consumer.BatchError{consumer.Undecodable(nil), nil},
	} {
		require.Equal(t, want, fmt.Sprint(consumer.OutcomeOf(err)))
	}
	givenUp, _ := consumer.OutcomeOf(consumer.DeadLetter(consumer.Postpone(time.Hour, nil)))
	require.Equal(t, rocketmq.ConsumeDeadLetter, givenUp)
}

func TestPostponeKeepsTheRate(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var calls atomic.Int32
		c, err := consumer.NewPush(b.Client(t), "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			calls.Add(1)
			return consumer.Postpone(100*time.Millisecond, nil)
		}), consumer.Rate(1)))
		require.NoError(t, err)
		b.Run(t, c)
		sendKeyed(t, b, 5, modulo(1))
		time.Sleep(20 * time.Second)
		require.InDelta(t, 20, calls.Load(), 2)
	})
}
