package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestNetworkLoads runs every row with both Go clients, at rmqbroker and without a relay.
func TestNetworkLoads(t *testing.T) {
	s := brief(t)
	s.only, s.warmup, s.preload, s.network.sustain = "20ms/", 0, 20_000, 2*time.Second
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
	for _, w := range networkWorkloads(s) {
		b := *server
		b.topic, b.queues = w.Topic, w.Queues
		if err := b.createTopic(); err != nil {
			t.Fatal(err)
		}
		if w.Op == "sustain" {
			w.Rate = 1000
			rep, err := r.sustain(t.Context(), s, &b, w)
			if err != nil || rep.Rounds[0].Points[1].Total == 0 || rep.Rounds[0].Points[0].Client != "first" {
				t.Errorf("%s: %+v, %v", w.Name, rep, err)
			}
			continue
		}
		if w.Op == "backlog" {
			if err := b.fillBacklog(t.Context(), s, w); err != nil {
				t.Fatal(err)
			}
		}
		if w.Keys > 0 {
			w.Keys = 10 // a busy machine may not get to the second message of 1,000 keys
		}
		for _, client := range clients {
			if p, err := r.measure(t.Context(), s, &b, w, client, 0); err != nil || p.Total == 0 {
				t.Errorf("%s, %s: %+v, %v", w.Name, client, p, err)
			}
		}
	}
}

func TestNetworkSettings(t *testing.T) {
	for list, want := range map[string][]string{
		"ours": {"ours"}, "ours,java": {"java", "ours"}, "java,ours,official": networkClients,
		"java": nil, "ours,jave": nil, "ours,ours": nil, "": nil,
	} {
		n := networkSettings{clients: strings.Split(list, ","), sustain: time.Minute}
		got, err := n.check()
		if !slices.Equal(got, want) || (err != nil) != (want == nil) || err == nil && n.partial() != (len(want) < 3) {
			t.Errorf("-clients %q: %v, %v, partial: %t", list, got, err, n.partial())
		}
	}
	if ws := networkWorkloads(settings{only: "2ms/backlog-hot"}); len(ws) != 1 || ws[0].roundTrip != 2*time.Millisecond || ws[0].goals[0].bound != 4 {
		t.Errorf("one row: %+v", ws)
	}
}

func TestTally(t *testing.T) {
	b := body(16)
	for name, wrong := range map[string][]byte{"duplicate": numbered(b, 0), "unknown": numbered(b, 2), "filtered": b[:1]} {
		tl := newTally(2, len(b))
		tl.got(numbered(b, 0))
		if err := tl.err(); err != nil {
			t.Fatal(err)
		}
		if tl.got(wrong); tl.err() == nil || tl.count.Load() != 1 {
			t.Errorf("a %s message counts", name)
		}
		tl.got(numbered(b, 1))
		<-tl.complete
	}
}

func TestInOrder(t *testing.T) {
	for name, tt := range map[string]struct {
		queues [][]uint64
		ok     bool
	}{
		"keys overtake each other": {[][]uint64{{4, 7, 3, 6}, {2, 5}}, true},
		"swapped":                  {[][]uint64{{3, 0}}, false},
		"gap":                      {[][]uint64{{0, 6}}, false},
		"duplicate":                {[][]uint64{{0, 3, 3}}, false},
		"two queues":               {[][]uint64{{0}, {3}}, false},
		"nothing to compare":       {[][]uint64{{0, 1}}, false},
	} {
		if err := inOrder(tt.queues, 3); (err == nil) != tt.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTableOfOneClient(t *testing.T) {
	r := report{Workload: "w", goals: faster(5), Rounds: []round{{Points: []point{{Rate: 900, CPU: 1, BrokerCPU: 2}}}}}
	if got, want := table([]report{r}), "| w | 1 + 2 | - | msg/s | 900 | - | - | - | - | - |\n"; !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestNetworkDocs(t *testing.T) {
	s, docs := settings{results: t.TempDir()}, t.TempDir()
	res := result{Name: "network"}
	for _, w := range networkWorkloads(s)[len(orderedRows)+1:] { // the chart must do without a row
		res.Reports = append(res.Reports, report{Workload: w.Name, goals: w.goals, Rounds: []round{{Points: []point{
			{Client: "official", Rate: 1110}, {Client: "java", Rate: 2000}, {Client: "ours", Rate: 9000, RoundTrip: 20.5},
		}}}})
	}
	res.Method = measuredRoundTrips(res.Reports)
	if err := res.finish(s); err != nil {
		t.Fatal(err)
	}
	page := prepareDocs(t, docs)
	for _, marks := range []string{"", "<!-- generated: network --><!-- end: network -->"} {
		if err := os.WriteFile(page, []byte(marks), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := docsMain([]string{s.results, docs}); (err != nil) != (marks == "") {
			t.Fatalf("with the marks %q: %v", marks, err)
		}
	}
	for file, wants := range map[string][]string{
		"reference/PERFORMANCE.md": {figuresOnly(res.Table), "20ms measured under load as 20.5 ms"},
		"images/network.svg":       {">1.11k<", ">2k<", ">9k<", "4.5\u00d7", "not measured"},
	} {
		b, err := os.ReadFile(filepath.Join(docs, file))
		if err == nil && filepath.Ext(file) == ".svg" {
			err = xml.Unmarshal(b, new(struct{}))
		}
		for _, want := range wants {
			if err != nil || !strings.Contains(string(b), want) {
				t.Errorf("%s: %v; want %q in\n%s", file, err, want, b)
			}
		}
	}
}
