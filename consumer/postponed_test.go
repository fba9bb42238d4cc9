package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Postponed messages outlast the invisible time and the handler's timeout without an attempt, are offered
// at a slow pace, and do not delay a shutdown.
func TestPostponedMessagesWait(t *testing.T) {
	eachPopForm(t, 1, func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
		sendKeyed(t, b, 20, modulo(1))
		var got received
		var up atomic.Bool
		var calls atomic.Int32
		c := start(t, newPop(t, b.Client(t), form, consumer.WithMaxAttempts(1), consumer.WithInvisible(4*time.Second), consumer.WithHandlerTimeout(time.Second),
			subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				assert.Equal(t, 1, m.Attempt)
				if calls.Add(1); !up.Load() {
					assert.Contains(t, []int{0, 1}, number(m), "a worker keeps its message")
					return &dispatch.Postponed{Err: errors.New("down")}
				}
				return got.handle(ctx, m)
			}, consumer.Concurrency(2))))
		time.Sleep(2*time.Minute + 100*time.Millisecond)
		require.Contains(t, fmt.Sprint(c.Health().Queues), "suspended")
		require.Less(t, calls.Load(), int32(500))
		up.Store(true)
		time.Sleep(10 * time.Second)
		require.Equal(t, 20, got.count())

		up.Store(false)
		sendKeyed(t, b, 1, modulo(1))
		time.Sleep(10 * time.Second)
		began := time.Now()
		require.NoError(t, c.stop())
		require.Less(t, time.Since(began), 2*time.Second)
		require.Empty(t, b.DeadLetters("G"))
	})
}

// Messages that wait for a worker are not given back meanwhile, because that costs an attempt before 5.5.
func TestPostponingKeepsWaitingMessages(t *testing.T) {
	for name, outage := range map[string]func(ctx context.Context, up <-chan struct{}) error{
		"fails": func(_ context.Context, up <-chan struct{}) error {
			select {
			case <-up:
				return nil
			default:
				return &dispatch.Postponed{Err: errors.New("down")}
			}
		},
		"hangs": func(ctx context.Context, up <-chan struct{}) error {
			dispatch.MayPostpone(ctx, true)
			defer dispatch.MayPostpone(ctx, false)
			<-up
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 200, modulo(1))
				var got received
				var givenBack atomic.Int32
				b.On(testbroker.ChangeInvisible).Optional().Where(func(c *testbroker.Call) bool {
					if v, _ := c.Field("suspend"); v == "true" {
						givenBack.Add(1)
					}
					return false
				}).Drop()
				up := make(chan struct{})
				start(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
					if got.count() >= 60 {
						if err := outage(ctx, up); err != nil {
							return err
						}
					}
					return got.after(time.Millisecond)(ctx, m)
				}, consumer.Concurrency(2))))
				time.Sleep(2 * time.Minute)
				close(up)
				time.Sleep(10 * time.Second)
				require.Equal(t, 200, got.count())
				require.Zero(t, givenBack.Load())
			})
		})
	}
}
