package chaos

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var runs = flag.Int("runs", 0, "number of failovers of each kind that TestFailoverTimes measures")

// handledLimit is the longest time from storing a message to handling it.
const handledLimit = time.Second

// TestFailoverTimes measures three processes with default settings. It needs an idle machine.
func TestFailoverTimes(t *testing.T) {
	if *runs == 0 || !haveProcesses {
		t.Skip(`run "make failover-times" on Linux`)
	}
	program := buildBroker(t)
	fmt.Println("Milliseconds from the fault to the next acknowledged send, and at worst from stored to handled.")
	fmt.Printf("%-9s%s  handled  limits\n", "", timingHeader)
	for _, kind := range []struct {
		name          string
		inject        func(target) func()
		median, worst time.Duration
	}{
		{"kill -9", target.kill, 200 * time.Millisecond, time.Second},
		{"SIGSTOP", target.freeze, 1500 * time.Millisecond, 1500 * time.Millisecond},
		{"handover", target.handOver, 100 * time.Millisecond, 100 * time.Millisecond},
	} {
		t.Run(kind.name, func(t *testing.T) {
			got, handled := measureFailovers(t, program, kind.inject)
			result := "met"
			if got.percentile(50) > kind.median || got.percentile(100) > kind.worst || got.failed > 0 || handled > handledLimit {
				result = "MISSED"
				t.Fail()
			}
			fmt.Printf("%-9s%s %8d  %s (median %v, worst %v, no failed send, handled %v)\n",
				kind.name, got.columns(), handled.Milliseconds(), result, kind.median, kind.worst, handledLimit)
		})
	}
}

// measureFailovers also returns the longest time until a message was handled for the first time.
func measureFailovers(t *testing.T, program string, inject func(target) func()) (got timing, handled time.Duration) {
	c := startCluster(t, setup{size: 3, program: program, settings: anyDisk})
	l := newLoad(c)
	l.consumePush()
	l.sendSync(2 * time.Millisecond)
	l.awaitAck(time.Now())
	require.NoError(t, l.awaitHandled())
	warm := time.Now()
	for range *runs {
		time.Sleep(300*time.Millisecond + rand.N(200*time.Millisecond)) // out of step with all timers
		old, _ := c.awaitHealthy()
		c.log.Info("CHAOS: begin", "member", old.name)
		begun := time.Now()
		undo := inject(target{c: c, m: old})
		pause := l.awaitAckOfSuccessor(old, begun).Sub(begun)
		got.pauses = append(got.pauses, pause)
		require.NoError(t, l.awaitHandled()) // without help from the old leader
		c.log.Info("CHAOS: end", "pause", pause)
		undo()
		c.awaitHealthy()
	}
	l.finish()

	errs := l.errorsSince(warm)
	assert.Empty(t, errs)
	got.failed = len(errs)
	seen := map[string]bool{}
	for _, d := range l.deliveries[pushGroup] {
		if !seen[d.body] && l.byBody[d.body].begun.After(warm) {
			seen[d.body], handled = true, max(handled, d.delay)
		}
	}
	return got, handled
}

// awaitAckOfSuccessor returns when another member than old first acknowledged a send after the given time.
func (l *load) awaitAckOfSuccessor(old *member, after time.Time) (at time.Time) {
	require.NoError(l.c.t, persist(l.c.t.Context(), func() error {
		l.locked(func() {
			for _, s := range l.sends {
				if s.outcome == acknowledged && s.ended.After(after) && s.storeHost != old.host {
					at = s.ended
					break
				}
			}
		})
		if at.IsZero() {
			return fmt.Errorf("no successor of %s has acknowledged a send", old.name)
		}
		return nil
	}))
	return at
}
