package run_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestGroupStopEndsAndWaits(t *testing.T) {
	g := run.NewGroup(context.Background())
	ended := make([]bool, 3)
	for i := range ended {
		require.True(t, g.Go(func(ctx context.Context) {
			<-ctx.Done()
			ended[i] = true
		}))
	}
	g.Stop()
	require.Equal(t, []bool{true, true, true}, ended)
	require.False(t, g.Go(func(context.Context) { t.Error("ran after stop") }))
}

func TestGroupCancelCarriesCause(t *testing.T) {
	cause := errors.New("revoked")
	g := run.NewGroup(context.Background())
	got := make(chan error, 1)
	g.Go(func(ctx context.Context) {
		<-ctx.Done()
		got <- context.Cause(ctx)
	})
	g.Cancel(cause)
	g.Wait()
	require.ErrorIs(t, <-got, cause)
}

func TestGroupParentEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	g := run.NewGroup(ctx)
	g.Go(func(ctx context.Context) { <-ctx.Done() })
	cancel()
	g.Wait()
	g.Stop()
}

func TestWaitContextIsBounded(t *testing.T) {
	g := run.NewGroup(context.Background())
	release := make(chan struct{})
	g.Go(func(context.Context) { <-release })
	ctx, cancel := context.WithCancelCause(context.Background())
	limit := errors.New("limit")
	cancel(limit)
	require.ErrorIs(t, g.WaitContext(ctx), limit)
	close(release)
	require.NoError(t, g.WaitContext(context.Background()))
	g.Stop()
}

func TestEachCallsAllAtOnce(t *testing.T) {
	odd := errors.New("odd")
	var all sync.WaitGroup
	all.Add(3)
	errs := run.Each(t.Context(), []int{1, 2, 3}, func(_ context.Context, n int) error {
		all.Done()
		all.Wait()
		if n%2 == 1 {
			return odd
		}
		return nil
	})
	require.Equal(t, []error{odd, nil, odd}, errs)
}

func TestGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := run.NewGate()
		for range 3 {
			require.True(t, g.IsOpen())
			require.True(t, g.Enter())
			require.True(t, g.Enter())
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			g.Shut()
			require.ErrorIs(t, g.Wait(ctx), context.DeadlineExceeded)
			require.EqualValues(t, 2, g.Inside())
			require.False(t, g.Enter())
			closed := make(chan error, 2)
			for range cap(closed) {
				go func() { closed <- g.Wait(t.Context()) }()
			}
			synctest.Wait()
			g.Leave()
			synctest.Wait()
			require.Empty(t, closed)
			g.Leave()
			synctest.Wait()
			require.Len(t, closed, 2, "all who wait are told")
			require.NoError(t, <-closed)
			require.NoError(t, <-closed)
			g.Open()
		}
	})
}

func TestEachLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		odd, began := errors.New("odd"), time.Now()
		errs := run.EachLimited(t.Context(), 2, []int{0, 1, 2, 3, 4}, func(_ context.Context, i int) error {
			time.Sleep(time.Second)
			return []error{nil, odd}[i%2]
		})
		require.Equal(t, []error{nil, odd, nil, odd, nil}, errs)
		require.Equal(t, 3*time.Second, time.Since(began))
	})
}
