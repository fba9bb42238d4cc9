package chance_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func TestChoicesRepeatInVirtualTime(t *testing.T) {
	var runs [2][]int
	for i := range runs {
		synctest.Test(t, func(*testing.T) { runs[i] = chance.New().Perm(100) })
	}
	require.Equal(t, runs[0], runs[1])
}

func TestChoicesAreSpread(t *testing.T) {
	const choices, each = 8, 1000
	requireSpread := func(t *testing.T, choose func() int) {
		var counts [choices]int
		for range choices * each {
			counts[choose()]++
		}
		for _, n := range counts {
			require.InDelta(t, each, n, each/5, "%v", counts)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		random := chance.New()
		requireSpread(t, func() int { return random.N(choices) })

		// The clocks of some systems only count microseconds or milliseconds.
		for _, tick := range []time.Duration{time.Nanosecond, time.Microsecond, time.Millisecond} {
			requireSpread(t, func() int {
				time.Sleep(tick)
				return chance.New().N(choices)
			})
		}
	})
}
