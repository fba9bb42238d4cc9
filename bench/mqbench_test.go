package main

import (
	"encoding/xml"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMain lets the test binary be its own load and null broker processes.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && subcommands[os.Args[1]] != nil {
		main()
		return
	}
	os.Exit(m.Run())
}

// brief returns settings for short runs with a new rmqbroker.
func brief(t *testing.T) settings {
	dir := t.TempDir()
	bin := filepath.Join(dir, "rmqbroker")
	build := exec.Command("go", "build", "-o", bin, "./cmd/rmqbroker")
	build.Dir = ".."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building rmqbroker: %v\n%s", err, out)
	}
	return settings{
		mqbench: os.Args[0], rmqbroker: bin, dir: dir, results: dir, warmup: 50 * time.Millisecond, window: 200 * time.Millisecond,
		idleWindow: time.Second, rounds: 1, preload: 2000, on: []string{onNull, onOurs}, stolen: 100,
	}
}

// TestSuite runs every workload once on each kind of broker, briefly: the
// figures mean nothing, but all the work must have been done.
func TestSuite(t *testing.T) {
	s := brief(t)
	s.only = "sync,oneway,batch,consume,idle,latency" // creating 10,000 queues takes too long
	if err := suite(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	res, err := readResult(s.results, "peer.partial")
	if err != nil {
		t.Fatal(err)
	}
	got, want := res.Reports, slices.Concat(workloads, workloads, costWorkloads)
	if len(got) != len(want) {
		t.Fatalf("%d workloads were reported, want %d", len(got), len(want))
	}
	for n, r := range got {
		w, kind := want[n], onNull
		if n >= len(workloads) {
			kind = onOurs
		}
		if r.Workload != kind+"/"+w.Name {
			t.Errorf("report %d is of %s", n, r.Workload)
		}
		for i, p := range r.Rounds[0].Points {
			ok := p.Client == clients[i] && p.Allocs > 0
			switch w.Op {
			case "idle":
				ok = ok && p.Total == 0 && p.Busy > 0 && p.Resident > 0
			case "latency":
				ok = ok && p.Total > 0 && p.P50 > 0 && p.P99 >= p.P50
			default:
				ok = ok && p.Total > 0 && p.Rate > 0 && (p.Calls > 0) == (w.Op == "oneway")
			}
			if !ok {
				t.Errorf("%s: point %d is %+v", r.Workload, i, p)
			}
		}
	}
}

// prepareDocs makes the directories that docsMain writes to, and returns the path of the page.
func prepareDocs(t *testing.T, docs string) (page string) {
	for _, dir := range []string{"images", "reference"} {
		if err := os.Mkdir(filepath.Join(docs, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(docs, "reference", "PERFORMANCE.md")
}

// A result gets from a run into the page and the charts.
func TestNATSAndDocs(t *testing.T) {
	s := brief(t)
	if err := versusNATS(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	docs := t.TempDir()
	if err := os.CopyFS(docs, os.DirFS("../docs")); err != nil {
		t.Fatal(err)
	}
	if err := docsMain([]string{s.results, docs}); err != nil {
		t.Fatal(err)
	}
	res, err := readResult(s.results, "nats")
	if err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"reference/PERFORMANCE.md": figuresOnly(res.Table),
		"images/throughput.svg":    ">" + figure(res.Reports[2].median(byRate.other)) + "<",
		"images/cpu.svg":           ">" + figure(res.Reports[0].median(byTotalCPU.ours)) + "<",
	} {
		b, err := os.ReadFile(filepath.Join(docs, file))
		if err == nil && filepath.Ext(file) == ".svg" {
			err = xml.Unmarshal(b, new(struct{}))
		}
		if err != nil || !strings.Contains(string(b), want) {
			t.Errorf("%s: %v; want %q in\n%s", file, err, want, b)
		}
	}
}

// The page and its charts are what "make bench-docs" writes from the saved results.
func TestDocsAreCurrent(t *testing.T) {
	docs := t.TempDir()
	if err := os.CopyFS(docs, os.DirFS("../docs")); err != nil {
		t.Fatal(err)
	}
	if err := docsMain([]string{"results", docs}); err != nil {
		t.Fatal(err)
	}
	files := []string{"reference/PERFORMANCE.md", "images/throughput.svg", "images/cpu.svg"}
	if _, err := readResult("results", "network"); err == nil {
		files = append(files, "images/network.svg")
	}
	for _, file := range files {
		want, err1 := os.ReadFile(filepath.Join(docs, file))
		got, err2 := os.ReadFile(filepath.Join("../docs", file))
		if err := errors.Join(err1, err2); err != nil || string(got) != string(want) {
			t.Errorf("%s is not current (error: %v); run make bench-docs", file, err)
		}
	}
}

func TestTable(t *testing.T) {
	r := report{Workload: "w", goals: []goal{
		{metric: byRate, bound: 5}, {metric: byRate, bound: 5.5}, {metric: byBrokerCPU, bound: 0.1}, {metric: byP99, bound: 1, absolute: true}, {metric: byRate},
	}}
	for _, rates := range [][3]float64{{100, 200, 1000}, {150, 100, 900}, {100, 250, 500}} {
		r.Rounds = append(r.Rounds, round{Points: []point{
			{Client: "official", Rate: rates[0], CPU: 7, BrokerCPU: 40, P99: 9},
			{Client: "5.3.3", Rate: rates[1], CPU: 7, BrokerCPU: 20, P99: 6},
			{Client: "ours", Rate: rates[2], CPU: 1, BrokerCPU: 2, P99: 3},
		}})
	}
	const want = `
| w | 1 + 2 | 7 + 20 | msg/s | 900 | official Go or Apache 5.3.3 | 200 | 5 (2-6) | >= 5x | met |
| w | 1 + 2 | 7 + 20 | msg/s | 900 | official Go or Apache 5.3.3 | 200 | 5 (2-6) | >= 5.5x | **NOT met** |
| w | 1 + 2 | 7 + 20 | us broker CPU | 2 | Apache 5.3.3 | 20 | 0.1 (0.1-0.1) | <= 0.1x | met |
| w | 1 + 2 | 7 + 20 | ms p99 | 3 | Apache 5.3.3 | 6 | 0.5 (0.5-0.5) | <= 1 ms p99 | **NOT met** |
| w | 1 + 2 | 7 + 20 | msg/s | 900 | official Go or Apache 5.3.3 | 200 | 5 (2-6) | - | - |
`
	if got := table([]report{r}); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant%s", got, want)
	}
	const published = `| workload | unit | ours | compared with | its figure | ratio (min-max) |
|---|---|--:|---|--:|--:|
| w | msg/s | 900 | official Go or Apache 5.3.3 | 200 | 5 (2-6) |
| w | ms p99 | 3 | Apache 5.3.3 | 6 | 0.5 (0.5-0.5) |
`
	r.goals = r.goals[1:4]
	if got := figuresOnly(table([]report{r})); got != published {
		t.Errorf("got\n%swant\n%s", got, published)
	}
}

func TestAlternate(t *testing.T) {
	var order []int
	r, err := alternate(settings{rounds: 3, stolen: 3}, workload{}, clients, func(i, n int) (point, error) {
		order = append(order, i)
		if n == 1 && i == 0 {
			return point{Stolen: 4}, nil
		}
		return point{Rate: float64(10 - i)}, nil
	})
	if err != nil || r.Dropped != 1 || !slices.Equal(order, []int{0, 1, 1, 0, 1, 0, 0, 1}) {
		t.Fatalf("order %v, %d dropped, %v", order, r.Dropped, err)
	}
	if !r.regressed() {
		t.Error("a loss of 10 % in every round is no regression")
	}
	if r.Rounds[0].Points[1].Rate = 11; r.regressed() {
		t.Error("a regression although one round is faster")
	}
}

func TestBetween(t *testing.T) {
	at := time.Unix(0, 0)
	from := sample{at: at, count: 100, mallocs: 1000, bytes: 5000, machine: 10}
	to := sample{at: at.Add(2 * time.Second), count: 300, mallocs: 2000, bytes: 15000, cpu: 4 * time.Millisecond,
		broker: 2 * time.Millisecond, stolen: 3, machine: 110}
	want := point{Rate: 100, CPU: 20, BrokerCPU: 10, Allocs: 5, Bytes: 50, Stolen: 3}
	if got := between(from, to); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOtherBroker(t *testing.T) {
	for _, kind := range []string{"", "nul"} {
		if err := suite(t.Context(), settings{on: []string{kind}, rounds: 1, preload: 1000}); err == nil {
			t.Errorf("-on %q is taken", kind)
		}
	}
}

func TestSelected(t *testing.T) {
	for _, tt := range []struct {
		only string
		want bool
	}{{"", true}, {"sync", true}, {"consume,16", true}, {"consume", false}} {
		if got := selected("sync-16-1k", tt.only); got != tt.want {
			t.Errorf("-only %q: %v, want %v", tt.only, got, tt.want)
		}
	}
}
