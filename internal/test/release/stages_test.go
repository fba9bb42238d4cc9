//go:build slow && unix

package release

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// fakeStages note each step with its seed. Files in bin, which Git ignores, make a stage fail,
// interrupt the run or change the tree.
const fakeStages = `
ci_stages=(first second)
full_stages=(first second third)
background_stages=""
queued_stages=""
note() { echo "$1:$TEST_SEED" >>bin/steps; }
may_fail() { [ ! -e bin/fail ]; note first; }
stage_first() { step "may fail" may_fail; step "goes on" note later; }
stage_second() { if [ -e bin/interrupt ]; then kill -TERM $$; fi; step "second" note second; }
stage_third() { if [ -e bin/edit ]; then echo >edited.txt; fi; step "third" note third; }
`

// newChecks returns a project with .ci/run and the fake stages.
func newChecks(t *testing.T) repository {
	r := newRepository(t)
	r.env = append(r.env, "SEED=", "NEW=")
	for _, script := range []string{"run", "failures"} {
		text, err := os.ReadFile("../../../.ci/" + script)
		require.NoError(t, err)
		r.write(".ci/"+script, string(text))
		require.NoError(t, os.Chmod(filepath.Join(r.dir, ".ci", script), 0o700))
	}
	r.write(".ci/stages", fakeStages)
	r.write(".gitignore", "bin\n")
	return r
}

// checks calls .ci/run, and returns the steps that have run, its output and its exit code.
func (r repository) checks(args ...string) (steps, output string, code int) {
	r.write("bin/steps", "")
	cmd := r.command(r.t, ".ci/run", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // signals for a process group must not reach the test
	out, _ := cmd.CombinedOutput()
	noted, err := os.ReadFile(filepath.Join(r.dir, "bin/steps"))
	require.NoError(r.t, err)
	return strings.Join(strings.Fields(string(noted)), " "), string(out), cmd.ProcessState.ExitCode()
}

func seedOf(t *testing.T, output string) string {
	match := regexp.MustCompile(`seed (\d+)`).FindStringSubmatch(output)
	require.NotNil(t, match, output)
	return match[1]
}

func TestOnlyFullRunsGetNewSeeds(t *testing.T) {
	r := newChecks(t)
	for range 2 {
		steps, output, code := r.checks()
		require.Equal(t, "first:1 later:1 second:1", steps)
		require.Zero(t, code, output)
		require.Regexp(t, `(?m)^second +ok +0:0\d$`, output)
	}
	_, first, _ := r.checks("full")
	steps, second, _ := r.checks("full")
	require.NotEqual(t, seedOf(t, first), seedOf(t, second))
	require.Contains(t, steps, "third:"+seedOf(t, second))
}

func TestRunGoesOnAfterAFailureAndDoesNotRepeatIt(t *testing.T) {
	r := newChecks(t)
	r.write("bin/fail", "")
	steps, output, code := r.checks()
	require.Equal(t, "later:1 second:1", steps, "a step ends at its first failing command")
	require.Equal(t, 1, code)
	require.Contains(t, output, "SEED=1 .ci/run first\nstages: 1 passed, 1 failed\n")

	require.NoError(t, os.Remove(filepath.Join(r.dir, "bin/fail")))
	steps, _, code = r.checks("first")
	require.Equal(t, "first:1 later:1", steps)
	require.Zero(t, code)
	steps, output, code = r.checks()
	require.Empty(t, steps)
	require.Equal(t, 1, code, "the failure stands")
	require.Contains(t, output, "from before the run was resumed: first second;")

	r.write("untracked.txt", "another tree")
	steps, _, code = r.checks()
	require.Equal(t, "first:1 later:1 second:1", steps)
	require.Zero(t, code)
}

func TestInterruptedRunResumesWithItsSeed(t *testing.T) {
	r := newChecks(t)
	r.write("bin/interrupt", "")
	_, output, code := r.checks("full")
	require.Equal(t, 130, code, output)

	require.NoError(t, os.Remove(filepath.Join(r.dir, "bin/interrupt")))
	seed := seedOf(t, output)
	steps, output, code := r.checks("full")
	require.Equal(t, "second:"+seed+" third:"+seed, steps)
	require.Zero(t, code, output)
}

func TestRunFailsIfTheTreeChanges(t *testing.T) {
	r := newChecks(t)
	r.write("bin/edit", "")
	_, output, code := r.checks("full")
	require.Equal(t, 1, code)
	require.Contains(t, output, "files have changed during the run")
}

// withBackgroundStage adds the stage idle, which runs a command beside the stage busy. The two can
// meet at the named pipe bin/pipe.
func (r repository) withBackgroundStage(idle, busy string) repository {
	r.write(".ci/stages", fakeStages+`
ci_stages=(idle busy second)
background_stages=idle
[ -p bin/pipe ] || mkfifo bin/pipe
idle() { `+idle+`; }
busy() { `+busy+`; }
stage_idle() { step "idle" idle; }
stage_busy() { step "busy" busy; }
`)
	return r
}

func TestFailureInTheBackgroundFailsTheRun(t *testing.T) {
	r := newChecks(t).withBackgroundStage("cat bin/pipe; false; note unreached", "echo the reason >bin/pipe")
	steps, output, code := r.checks()
	require.Equal(t, "second:1", steps)
	require.Equal(t, 1, code, output)
	require.Regexp(t, `(?s)what failed in idle.*the reason.*\nidle +FAILED +\S+ +in the background\n`, output)
}

func TestRunWaitsForTheBackground(t *testing.T) {
	r := newChecks(t).withBackgroundStage("until [ -e bin/check/ci/second.result ]; do sleep 0.1; done; echo >edited.txt", "true")
	_, output, code := r.checks()
	require.Equal(t, 1, code, output)
	require.Contains(t, output, "FAILED: files have changed during the run")
}

func TestQueuedStagesRunOneAtATimeBesideTheOthers(t *testing.T) {
	r := newChecks(t)
	r.write(".ci/stages", fakeStages+`
ci_stages=(waits third second)
queued_stages="waits third"
waits() { until [ -e bin/check/ci/second.result ]; do sleep 0.1; done; note waits; }
stage_waits() { step "waits" waits; }
`)
	steps, output, code := r.checks()
	require.Equal(t, "second:1 waits:1 third:1", steps)
	require.Zero(t, code, output)
}

func TestInterruptStopsTheBackground(t *testing.T) {
	r := newChecks(t).withBackgroundStage("if [ -e bin/interrupt ]; then cat bin/pipe; sleep 60; fi; note idle", "echo >bin/pipe")
	r.write("bin/interrupt", "")
	steps, output, code := r.checks()
	require.Equal(t, 130, code, output)
	require.NotContains(t, steps, "idle")

	require.NoError(t, os.Remove(filepath.Join(r.dir, "bin/interrupt")))
	steps, output, code = r.checks()
	require.ElementsMatch(t, []string{"idle:1", "second:1"}, strings.Fields(steps))
	require.Zero(t, code, output)
}

func TestKilledBackgroundStageIsNoPass(t *testing.T) {
	r := newChecks(t).withBackgroundStage("kill -KILL 0", "true")
	_, output, code := r.checks()
	require.Equal(t, 130, code, output)
	require.Contains(t, output, "the stage idle has ended without a result")
}

func TestUnknownStageIsRefused(t *testing.T) {
	r := newChecks(t)
	for _, args := range [][]string{{"first", "fourth"}, {"first", "SEED=3"}, {""}} {
		steps, output, code := r.checks(args...)
		require.Empty(t, steps)
		require.Equal(t, 2, code)
		require.Regexp(t, "^.ci/run: there is no stage "+args[len(args)-1]+";", output)
	}
}
