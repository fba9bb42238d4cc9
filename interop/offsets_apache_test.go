//go:build interop

package interop

import (
	"sync"
	"testing"
)

// TestOffsetsAndOwnersAtApache runs the trials of offsets_test.go and ownership_test.go, since 5.0 also behind a
// proxy. Trials that kill a broker take turns, and mostly wait, so those behind the proxy run at the same time at
// brokers of their own. TestOperatingOverGRPC has the trials that need gRPC.
func TestOffsetsAndOwnersAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", versions...) {
		t.Run(version, func(t *testing.T) {
			direct, b := startKillableSite(t, &apacheSite{version: version})
			var running sync.WaitGroup
			defer running.Wait()
			if !direct.before5 {
				running.Go(func() { t.Run("proxy", func(t *testing.T) { tryOffsetsBehindProxy(t, version) }) })
			}
			t.Run("direct", func(t *testing.T) {
				tryOwners(t, direct)
				tryPath(t, direct, "killed before it saves offsets", asPush, func(x *trial) { x.outlivesKill(b) })
				tryPath(t, direct, "the old broker is down", asPush, func(x *trial) { x.startsWhileOldBrokerIsDown(b, "broker-b") })
				tryLosses(t, direct, b)
			})
		})
	}
}

func tryOffsetsBehindProxy(t *testing.T, version string) {
	s := &apacheSite{version: version}
	direct, b := startKillableSite(t, s)
	p := s.proxy(t, direct.admin)
	p.start(t)
	p.warmUp(t)
	proxied := s.deployment(t, "Proxy "+version, p.remoting)
	tryOwners(t, proxied)
	tryLosses(t, proxied, b)
}

// startKillableSite starts a name server and two brokers, and returns the process of broker-a.
func startKillableSite(t *testing.T, s *apacheSite) (*deployment, brokerProcess) {
	s.startNamesrv(t)
	a, startA := s.broker(t, "broker-a")
	_, startB := s.broker(t, "broker-b")
	together(t, startA, startB)
	return s.deployment(t, s.version, s.namesrv), brokerProcess{name: "broker-a", store: a.store, kill: func() { a.broking.kill(t) }, start: startA}
}

func tryPath(t *testing.T, d *deployment, name string, on *path, check func(*trial)) {
	t.Run(name, func(t *testing.T) {
		x := newTrial(t, d)
		x.path = on
		check(x)
	})
}

func tryOwners(t *testing.T, d *deployment) {
	var running sync.WaitGroup
	for _, on := range []*path{asPush, asOrdered} {
		name := testName(on.name)
		running.Go(func() {
			tryPath(t, d, name+" stops with a slow call", on, func(x *trial) { x.stopsWithSlowCall(false) })
		})
		running.Go(func() {
			tryPath(t, d, name+" is killed with a slow call", on, func(x *trial) { x.stopsWithSlowCall(true) })
		})
		running.Go(func() { tryPath(t, d, name+" returns", on, (*trial).returnsAfterCut) })
	}
	running.Wait()
}

func tryLosses(t *testing.T, d *deployment, b brokerProcess) {
	for _, loss := range lossesOfMessages {
		tryPath(t, d, "lost messages, a member "+loss.name, asPush, func(x *trial) { x.losesLastMessages(b, loss) })
	}
}
