package main

import (
	"bytes"
	"compress/zlib"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// TestBreadthLoads runs every row with both clients, at rmqbroker, without a relay and with smaller backlogs.
// Each figure that the table shows must have been measured.
func TestBreadthLoads(t *testing.T) {
	s := brief(t)
	s.warmup = 0
	server, err := launchOurs(t.Context(), s, "")
	if err != nil {
		t.Fatal(err)
	}
	defer server.stop()
	r := &remote{broker: server}
	if r.link, err = startLink("127.0.0.1:0", server.addr); err != nil {
		t.Fatal(err)
	}
	defer r.link.stop()
	for _, w := range breadthWorkloads(s) {
		w.Count, w.Topics = w.Count/20, min(w.Topics, 5)
		b := server.withTopicsOf(w)
		if err := b.createTopic(); err != nil {
			t.Fatal(err)
		}
		if w.readsBacklog() {
			if err := b.fillBacklog(t.Context(), s, w); err != nil {
				t.Fatal(err)
			}
			if ends, err := b.ends(); err != nil || len(ends) != len(w.topics())*w.Queues || slices.Contains(ends, 0) {
				t.Errorf("%s: the queues end at %v, %v; want messages in each", w.Name, ends, err)
			}
		}
		for _, client := range w.candidates(networkClients) {
			p, err := r.measure(t.Context(), s, b, w, client, 0)
			if err != nil || p.Total == 0 || w.readsBacklog() && p.Total != int64(w.Count) {
				t.Errorf("%s, %s: %+v, %v", w.Name, client, p, err)
			}
			for _, g := range w.goals {
				if g.of(p) <= 0 {
					t.Errorf("%s, %s: %v %s", w.Name, client, g.of(p), g.unit)
				}
			}
		}
	}
}

// replay is a consumer that delivers messages with given serial numbers.
type replay struct {
	driver
	serials []int64
}

func (d replay) startConsumer(_, _ string, _ int, got func([]byte)) error {
	for _, serial := range d.serials {
		got(numbered(body(16), serial))
	}
	return nil
}

func (replay) stop() error { return nil }

// A measurement counts only if each message has arrived once.
func TestMemberNeedsAllMessages(t *testing.T) {
	for name, tt := range map[string]struct {
		serials []int64
		ok      bool
	}{
		"all":      {[]int64{2, 0, 1}, true},
		"missing":  {[]int64{0, 2}, false},
		"repeated": {[]int64{0, 1, 1, 2}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			if _, err := loadMember(replay{serials: tt.serials}, job{Work: workload{Count: 3, Body: 16}}); (err == nil) != tt.ok {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestContents(t *testing.T) {
	for c, shrinks := range map[content]bool{invoices: true, noise: false} {
		b := workload{Body: 10_000, Content: c}.body()
		var out bytes.Buffer
		z := zlib.NewWriter(&out)
		_, err := z.Write(b)
		if err = errors.Join(err, z.Close()); err != nil || len(b) != 10_000 || out.Len() < len(b) != shrinks {
			t.Errorf("%s: %d bytes compress to %d, %v", c, len(b), out.Len(), err)
		}
	}
}

func TestEitherGoal(t *testing.T) {
	goals := []goal{{metric: byRate, bound: 2, either: true}, {metric: byCPUPerMiB, bound: 0.5, either: true}, {metric: byRate, bound: 1}}
	for ours, missed := range map[point]int{
		{Rate: 2, CPUPerMiB: 1}:     0,
		{Rate: 1, CPUPerMiB: 0.5}:   0,
		{Rate: 1, CPUPerMiB: 1}:     2,
		{Rate: 0.5, CPUPerMiB: 0.5}: 1,
	} {
		r := report{goals: goals, Rounds: []round{{Points: []point{{Rate: 1, CPUPerMiB: 1}, ours}}}}
		if got := table([]report{r}); strings.Count(got, "NOT met") != missed {
			t.Errorf("want %d missed goals in\n%s", missed, got)
		}
	}
}

// Only a run with all rows replaces the result, and gets into the page.
func TestBreadthResult(t *testing.T) {
	for only, complete := range map[string]bool{"": true, "breadth": true, "breadth-pop": false} {
		s, docs := settings{results: t.TempDir(), only: only}, t.TempDir()
		if others := len(networkWorkloads(s)) + len(proxyWorkloads(s)); only != "" && others > 0 {
			t.Errorf("-only %q selects %d other rows", only, others)
		}
		res := result{Name: "breadth"}
		for _, w := range breadthWorkloads(s) {
			res.Reports = append(res.Reports, report{Workload: w.Name, goals: w.goals, Rounds: []round{{Points: []point{
				{Client: "official", ToFirst: 200}, {Client: "ours", ToFirst: 100},
			}}}})
		}
		page := prepareDocs(t, docs)
		marks := []byte("<!-- generated: breadth --><!-- end: breadth -->")
		if err := errors.Join(finishBreadth(s, res), os.WriteFile(page, marks, 0o644), docsMain([]string{s.results, docs})); err != nil {
			t.Fatal(err)
		}
		const row = "| 20ms/breadth-100-topics | ms to the first message | 100 | official Go | 200 | 0.5 (0.5-0.5) |"
		if b, err := os.ReadFile(page); err != nil || strings.Contains(string(b), row) != complete {
			t.Errorf("-only %q: %v\n%s", only, err, b)
		}
	}
}

func TestBreadthRounds(t *testing.T) {
	for only, want := range map[string]int{"breadth-100-topics": roundsWithManyTopics, "breadth-pop": 5} {
		s := settings{only: only, rounds: 5}
		r, err := alternate(s, breadthWorkloads(s)[0], []string{"ours"}, func(int, int) (point, error) { return point{}, nil })
		if err != nil || len(r.Rounds) != want {
			t.Errorf("%s has %d rounds, %v; want %d", only, len(r.Rounds), err, want)
		}
	}
}
