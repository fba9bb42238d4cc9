//go:build interop

package interop

import (
	"slices"
	"strings"
	"testing"
)

// switchingVersion is the version of Apache's servers at which the two builds are compared.
const switchingVersion = "5.3.3"

// TestSwitching runs the same programs with release 2.1.2 of the official Go client and with
// contrib/clientgo. Both must observe what testdata/switching.txt says, which also lists the differences.
func TestSwitching(t *testing.T) {
	if !slices.Contains(versions, switchingVersion) {
		t.Skip("INTEROP_VERSIONS lacks " + switchingVersion)
	}
	binaries := buildSwitching(t, append(switchingBuilds(false), switchingBuilds(true)...)...)
	site := &apacheSite{version: switchingVersion}
	site.startNamesrv(t)
	levels := "messageDelayLevel=" + strings.Repeat("1s ", 17) + "2h"
	a, startA := site.broker(t, "broker-a", levels)
	b, startB := site.broker(t, "broker-b", levels)
	together(t, startA, startB)
	runSwitching(t, binaries, site.namesrv, a.broker, b.broker)
	if !t.Failed() {
		pairing("official go client 2.1.2 and contrib/clientgo", a.name, "scenarios %d as expected", len(readSwitching(t, switchingBuild{latestOfficial, true})))
	}
}
