package explore

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// Config describes the clusters of a test, and limits its runs.
type Config struct {
	Virtual     bool
	ManualClock bool
	WaitLimit   time.Duration // after which a wait of the cluster gives up
	MaxRuns     int           // with a fault
	// Start starts the cluster of a run, and returns it with the test's function for it.
	Start func(t *testing.T, r *Run) (c Cluster, test func())
}

// horizon returns the longest time that a run lets pass for one message. Virtual time is not free, as heartbeats go on.
func (c Config) horizon() time.Duration {
	switch {
	case c.ManualClock:
		return 1 << 62
	case c.Virtual:
		return time.Hour + time.Minute
	}
	return 10 * time.Second
}

// An explorer runs one test with each of its faults, one run at a time.
type explorer struct {
	Config
	realTime realTime

	// These are set by the first run.
	first  *record
	took   time.Duration // in the test's own time, virtual or real
	groups []string
	plan   *plan
}

// Test runs a test without a fault, and then with each fault in a subtest.
func Test(t *testing.T, cfg Config) {
	t.Helper()
	x := &explorer{Config: cfg, realTime: realTime{time.NewTicker(realTick), cfg.Virtual}, plan: &plan{}}
	defer x.realTime.ticker.Stop()
	if !x.runFirst(t) {
		return
	}
	x.plan = newPlan(cfg, x.first, x.groups)
	if len(x.plan.faults) == 0 {
		t.Errorf("testbroker: Explore has found nothing to explore: no handler, send or transaction has used a client from cluster.Client or cluster.ClientOptions%s", list(x.plan.gaps))
		return
	}
	x.runFaults(t)
}

// runFirst runs the test without a fault, and reports whether it has passed.
func (x *explorer) runFirst(t *testing.T) bool {
	t.Helper()
	var first *testing.T
	for _, name := range firstRunNames() {
		t.Run(name, func(t *testing.T) {
			first = t
			r := newRun(x, nil)
			x.execute(t, r)
			if r.skipReason(t.Failed()) != "" {
				t.SkipNow() // A bubble does not pass that on.
			}
			x.first = &r.record
		})
		if first != nil {
			return x.first != nil && !first.Failed() && !first.Skipped()
		}
	}
	t.Log("testbroker: the flags of go test leave out the first run, without which no fault is known")
	return false
}

// firstRunNames returns the names to try for the first run. It must also run if the flag -run selects a single fault, and package
// testing runs a subtest whose name matches the beginning of that pattern.
func firstRunNames() []string {
	literal := strings.NewReplacer(`\Q`, "", `\E`, "", `\`, "", ".*", "", "^", "", "$", "", "(", "", ")", "").Replace(runPattern())
	return append([]string{"no-fault"}, strings.FieldsFunc(literal, func(r rune) bool { return r == '/' || r == '|' })...)
}

func runPattern() string {
	if pattern := flag.Lookup("test.run"); pattern != nil {
		return pattern.Value.String()
	}
	return ""
}

// selectsOneRun reports whether the flag -run has the whole name of t, followed by as many elements as a run's name has.
func selectsOneRun(t *testing.T) bool {
	name := strings.NewReplacer(`\Q`, "", `\E`, "", `\`, "", "^", "", "$", "").Replace(runPattern())
	run, ok := strings.CutPrefix(name, t.Name()+"/")
	return ok && strings.Count(run, "/") >= 2 && !strings.ContainsAny(run, "|*")
}

func (x *explorer) runFaults(t *testing.T) {
	t.Helper()
	gaps := x.plan.gaps
	skipped := map[string]int{}
	offered, runs, explored := 0, 0, 0
	for _, f := range x.plan.faults {
		if runs == x.MaxRuns {
			gaps = append(gaps, fmt.Sprintf("%s from %s on, because of MaxRuns(%d)", faults(len(x.plan.faults)-offered), f.subtest, x.MaxRuns))
			break
		}
		offered++
		t.Run(f.subtest, func(t *testing.T) {
			runs++
			x.runFault(t, f, func(skipReason string) {
				if skipReason == "" {
					explored++
				} else {
					skipped[skipReason]++
				}
			})
		})
	}
	if runs < offered {
		skipped["the flags of go test leave them out"] = offered - runs
	}
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		gaps = append(gaps, fmt.Sprintf("%s, because %s", faults(skipped[reason]), reason))
	}
	report := t.Logf
	advice := ""
	if runs == 0 && selectsOneRun(t) {
		report = t.Errorf // Otherwise a misspelt name would look like a bug that is fixed.
	}
	if explored == 0 && runs == len(x.plan.faults) && skipped[skippedByTest] < runs {
		report = t.Errorf // Otherwise a test that tolerates no fault would look like one that has passed with all.
	}
	if skipped[notReached] > explored {
		report = t.Errorf // Otherwise a test whose runs differ by chance could pass with its bug.
		advice = "\n" + runsDiffer
	}
	report("testbroker: explored %d of %s%s%s", explored, faults(len(x.plan.faults)), list(gaps), advice)
}

const runsDiffer = "The test must take the same steps in each run. Look for state that outlives a run, and for transactions " +
	"that are repeated by chance, as with SQLite without journal_mode=WAL and a busy_timeout."

func faults(n int) string {
	if n == 1 {
		return "1 fault"
	}
	return fmt.Sprintf("%d faults", n)
}

// list returns the lines that say what is not explored.
func list(gaps []string) string {
	var b strings.Builder
	for _, gap := range gaps {
		b.WriteString("\nnot explored: " + gap)
	}
	return b.String()
}

// runFault is the subtest of a fault. It passes the reason for which the run is skipped, or "", to report.
func (x *explorer) runFault(t *testing.T, f *fault, report func(skipReason string)) {
	r := newRun(x, f)
	reattach, canWithdraw := detach(t)
	t.Cleanup(func() { // It is the first, so it follows the test's own.
		reason := r.skipReason(t.Failed())
		if t.Failed() && reason != "" && hasSubtests(t) {
			t.Log("Without t.Run inside the test, this run would be skipped: " + reason)
			reason = ""
		}
		report(reason)
		if reason != "" && canWithdraw {
			withdraw(t)
		}
		reattach()
		switch {
		case reason == "" && t.Failed():
			r.writeStory(t.Output())
		case t.Failed() && !canWithdraw:
			t.Log("This is no finding, but with this version of Go the run cannot be skipped: " + reason)
		case reason != "" && !t.Skipped():
			t.Skip("not explored: " + reason)
		}
	})
	x.execute(t, r)
}
