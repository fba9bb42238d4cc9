package main

import (
	"strings"
	"testing"
)

// TestLiteLoads runs our side of both loads at rmqbroker, twice, because rounds share their topics.
func TestLiteLoads(t *testing.T) {
	s := brief(t)
	b, err := launchOurs(t.Context(), s, "")
	if err != nil {
		t.Fatal(err)
	}
	defer b.stop()
	latency, backlog := liteWorkload("latency", 10, 50, liteRate), liteWorkload("backlog", 100, 500, 0)
	for _, w := range []workload{latency, backlog, latency, backlog} {
		p, err := liteBench{s: s, broker: b}.measure(t.Context(), w, viaRemoting)
		if err != nil || p.Total != int64(w.Count) || p.Rate <= 0 || p.Heap <= 0 || (p.P50 > 0) != (w.Rate > 0) {
			t.Errorf("%s: %+v, %v", w.Name, p, err)
		}
	}
}

// TestPair checks that each of our two protocols is compared with Java's client, not with the better of the rest.
func TestPair(t *testing.T) {
	r := report{goals: faster(2), Rounds: []round{{Points: []point{{Client: "java", Rate: 100}, {Rate: 900}, {Rate: 300}}}}}
	got := table([]report{r.pair(viaRemoting, 0, 1), r.pair(viaGRPC, 0, 2)})
	if !strings.Contains(got, "| 900 | Java | 100 | 9 ") || !strings.Contains(got, "| 300 | Java | 100 | 3 ") {
		t.Error(got)
	}
}
