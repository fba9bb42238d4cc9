package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestOrderedLoads runs both rows with our consumers, at rmqbroker and without a relay.
func TestOrderedLoads(t *testing.T) {
	s := brief(t)
	s.only, s.warmup, s.preload = "ordered", 0, 20_000
	server, err := launchOurs(t.Context(), s, "")
	if err != nil {
		t.Fatal(err)
	}
	defer server.stop()
	r := &remote{broker: server}
	for _, w := range networkWorkloads(s) {
		b := *server
		b.topic, b.queues = w.Topic, w.Queues
		if err := b.createTopic(); err != nil {
			t.Fatal(err)
		}
		if err := b.fillBacklog(t.Context(), s, w); err != nil {
			t.Fatal(err)
		}
		for _, client := range w.candidates([]string{"ours"}) {
			if p, err := r.load(t.Context(), s, &b, w, client, 0); err != nil || p.Total == 0 {
				t.Errorf("%s, %s: %+v, %v", w.Name, client, p, err)
			}
		}
	}
}

func TestOrderedCandidates(t *testing.T) {
	for i, want := range [][]string{{"java", "ours"}, {ourPush, "ours"}} {
		if got := orderedRows[i].candidates(networkClients); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", orderedRows[i].Name, got, want)
		}
	}
}

func TestKeyOrder(t *testing.T) {
	for name, tt := range map[string]struct {
		serials []int64
		ok      bool
	}{
		"keys overtake each other": {[]int64{1, 3, 0, 5, 2}, true},
		"first is missing":         {[]int64{2}, false},
		"gap":                      {[]int64{0, 4}, false},
		"repeated":                 {[]int64{0, 2, 0}, false},
	} {
		o := newKeyOrder(2)
		handle := o.around(0, func([]byte) {})
		for _, serial := range tt.serials {
			handle(numbered(body(16), serial))
		}
		if err := o.err(); (err == nil) != tt.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A result is only replaced by a run with all of its rows, and has no others.
func TestOrderedResult(t *testing.T) {
	for only, want := range map[string][]string{
		"":                 {"network.json", "ordered.json"},
		"ordered":          {"ordered.json"},
		"ordered-5ms":      {"ordered.partial.json"},
		"ordered,sync-128": {"network.partial.json", "ordered.json"},
		"sync-128":         {"network.partial.json"},
	} {
		s := settings{results: t.TempDir(), only: only}
		res := result{Name: "network"}
		for _, w := range networkWorkloads(s) {
			res.Reports = append(res.Reports, report{Workload: w.Name, goals: w.goals, Rounds: []round{{Points: []point{{Rate: 1}, {Rate: 2}}}}})
		}
		if err := finishNetwork(s, res, "the broker"); err != nil {
			t.Fatal(err)
		}
		files, err := os.ReadDir(s.results)
		var got []string
		for _, f := range files {
			got = append(got, f.Name())
			b, err := os.ReadFile(filepath.Join(s.results, f.Name()))
			if err != nil || strings.Contains(string(b), "2ms/ordered") == strings.Contains(string(b), "sync-128") {
				t.Errorf("-only %q, %s: %v\n%s", only, f.Name(), err, b)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("-only %q saves %v, %v; want %v", only, got, err, want)
		}
	}
}
