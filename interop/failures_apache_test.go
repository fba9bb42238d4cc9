//go:build interop

package interop

import (
	"context"
	"slices"
	"testing"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// TestFailuresAtApache runs the trials of unfinished_test.go and failures_test.go. Since 5.0, it also does that at both ports of a proxy.
func TestFailuresAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", versions...) {
		t.Run(version, func(t *testing.T) {
			s := &apacheSite{version: version}
			s.startNamesrv(t)
			_, startA := s.broker(t, "broker-a", ownDelayLevels)
			_, startB := s.broker(t, "broker-b", ownDelayLevels)
			together(t, startA, startB)
			direct := s.deployment(t, version, s.namesrv)
			all := failuresAt(t, "direct", direct)
			if !direct.before5 {
				p := s.proxy(t, direct.admin)
				p.start(t)
				p.warmUp(t)
				overGRPC := failuresAt(t, "grpc", direct.through("gRPC "+version, grpcPort, p.grpc))
				proxied := failuresAt(t, "proxy", s.deployment(t, "Proxy "+version, p.remoting))
				all = slices.Concat(overGRPC, proxied, all) // One trial over gRPC takes as long as all others together.
			}
			const atOnce = 10
			run.EachLimited(t.Context(), atOnce, all, func(_ context.Context, try func()) error {
				try()
				return nil
			})
		})
	}
}

// failuresAt returns the subtests for a deployment.
func failuresAt(t *testing.T, name string, d *deployment) (subtests []func()) {
	for _, try := range slices.Concat(failureTrials(d, !d.proxied), deploymentTrials(d), batchTrials(d)) {
		for _, kind := range try.kinds {
			subtests = append(subtests, func() { tryPath(t, d, name+"/"+try.name+"/"+testName(kind.name), kind, try.run) })
		}
	}
	return subtests
}
