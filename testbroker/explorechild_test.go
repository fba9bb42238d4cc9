package testbroker_test

// A finding fails its test, so these tests run Explore in a child process and read its output.

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const exploreChildVariable = "EXPLORE_CHILD"

func exploreInChild(t *testing.T, pattern string, args ...string) string {
	child := exec.CommandContext(t.Context(), os.Args[0], append(args, "-test.timeout", "2m", "-test.run", "^TestExploreChild$/"+pattern)...)
	child.Env = append(os.Environ(), exploreChildVariable+"=1", "TESTBROKER_LOG=")
	out, _ := child.CombinedOutput()
	require.Regexp(t, `(?m)^(PASS|FAIL)$`, string(out), "the process has crashed")
	return string(out)
}

// failedRuns returns the last elements of the names of the runs that have failed.
func failedRuns(out string) (faults []string) {
	for _, match := range regexp.MustCompile(`--- FAIL: TestExploreChild/\S+/([^/ ]+) `).FindAllStringSubmatch(out, -1) {
		faults = append(faults, match[1])
	}
	return faults
}

type handleFunc = func(context.Context, *rocketmq.MessageView) error

// placeOrder sends an order to a handler, and waits for it.
func placeOrder(t *testing.T, cluster *testbroker.Cluster, handle handleFunc, opts ...consumer.PushOption) {
	cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", handle, opts...))
	_, err := newProducer(t, cluster).Send(t.Context(), &rocketmq.Message{Topic: "orders", Tag: "placed", Body: []byte("1001")})
	require.NoError(t, err)
	require.NoError(t, cluster.WaitSettled(t.Context()))
}

// countCalls returns how often an order is handled.
func countCalls(t *testing.T, cluster *testbroker.Cluster, opts ...consumer.PushOption) int {
	var calls atomic.Int32
	placeOrder(t, cluster, func(context.Context, *rocketmq.MessageView) error {
		calls.Add(1)
		return nil
	}, opts...)
	return int(calls.Load())
}

func TestExploreChild(t *testing.T) {
	if os.Getenv(exploreChildVariable) == "" {
		t.Skip("it fails on purpose")
	}
	explore := func(name string, test func(t *testing.T, cluster *testbroker.Cluster), opts ...testbroker.Option) {
		t.Run(name, func(t *testing.T) { testbroker.Explore(t, test, exploredTopics(opts...)...) })
	}
	virtual := testbroker.Virtual()
	billsTwice := func(t *testing.T, cluster *testbroker.Cluster) { require.Equal(t, 1, countCalls(t, cluster)) }
	explore("bills-twice", billsTwice, virtual)
	explore("manual-clock", billsTwice, testbroker.ManualClock(time.Time{}))
	explore("two-runs", billsTwice, virtual, testbroker.MaxRuns(2))
	explore("first-fails", func(t *testing.T, cluster *testbroker.Cluster) { require.Zero(t, countCalls(t, cluster)) }, virtual)
	explore("panics", func(t *testing.T, cluster *testbroker.Cluster) {
		if countCalls(t, cluster) > 1 {
			panic("billed twice")
		}
	}, virtual)
	explore("hangs", func(t *testing.T, cluster *testbroker.Cluster) {
		if countCalls(t, cluster) > 1 {
			select {}
		}
	}, virtual)
	runs := 0
	explore("keeps-state", func(t *testing.T, cluster *testbroker.Cluster) {
		runs++
		require.Equal(t, 1, runs)
		countCalls(t, cluster)
	}, virtual, testbroker.MaxRuns(1))
	explore("runs-differ", func(t *testing.T, cluster *testbroker.Cluster) {
		p := newProducer(t, cluster)
		sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "placed"})
		if strings.HasSuffix(t.Name(), "/no-fault") {
			sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "paid"})
			sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "shipped"})
		}
	}, virtual)
	explore("never-succeeds-again", func(t *testing.T, cluster *testbroker.Cluster) {
		var calls atomic.Int32
		client := cluster.Client(t)
		cluster.Run(t, consumerOfKind(t, client, "ordered", consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			if calls.Add(1) > 1 {
				return errors.New("duplicate key\x1b[31m")
			}
			return nil
		})))
		sendTagged(t, newProducer(t, cluster), &rocketmq.Message{Topic: "orders", Tag: "placed"})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.NoError(t, cluster.WaitSettled(ctx))
	}, virtual)
	explore("tries-again", func(t *testing.T, cluster *testbroker.Cluster) {
		sendTagged(t, newProducer(t, cluster), &rocketmq.Message{Topic: "orders", Tag: "placed"})
		require.Len(t, cluster.Messages("orders"), 1)
	}, virtual)
	explore("tolerates-nothing", func(t *testing.T, cluster *testbroker.Cluster) {
		_, err := newProducer(t, cluster).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("1001")})
		require.NoError(t, err)
	}, virtual)
	explore("skips-all", func(t *testing.T, _ *testbroker.Cluster) { t.Skip("no database") }, virtual)
	explore("skips-some", func(t *testing.T, cluster *testbroker.Cluster) {
		if strings.Contains(t.Name(), "/repeated") || strings.HasSuffix(t.Name(), "/twice-at-once") {
			t.Skip()
		}
		billsTwice(t, cluster)
	}, virtual)
	explore("deadlocks", func(t *testing.T, cluster *testbroker.Cluster) {
		pprof.SetGoroutineLabels(pprof.WithLabels(t.Context(), pprof.Labels("phase", "IO wait"))) // A label is no state.
		var once sync.Mutex
		placeOrder(t, cluster, func(context.Context, *rocketmq.MessageView) error {
			once.Lock()
			return nil
		})
	}, virtual)
	explore("mutex", func(t *testing.T, cluster *testbroker.Cluster) {
		var mu sync.Mutex
		placeOrder(t, cluster, func(ctx context.Context, _ *rocketmq.MessageView) error {
			mu.Lock()
			if err := ctx.Err(); err != nil {
				return err // The bug: it keeps the mutex.
			}
			defer mu.Unlock()
			time.Sleep(time.Second)
			return nil
		})
	}, virtual)
	explore("listens", func(t *testing.T, _ *testbroker.Cluster) {
		httptest.NewServer(nil)
		time.Sleep(time.Second)
	}, virtual)
	explore("in-subtest", func(t *testing.T, cluster *testbroker.Cluster) {
		t.Run("order", func(t *testing.T) { countCalls(t, cluster) })
	}, testbroker.ManualClock(time.Time{}), testbroker.MaxRuns(1))
	explore("short-wait", func(t *testing.T, cluster *testbroker.Cluster) {
		var j journal
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", j.handle))
		p := newProducer(t, cluster)
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		request, cancelRequest := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancelRequest()
		_, err := p.Send(request, &rocketmq.Message{Topic: "orders", Tag: "placed", Body: []byte("1001")})
		require.NoError(t, err)
		require.NoError(t, cluster.WaitSettled(ctx))
		require.Len(t, j.read(), 1)
	}, virtual)
	explore("broadcasts", func(t *testing.T, cluster *testbroker.Cluster) {
		countCalls(t, cluster, consumer.Broadcast(consumer.MemoryOffsets()))
	}, virtual)

	explore("mistake-chaos", billsTwice, testbroker.Chaos(1))
	explore("mistake-dir", billsTwice, testbroker.Dir(t.TempDir()))
	explore("mistake-no-runs", billsTwice, testbroker.MaxRuns(0))
	explore("mistake-no-test", nil)
	explore("mistake-no-client", func(*testing.T, *testbroker.Cluster) {})
}

func TestExploreTellsTheStoryOfAFailure(t *testing.T) {
	out := exploreInChild(t, "bills-twice")
	require.Equal(t, []string{"repeated-later", "repeated", "twice-at-once"}, failedRuns(out))
	require.Regexp(t, `Fault: orders/placed-1 for billing is delivered again after its handler has succeeded.
 *In production: the process dies before it commits the offset.
 *\S+  the service sends orders/placed-1
 *\S+  billing handles orders/placed-1, attempt 1: done
 *\S+  FAULT: .*
 *\S+  billing handles orders/placed-1, attempt 1: done
`, out)
	require.Contains(t, out, "explored 6 of 8 faults\n")
	require.Contains(t, out, "not explored: 2 faults, because the test requires its own call to succeed")
	require.NotContains(t, out, "level=INFO", "the story replaces the logs")
}

func TestExploreRepeatsARunByItsName(t *testing.T) {
	slow.Test(t)
	for _, pattern := range []string{
		"bills-twice/billing/orders/placed-1/repeated$",
		"manual-clock/billing/orders/placed-1/repeated$",
		"^bills-twice$/^billing$/^orders$/^placed-1$/^repeated$",
		`^\Qbills-twice\E$/^\Qbilling\E$/^\Qorders\E$/^\Qplaced-1\E$/^\Qrepeated\E$`,
		"bills-twice////repeated$",
		"bills-twice/(mails|billing)/.*/.*/repeated$",
	} {
		out := exploreInChild(t, pattern, "-test.count", "2")
		require.Equal(t, []string{"repeated", "repeated"}, failedRuns(out), "%s\n%s", pattern, out)
	}
}

func TestExploreSaysWhatItHasLeftOut(t *testing.T) {
	slow.Test(t)
	out := exploreInChild(t, "two-runs", "-test.v")
	require.Equal(t, 3, strings.Count(out, "=== RUN   TestExploreChild/two-runs/"))
	require.Contains(t, out, "not explored: 6 faults from send/orders/placed-1/returns-late on, because of MaxRuns(2)")

	out = exploreInChild(t, "broadcasts", "-test.v")
	require.Contains(t, out, "not explored: the group billing")
	require.Empty(t, failedRuns(out))

	out = exploreInChild(t, "first-fails", "-test.v")
	require.Equal(t, []string{"no-fault"}, failedRuns(out))
	require.Equal(t, 1, strings.Count(out, "=== RUN   TestExploreChild/first-fails/"))
}

func TestExploreFailsIfMostRunsMissTheirStep(t *testing.T) {
	slow.Test(t)
	out := exploreInChild(t, "runs-differ")
	require.Empty(t, failedRuns(out))
	require.Contains(t, out, "--- FAIL: TestExploreChild/runs-differ ")
	require.Contains(t, out, "The test must take the same steps in each run.")
}

func TestExploreContainsWhatAFaultDoesToARun(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		failed []string
		want   string
	}{
		"panics":            {[]string{"repeated-later", "repeated", "twice-at-once"}, "panic: billed twice"},
		"hangs":             {[]string{"repeated-later", "repeated", "twice-at-once"}, "the test has not ended after 10m"},
		"tries-again":       {[]string{"stored-but-fails"}, "is stored, but the send fails"},
		"tolerates-nothing": {nil, "--- FAIL: TestExploreChild/tolerates-nothing "},
		"deadlocks/billing/orders/placed-1/twice-at-once": {[]string{"twice-at-once"}, "waits for a mutex that is not released"},
		"listens":    {[]string{"no-fault"}, "waits for a real socket"},
		"in-subtest": {[]string{"fails", "order"}, "Without t.Run inside the test, this run would be skipped"},
		"short-wait/billing/orders/placed-1/repeated-later": {[]string{"repeated-later"}, "should have 1 item"},
		"bills-twice/billing/orders/placed-9/repeated":      {nil, "--- FAIL: TestExploreChild/bills-twice "},
		"keeps-state":          {[]string{"fails"}, "needs a fresh state for each run"},
		"never-succeeds-again": {[]string{"stored-but-fails", "repeated"}, `Last error of ledger, for orders/placed-1: "duplicate key\x1b[31m"`},
		"mutex/billing/orders/placed-1/(twice-at-once|cancelled$)": {[]string{"cancelled"}, "not explored: 1 fault, because virtual time stood still"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			out := exploreInChild(t, name)
			require.Equal(t, c.failed, failedRuns(out), out)
			require.Contains(t, out, c.want)
		})
	}
}

// The runs that are skipped come first.
func TestExploreFailsFastOnlyForAFinding(t *testing.T) {
	slow.Test(t)
	require.Equal(t, []string{"repeated-later"}, failedRuns(exploreInChild(t, "bills-twice", "-test.failfast")))
}

func TestExploreLetsTheTestSkip(t *testing.T) {
	slow.Test(t)
	out := exploreInChild(t, "skips-", "-test.v")
	require.NotContains(t, out, "FAIL")
	require.Contains(t, out, "--- SKIP: TestExploreChild/skips-all/no-fault")
	require.Contains(t, out, "not explored: 3 faults, because the test has called Skip")
}
