package retrypolicy

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestStep(t *testing.T) {
	for left, want := range map[time.Duration]time.Duration{
		400 * time.Millisecond: 0,
		time.Second:            time.Second,
		4 * time.Second:        time.Second,
		45 * time.Second:       30 * time.Second,
		59 * time.Minute:       time.Hour,
		7 * day:                2 * time.Hour,
		math.MaxInt64:          2 * time.Hour,
	} {
		require.Equal(t, want, Levels(nil).Delay(Levels(nil).Step(left)), "with %s left", left)
	}
	require.EqualValues(t, 3, Levels{time.Hour, time.Second, time.Minute}.Step(10*time.Minute), "levels need not be sorted")
}

// With any levels, the steps of a wait end within half of the promised tolerance, or leave less than a level to the process.
func TestStepsEndInTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var levels Levels
		for _, seconds := range rapid.SliceOfN(rapid.IntRange(1, 7200), 1, 18).Draw(t, "levels") {
			levels = append(levels, time.Duration(seconds)*time.Second)
		}
		asked := time.Duration(rapid.IntRange(1, 10_000_000).Draw(t, "ms")) * time.Millisecond
		left := asked
		for left > 0 && levels.Step(left) != 0 {
			left -= levels.Delay(levels.Step(left))
		}
		require.LessOrEqual(t, -left, max(asked/10, time.Second)/2)
		for _, delay := range levels {
			require.Less(t, left, delay)
		}
	})
}

func TestArrival(t *testing.T) {
	sent := time.UnixMilli(1_800_000_000_000)
	wait := wire.RetryWait{Due: sent.Add(time.Hour).UnixMilli(), Sent: sent.UnixMilli(), Level: 14} // 10 min
	for _, tc := range []struct {
		name          string
		stored, now   time.Duration // after it was sent
		left, overrun time.Duration
	}{
		{"in time", 10 * time.Minute, 10 * time.Minute, 50 * time.Minute, 0},
		{"the level is shorter", time.Minute, time.Minute, 59 * time.Minute, 0},
		{"the level is longer", 30 * time.Minute, 30 * time.Minute, 30 * time.Minute, 30 * time.Minute},
		{"the group was stopped", 10 * time.Minute, 2 * time.Hour, -time.Hour, 0},
		{"only the broker's clock has moved", 10 * time.Minute, 0, 50 * time.Minute, 0},
		{"the sender's clock is far ahead", -day, -day, 50 * time.Minute, 0},
		{"the level is shorter, and the broker's clock ahead", time.Hour, time.Minute, 59 * time.Minute, 0},
		{"the broker's clock is far ahead", day, 10 * time.Minute, 50 * time.Minute, 0},
	} {
		a := Arrival{RetryWait: wait, StoredAt: sent.Add(tc.stored), Now: sent.Add(tc.now)}
		require.Equal(t, tc.left, a.Left(nil), tc.name)
		require.Equal(t, tc.overrun, a.Overrun(), tc.name)
	}
}
