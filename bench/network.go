package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// networkClients are the candidates of a round, ours last.
var networkClients = []string{"official", "java", "ours"}

var roundTrips = [...]time.Duration{2 * time.Millisecond, 20 * time.Millisecond}

// networkRows are measured at each round trip. A new Op needs a case in loadMain and in Load.java.
// Consumers come first, while their backlogs are surely in memory.
var networkRows = []struct {
	workload
	times [len(roundTrips)]float64 // required ratios to the faster of the other clients
}{
	{workload{Name: "backlog-hot", Op: "backlog", Workers: 20, Text: "push consumer reads a backlog"}, [...]float64{4, 20}},
	{workload{Name: "backlog-cold", Op: "backlog", Workers: 20, cold: true, Text: "the same with cold data"}, [...]float64{3, 10}},
	{workload{Name: "backlog-tag", Op: "backlog", Workers: 20, Tag: "wanted", Text: "the same with a tag that matches a tenth"}, [...]float64{3, 10}},
	{workload{Name: "async-plain", Op: "async", Workers: 1, Inflight: 1024, Text: "asynchronous sends"}, [...]float64{5, 3}},
	{workload{Name: "async-keys", Op: "async", Workers: 1, Inflight: 1024, Keys: 1000, Text: "the same, ours in order for 1,000 keys"}, [...]float64{4, 2}},
	{workload{Name: "sync-128", Op: "send", Workers: 128, Text: "128 synchronous senders"}, [...]float64{2.5, 1}},
	// The other clients do not wait for a commit, so our default has no target against them.
	{workload{Name: "txn-16", Op: "txn", Workers: 16, Text: "16 senders of transactions, ours waiting for commits"}, [...]float64{0, 0}},
	{workload{Name: "txn-16-background", Op: "txn", Workers: 16, BackgroundCommit: true, Text: "the same with WithBackgroundCommit"}, [...]float64{1, 1}},
}

// sustained compares the last part of a long run of our client with its first part.
var sustained = workload{Name: "sustained-last-vs-first", Op: "sustain", Workers: 20, Rate: 50_000,
	Text:  "our client sends and consumes 50,000 messages a second",
	goals: []goal{{metric: byRate, bound: 47_500, absolute: true}, {metric: byMemory, bound: 1.25}}}

// networkSettings configures the comparison behind a network.
type networkSettings struct {
	clients       []string
	sustain       time.Duration
	serve, attach string // files that describe a running broker
}

// partial reports whether a run differs from the published one.
func (n networkSettings) partial() bool {
	return n.attach != "" || n.clients != nil && len(n.clients) < len(networkClients)
}

// check returns the selected clients in the order of a round.
func (n networkSettings) check() ([]string, error) {
	known := slices.DeleteFunc(slices.Clone(networkClients), func(c string) bool { return !slices.Contains(n.clients, c) })
	switch {
	case len(known) != len(n.clients) || !slices.Contains(known, "ours"):
		return nil, fmt.Errorf("-clients %q: want ours, and optionally official and java", strings.Join(n.clients, ","))
	case n.sustain < time.Second:
		return nil, errors.New("-sustain must be at least 1s")
	case n.serve != "" && n.attach != "":
		return nil, errors.New("-serve and -attach belong to different commands")
	}
	return known, nil
}

// behind returns the workload as it runs behind a round trip, named like 2ms/sync-128.
func (w workload) behind(s settings, roundTrip time.Duration) workload {
	w.Topic, w.Defaults, w.roundTrip = w.Name, true, roundTrip
	w.Body, w.Queues = cmp.Or(w.Body, 1024), cmp.Or(w.Queues, 4)
	w.Name = fmt.Sprint(roundTrip, "/", w.Name)
	switch w.Op {
	case "backlog", "simple":
		w.Topic, w.Count = fmt.Sprint("backlog-", s.preload, w.Tag), s.preload
		if w.Keys > 0 {
			w.Topic += fmt.Sprint("-keys-", w.Keys)
		}
	case "sustain":
		w.Topic = "sustained-" + unique() // its consumer must find nothing else
	}
	return w
}

// networkWorkloads returns the workloads that -only selects.
func networkWorkloads(s settings) (ws []workload) {
	for _, w := range orderedRows {
		ws = append(ws, w.behind(s, roundTrips[0]))
	}
	for _, row := range networkRows {
		for i, roundTrip := range roundTrips {
			row.goals = faster(row.times[i])
			ws = append(ws, row.behind(s, roundTrip))
		}
	}
	ws = append(ws, sustained.behind(s, roundTrips[len(roundTrips)-1]))
	return slices.DeleteFunc(ws, func(w workload) bool { return !selected(w.Name, s.only) })
}

// behindNetwork compares clients with their default options behind a relay: at Apache's broker, at another
// one for breadthRows, and at Apache's proxy.
func behindNetwork(ctx context.Context, s settings) (err error) {
	if s.java.interop == "" || len(s.java.versions) != 1 {
		return errors.New("-interop DIR and one version in -apache are required; use make bench-network")
	}
	if s.network.clients, err = s.network.check(); err != nil {
		return err
	}
	parts := []struct {
		ws      []workload
		measure func(context.Context, settings, []workload) error
	}{{networkWorkloads(s), atBroker}, {breadthWorkloads(s), inBreadth}, {proxyWorkloads(s), atProxy}}
	matched := false
	for _, part := range parts {
		if len(part.ws) == 0 {
			continue
		}
		matched = true
		if err := part.measure(ctx, s, part.ws); err != nil || s.network.serve != "" || s.network.attach != "" { // those are about one server
			return err
		}
	}
	if !matched {
		return fmt.Errorf("no workload matches -only %q", s.only)
	}
	return nil
}

func atBroker(ctx context.Context, s settings, ws []workload) error {
	where := fmt.Sprintf("at Apache RocketMQ %s, heap %s; both JVMs warmed up for at least %v", s.java.versions[0], s.java.heap, s.java.warm)
	res, err := newResult(s, "network", fmt.Sprintf("the faster of rocketmq-client-go %s and Apache's Java client, %s",
		moduleVersion(officialModule), where))
	if err != nil {
		return err
	}
	r, err := startRemote(ctx, s)
	if err != nil {
		return err
	}
	defer r.stop()
	if err := r.warm(ctx, s, ws); err != nil {
		return err
	}
	if s.network.serve != "" {
		return r.serve(ctx, s.network.serve)
	}
	if res.Reports, err = r.compareAll(ctx, s, ws); err != nil {
		return err
	}
	return finishNetwork(s, res, where)
}

// compareAll measures workloads. If one fails, it prints the table of those before it.
func (r *remote) compareAll(ctx context.Context, s settings, ws []workload) (reports []report, err error) {
	for _, w := range ws {
		rep, err := r.compare(ctx, s, w)
		if err != nil {
			fmt.Print("\n", table(reports))
			return nil, err
		}
		reports = append(reports, rep)
	}
	return reports, nil
}

// warm lets both JVMs compile what the workloads need. Each client takes part, because they use
// different code of the broker.
func (r *remote) warm(ctx context.Context, s settings, ws []workload) error {
	ws = slices.CompactFunc(slices.Clone(ws), func(a, b workload) bool { return a.Text == b.Text })
	for i, w := range ws {
		if w.Op == "sustain" { // takes too long, so warm up its two halves
			ws[i] = workload{Name: "warm", Op: "async", Workers: 1, Inflight: 1024}.behind(s, 0)
			ws = append(ws, workload{Name: "warm", Op: "backlog", Workers: w.Workers}.behind(s, 0))
		}
	}
	for i := range ws {
		ws[i].roundTrip = 0
		if _, err := r.prepare(ctx, s, ws[i]); err != nil { // filling a backlog is no warm-up
			return err
		}
	}
	candidates, begin := s.network.clients, time.Now()
	if s.network.attach != "" { // the broker is warm
		candidates = slices.DeleteFunc(slices.Clone(candidates), func(c string) bool { return c != "java" })
	}
	ws = slices.DeleteFunc(ws, func(w workload) bool { return len(w.candidates(candidates)) == 0 })
	s.warmup, s.profiles = 0, ""
	javaWindow := 3 * time.Second
	if r.front != nil { // its gRPC clients take seconds to start and stop
		javaWindow = 5 * time.Second
	}
	for len(ws) > 0 && time.Since(begin) < s.java.warm {
		for _, w := range ws {
			b, err := r.prepare(ctx, s, w)
			if err != nil {
				return err
			}
			for _, client := range w.candidates(candidates) {
				if s.window = 500 * time.Millisecond; client == "java" {
					s.window = javaWindow
				}
				if p, err := r.load(ctx, s, b, w, client, 0); ctx.Err() != nil {
					return ctx.Err()
				} else if err != nil { // a cold JVM may miss default timeouts
					fmt.Printf("warming up with %s, %s: %v\n", w.Topic, client, err)
				} else if client == "java" && r.front != nil { // shows whether the JVMs are still getting faster
					fmt.Printf("warming up with %s, java: %.0f us CPU (proxy %.0f)\n", w.Name, p.CPU, p.BrokerCPU)
				}
			}
		}
		fmt.Printf("warmed up for %v\n", time.Since(begin).Round(time.Second))
	}
	return nil
}

// compare measures all rounds of a workload.
func (r *remote) compare(ctx context.Context, s settings, w workload) (report, error) {
	b, err := r.prepare(ctx, s, w)
	if err != nil {
		return report{}, fmt.Errorf("%s: %w", w.Name, err)
	}
	if w.Op == "sustain" {
		return r.sustain(ctx, s, b, w)
	}
	candidates := w.candidates(s.network.clients)
	return alternate(s, w, candidates, func(i, n int) (point, error) {
		client := candidates[i]
		p, err := r.measure(ctx, s, b, w, client, n)
		if err != nil && client != "ours" && client != ourPush && ctx.Err() == nil { // one mishap of another client should not end the run
			fmt.Printf("  repeating %s: %v\n", client, err)
			time.Sleep(3 * time.Second) // for its last messages
			return r.measure(ctx, s, b, w, client, n)
		}
		return p, err
	})
}

// sustain reports the two parts of the long run as the candidates of one round.
func (r *remote) sustain(ctx context.Context, s settings, b *broker, w workload) (report, error) {
	s.window = s.network.sustain
	fmt.Printf("\n%s: %s for %v\n", w.Name, w.Text, s.window)
	last, err := r.measure(ctx, s, b, w, "ours", 0)
	if err != nil {
		return report{}, fmt.Errorf("%s: %w", w.Name, err)
	}
	first := *last.First
	first.Client, last.Client, last.First = "first", "last", nil
	fmt.Printf("  %s\n  %s\n", first, last)
	return report{Workload: w.Name, Rounds: []round{{Points: []point{first, last}}}, goals: w.goals}, nil
}

// measure measures one client once, and checks what it has stored.
func (r *remote) measure(ctx context.Context, s settings, b *broker, w workload, client string, n int) (point, error) {
	begins, err := b.ends()
	if err = errors.Join(err, r.checkSize()); err != nil {
		return point{}, err
	}
	p, err := checkedPoint(s, w, b, func() (point, error) {
		return r.link.watch(func() (point, error) { return r.load(ctx, s, b, w, client, n) })
	})
	if err == nil && w.Keys > 0 && w.sends() && client == "ours" {
		err = b.checkOrder(begins, w.Keys)
	}
	return p, err
}

// measuredRoundTrips describes what the relay gave during the measurements.
func measuredRoundTrips(reports []report) (text string) {
	for _, roundTrip := range roundTrips {
		var took []float64
		for _, r := range reports {
			for _, rd := range r.Rounds {
				for _, p := range rd.Points {
					if strings.HasPrefix(r.Workload, fmt.Sprint(roundTrip, "/")) && p.RoundTrip > 0 {
						took = append(took, p.RoundTrip)
					}
				}
			}
		}
		if slices.Sort(took); took != nil {
			text += fmt.Sprintf("; %v measured under load as %s ms (%s-%s)", roundTrip, figure(took[len(took)/2]), figure(took[0]), figure(took[len(took)-1]))
		}
	}
	return text
}
