package chaos

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/seed"
)

const defaultRounds = 10

var (
	rounds = flag.Uint64("rounds", defaultRounds, "number of rounds; their seeds count up from TEST_SEED")
	repeat = flag.Uint64("repeat", 1, "how often each round runs")
)

func TestChaos(t *testing.T) {
	program, sum := buildBroker(t, "-tags="+buildTags()), newSummary()
	t.Cleanup(func() { sum.print(os.Stdout) })
	for i := range *rounds * *repeat {
		seed := seed.Get(t) + i / *repeat
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			p := newPlan(seed)
			t.Cleanup(func() { sum.addRound(os.Stdout, seed, p, t.Failed()) })
			// Virtual time stands still while a goroutine spins or waits for a mutex.
			defer time.AfterFunc(4*patience, func() {
				debug.SetTraceback("all")
				panic(t.Name() + " hangs")
			}).Stop()
			if p.processes {
				runRound(t, p, program, sum)
			} else {
				synctest.Test(t, func(t *testing.T) { runRound(t, p, "", sum) })
			}
		})
	}
}

// buildTags returns those of this test.
func buildTags() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "-tags" {
				return s.Value
			}
		}
	}
	return ""
}

func TestDefaultRoundsHaveAllFaults(t *testing.T) {
	planned := map[string]bool{}
	for seed := range uint64(defaultRounds) {
		for _, s := range slices.Concat(newPlan(1 + seed).episodes...) {
			planned[s.name] = true
		}
	}
	require.Len(t, planned, len(faults))
}
