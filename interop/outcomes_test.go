package interop

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// testdata/outcomes has a file for each release of Apache at which the scenarios have run, with its default settings.
// TestReleases checks the files at those servers, and TestApacheOption at testbroker.Apache.

const outcomesDir = "testdata/outcomes"

// The ways to a cluster, as the files name them.
const (
	directly = "direct"
	port8080 = "8080"
	port8081 = "8081"
)

var errorClasses = []struct {
	name string
	err  error
}{
	{"ErrUnsupported", rocketmq.ErrUnsupported},
	{"ErrInvalidMessage", rocketmq.ErrInvalidMessage},
	{"ErrInvalidOption", rocketmq.ErrInvalidOption},
	{"ErrTopicNotFound", rocketmq.ErrTopicNotFound},
	{"ErrNoQueue", rocketmq.ErrNoQueue},
	{"ErrNoPermission", rocketmq.ErrNoPermission},
	{"ErrNotRecallable", rocketmq.ErrNotRecallable},
}

// try returns the outcome of the scenario. An error without a class fails the test, because it is wrong everywhere.
func (s releaseScenario) try(t *testing.T, d *deployment) string {
	switch result := s.run(newTrial(t, d)).(type) {
	case nil:
		return "ok"
	case error:
		t.Log(result)
		for _, class := range errorClasses {
			if errors.Is(result, class.err) {
				return class.name
			}
		}
		t.Fatal("an application cannot tell what this error means")
		return ""
	default:
		return fmt.Sprint(result)
	}
}

func (s releaseScenario) runsAt(d *deployment) bool { return s.only == nil || s.only(d) }

func (s releaseScenario) keyAt(way string) string { return s.name + " | " + way }

// readOutcomes returns the recorded outcomes of a release, by scenario and way.
func readOutcomes(t *testing.T, version string) map[string]string {
	text, err := os.ReadFile(filepath.Join(outcomesDir, version+".txt"))
	require.NoError(t, err, "record it with make releases RELEASES=%s INTEROPFLAGS=-record-outcomes", version)
	outcomes := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, outcome, _ := strings.Cut(strings.TrimSpace(line), " => ")
		outcomes[key] = outcome
	}
	return outcomes
}

// ofRelease adapts the preparations of trials to a release.
func (d *deployment) ofRelease(t *testing.T, version string) *deployment {
	r, err := release.Parse(version)
	require.NoError(t, err)
	d.before5 = !r.Has(release.POP)
	d.typed = r.Has(release.TopicAttributes)
	d.lacksLite = !r.Has(release.LiteTopics)
	d.needsOffsets = d.port == grpcPort && !r.Has(release.POPReadsYoungQueues)
	d.likeApache = true
	return d
}

func hasProxy(t *testing.T, version string) bool {
	r, err := release.Parse(version)
	require.NoError(t, err)
	return r.Has(release.Proxy)
}

func TestApacheOption(t *testing.T) {
	slow.Test(t)
	files, err := os.ReadDir(outcomesDir)
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		version := strings.TrimSuffix(file.Name(), ".txt")
		want := readOutcomes(t, version)
		ways := []variant{{name: directly, column: "Bundled"}}
		if hasProxy(t, version) {
			proxy := []testbroker.Option{testbroker.Proxy()}
			ways = append(ways, variant{name: port8080, options: proxy}, variant{name: port8081, options: proxy, port: grpcPort})
		}
		for _, v := range ways {
			for _, s := range releaseScenarios {
				if !s.runsAt(v.describe(nil)) {
					continue
				}
				v.inBubble(t, version+"/"+testName(s.name), []testbroker.Option{testbroker.Apache(version)}, func(t *testing.T, d *deployment) {
					require.Equal(t, want[s.keyAt(v.name)], s.try(t, d.ofRelease(t, version)))
				})
			}
		}
	}
}
