package consumer_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// scriptedRunner is ready when ready is closed, and ends with what it gets from end.
type scriptedRunner struct {
	ready chan struct{}
	end   chan error
}

func newScriptedRunner() scriptedRunner { return scriptedRunner{make(chan struct{}), make(chan error)} }

func (r scriptedRunner) Run(ctx context.Context) error {
	select {
	case err := <-r.end:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r scriptedRunner) Ready(ctx context.Context) error {
	select {
	case <-r.ready:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func resultOf(ctx context.Context, f func(context.Context) error) chan error {
	result := make(chan error, 1)
	go func() { result <- f(ctx) }()
	return result
}

// Ready needs all runners. One that ends without an error does not stop the others.
func TestCombinedRunsUntilStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newScriptedRunner(), newScriptedRunner()
		all := consumer.Combine(a, b)
		ctx, cancel := context.WithCancel(t.Context())
		ended, ready := resultOf(ctx, all.Run), resultOf(ctx, all.Ready)
		close(a.ready)
		synctest.Wait()
		require.Empty(t, ready)
		close(b.ready)
		require.NoError(t, <-ready)
		a.end <- nil
		synctest.Wait()
		require.Empty(t, ended)
		cancel()
		require.NoError(t, <-ended)
		require.ErrorIs(t, all.Ready(t.Context()), rocketmq.ErrClosed)
		require.ErrorIs(t, all.Run(t.Context()), rocketmq.ErrClosed)
	})
}

// Ready reports a failure although it is waiting for another runner.
func TestCombinedReadyReportsTheFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken, failure := newScriptedRunner(), errors.New("broken")
		all := consumer.Combine(newScriptedRunner(), broken)
		ended, ready := resultOf(t.Context(), all.Run), resultOf(t.Context(), all.Ready)
		synctest.Wait()
		broken.end <- failure
		require.Equal(t, failure, <-ready)
		require.EqualError(t, <-ended, "broken")
	})
}

// After a failure the other consumers drain, and their errors are kept.
func TestCombinedDrainsAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		cl := b.Client(t)
		sendRaw(t, cl, "T", 0, "m")
		begun := make(chan struct{}, 2)
		taking := func(group string, d time.Duration) *consumer.Push {
			c, err := consumer.NewPush(cl, group, consumer.StartFrom(rocketmq.Earliest()), consumer.WithDrainTimeout(5*time.Second),
				subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
					begun <- struct{}{}
					select {
					case <-time.After(d):
					case <-ctx.Done():
					}
					return ctx.Err()
				}))
			require.NoError(t, err)
			return c
		}
		broken, failure := newScriptedRunner(), errors.New("broken")
		ended := resultOf(t.Context(), consumer.Combine(taking("quick", time.Second), taking("slow", time.Hour), broken).Run)
		<-begun
		<-begun
		broken.end <- failure
		err := <-ended
		require.ErrorIs(t, err, failure)
		var drain *consumer.DrainError
		require.ErrorAs(t, err, &drain)
		require.Equal(t, "slow", drain.Group)
		require.Zero(t, b.Lag("quick", "T"))
	})
}

func TestCombineInvalid(t *testing.T) {
	for want, all := range map[string]testbroker.Runner{"no runner": consumer.Combine(), "runner 1 is nil": consumer.Combine(newScriptedRunner(), nil)} {
		require.ErrorIs(t, all.Ready(t.Context()), rocketmq.ErrInvalidOption)
		require.ErrorContains(t, all.Run(t.Context()), want)
	}
}
