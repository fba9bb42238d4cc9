package eventually_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

const never = time.Hour

// probe is a condition that holds after some time.
type probe struct {
	began      time.Time
	holdsAfter time.Duration
	checks     []int // when it was checked, in seconds
}

func newProbe(holdsAfter time.Duration) *probe {
	return &probe{began: time.Now(), holdsAfter: holdsAfter}
}

func (p *probe) check() bool {
	waited := time.Since(p.began)
	p.checks = append(p.checks, int(waited.Seconds()))
	return waited >= p.holdsAfter
}

func TestWithin(t *testing.T) {
	steady := eventually.Every(2 * time.Second)
	doubling := func(waited time.Duration) time.Duration { return time.Second + waited }
	for name, tc := range map[string]struct {
		limit, holdsAfter time.Duration
		pace              eventually.Pace
		want              bool
		checks            []int
	}{
		"at once":      {time.Minute, 0, steady, true, []int{0}},
		"later":        {time.Minute, 3 * time.Second, steady, true, []int{0, 2, 4}},
		"at the limit": {4 * time.Second, 4 * time.Second, steady, true, []int{0, 2, 4}},
		"never":        {5 * time.Second, never, steady, false, []int{0, 2, 4, 6}},
		"limit 0":      {0, never, steady, false, []int{0}},
		"backing off":  {time.Minute, 5 * time.Second, doubling, true, []int{0, 1, 3, 7}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newProbe(tc.holdsAfter)
				require.Equal(t, tc.want, eventually.Within(tc.limit, tc.pace, p.check))
				require.Equal(t, tc.checks, p.checks)
			})
		})
	}
}

func TestBeforeEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		pace := eventually.Every(2 * time.Second)
		p := newProbe(never)
		require.False(t, eventually.Before(ctx, pace, p.check))
		require.Equal(t, []int{0, 2}, p.checks)
		require.Equal(t, 3*time.Second, time.Since(p.began))
		require.True(t, eventually.Before(ctx, pace, newProbe(0).check), "the first check needs no time")
	})
}

func TestRequireInRealTime(t *testing.T) {
	checks := 0
	eventually.Require(t, "the third check", func() bool {
		checks++
		return checks == 3
	})
	require.Equal(t, 3, checks)
}

// fatalTB keeps the message of Fatalf.
type fatalTB struct {
	testing.TB
	message string
}

func (f *fatalTB) Fatalf(format string, args ...any) { f.message = fmt.Sprintf(format, args...) }

func TestRequireFailsAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tb := &fatalTB{TB: t}
		began := time.Now()
		eventually.Require(tb, "pigs fly", func() bool { return false })
		require.Equal(t, "not within 1m0s: pigs fly", tb.message)
		require.Equal(t, time.Minute, time.Since(began))
	})
}
