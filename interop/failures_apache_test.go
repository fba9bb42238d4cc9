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
			t.Run("direct", func(t *testing.T) { tryFailures(t, direct) })
			if direct.before5 {
				return
			}
			p := s.proxy(t, direct.admin)
			p.start(t)
			p.warmUp(t)
			t.Run("proxy", func(t *testing.T) { tryFailures(t, s.deployment(t, "Proxy "+version, p.remoting)) })
			t.Run("grpc", func(t *testing.T) { tryFailures(t, direct.through("gRPC "+version, grpcPort, p.grpc)) })
		})
	}
}

func tryFailures(t *testing.T, d *deployment) {
	const atOnce = 10
	var all []func()
	for _, try := range slices.Concat(failureTrials(d, !d.proxied), deploymentTrials(d), batchTrials(d)) {
		for _, kind := range try.kinds {
			all = append(all, func() { tryPath(t, d, try.name+"/"+testName(kind.name), kind, try.run) })
		}
	}
	run.EachLimited(t.Context(), atOnce, all, func(_ context.Context, try func()) error {
		try()
		return nil
	})
}
