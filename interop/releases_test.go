//go:build interop

package interop

import (
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	releases       = flag.String("releases", "4.5.2,4.9.0,5.1.3,5.5.1", "the releases of Apache RocketMQ for TestReleases, with commas between them")
	recordOutcomes = flag.Bool("record-outcomes", false, "TestReleases writes the outcomes instead of checking them")
)

// asShipped undoes the settings of sites that applications can notice. What remains makes files small and waits short.
var asShipped = []string{
	"traceTopicEnable=false", "enablePropertyFilter=false", "recallMessageEnable=false", "enableLmq=false", "enableMultiDispatch=false",
}

// TestReleases runs the scenarios at Apache's servers.
func TestReleases(t *testing.T) {
	for version := range strings.SplitSeq(*releases, ",") {
		t.Run(version, func(t *testing.T) {
			var mu sync.Mutex
			var lines []string
			var subtests []func()
			all := startRelease(t, version)
			for _, s := range releaseScenarios {
				for _, d := range all {
					if !s.runsAt(d) {
						continue
					}
					check := func(t *testing.T) {
						outcome := s.try(t, d)
						if !*recordOutcomes {
							require.Equal(t, readOutcomes(t, version)[s.keyAt(d.column)], outcome)
						}
						mu.Lock()
						defer mu.Unlock()
						lines = append(lines, s.keyAt(d.column)+" => "+outcome+"\n")
					}
					subtests = append(subtests, func() { t.Run(d.column+"/"+testName(s.name), check) })
				}
			}
			tryRound(t, all, "", subtests)
			if *recordOutcomes {
				slices.Sort(lines)
				writeFile(t, filepath.Join(outcomesDir, version+".txt"), strings.Join(lines, ""))
			}
		})
	}
}

// startRelease starts a broker and, if the release has one with both ports, a proxy.
func startRelease(t *testing.T, version string) []*deployment {
	s := &apacheSite{version: version}
	s.startNamesrv(t)
	_, start := s.broker(t, "broker-a", asShipped...)
	start()
	direct := s.deployment(t, directly, s.namesrv).ofRelease(t, version)
	if !hasProxy(t, version) {
		return []*deployment{direct}
	}
	p := s.proxy(t, direct.admin)
	p.start(t)
	return []*deployment{
		direct,
		s.deployment(t, port8080, p.remoting).ofRelease(t, version),
		direct.through(port8081, grpcPort, p.grpc).ofRelease(t, version),
	}
}
