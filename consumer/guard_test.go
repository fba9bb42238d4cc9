package consumer_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// exitingHook ends its goroutine, as t.Fatal does.
type exitingHook struct{}

func (exitingHook) OnConsume(context.Context, rocketmq.ConsumeInfo) { runtime.Goexit() }
func (exitingHook) OnRebalance(rocketmq.RebalanceInfo)              { runtime.Goexit() }

func TestGoexitOutsideOfTheHandlerLosesNothing(t *testing.T) {
	atSite(t, func(t *testing.T, s site) {
		var got received
		handler := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Offset%2 == 0 && m.Attempt == 1 {
				return errors.New("once")
			}
			return got.handle(ctx, m)
		})
		c, err := consumer.NewOrdered(s.Client(t, rocketmq.WithHooks(exitingHook{})), "G", earliest,
			consumer.OnRebalance(func(context.Context, consumer.Rebalance) { runtime.Goexit() }),
			consumer.Subscribe("T", selector.All(), handler, consumer.ByKeyFunc(func(m *rocketmq.MessageView) string {
				if m.Offset%3 == 0 {
					runtime.Goexit()
				}
				return m.Tag
			})))
		require.NoError(t, err)
		s.send("broker-a", "m", 10)
		s.Run(t, c)
		time.Sleep(time.Minute)
		require.Len(t, got.bodies(), 10)
		for body, calls := range got.bodies() {
			require.Equal(t, 1, calls, body)
		}
	})
}

type exitingRunner struct{}

func (exitingRunner) Ready(context.Context) error { return nil }
func (exitingRunner) Run(context.Context) error {
	runtime.Goexit()
	return nil
}

func TestGoexitInAPartEndsTheService(t *testing.T) {
	_, panicked := errors.AsType[*rocketmq.PanicError](consumer.Combine(exitingRunner{}).Run(t.Context()))
	require.True(t, panicked)
}

func TestGroupInWhichEveryCallFailsIsNotHealthy(t *testing.T) {
	atSite(t, func(t *testing.T, s site) {
		errDown := errors.New("down")
		c := newPush(t, s.Client(t), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Attempt < 3 {
				return errDown
			}
			return nil
		}))
		service := consumer.Combine(c)
		s.Run(t, service)
		s.send("broker-a", "m", 5)
		time.Sleep(20 * time.Second)
		failing := c.Health().Failing
		require.Len(t, failing, 1)
		require.Equal(t, "T", failing[0].Topic)
		require.EqualValues(t, 5, failing[0].Messages)
		require.ErrorIs(t, service.Health()[0].Problem, errDown)
		time.Sleep(time.Minute)
		require.NoError(t, service.Health()[0].Problem)
	})
}
