package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// alternate measures each candidate once per round, so that a slow period of the machine affects
// all. The order is reversed every round, so that none always follows the other. measure gets the
// index of the candidate and a number that differs for each of its calls.
func alternate(s settings, w workload, names []string, measure func(i, n int) (point, error)) (report, error) {
	fmt.Printf("\n%s: %s\n", w.Name, w.Text)
	r := report{Workload: w.Name, goals: w.goals}
	if w.maxRounds > 0 {
		s.rounds = min(s.rounds, w.maxRounds)
	}
	for len(r.Rounds) < s.rounds {
		rd := round{Points: make([]point, len(names))}
		order := slices.All(names)
		if len(r.Rounds)%2 == 1 {
			order = slices.Backward(names)
		}
		for i, name := range order {
			p, err := measure(i, len(r.Rounds)+r.Dropped)
			if err != nil {
				return r, fmt.Errorf("%s, round %d, %s: %w", w.Name, len(r.Rounds)+1, name, err)
			}
			p.Client = name
			rd.Points[i] = p
			fmt.Printf("  round %d  %s\n", len(r.Rounds)+1, p)
		}
		if rd.stolen() <= s.stolen {
			r.Rounds = append(r.Rounds, rd)
			continue
		}
		fmt.Printf("  dropped: the host took %.0f %% of the machine's time\n", rd.stolen())
		if r.Dropped++; r.Dropped > 2*s.rounds+5 {
			return r, fmt.Errorf("the machine is too busy: the host always takes more than %g %% of its time; see -stolen", s.stolen)
		}
	}
	return r, nil
}

// freshPoint measures a client once, on a broker that is started for it.
func freshPoint(ctx context.Context, s settings, kind string, w workload, client string, n int) (point, error) {
	b, err := startBroker(ctx, s, kind, w)
	if err != nil {
		return point{}, err
	}
	defer b.stop()
	return runPoint(ctx, s, w, client, b, n)
}

// eachSelected measures the workloads that -only selects.
func eachSelected(s settings, ws []workload, measure func(workload) (report, error)) (all []report, err error) {
	for _, w := range ws {
		if !selected(w.Name, s.only) {
			continue
		}
		r, err := measure(w)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

func selected(name, only string) bool {
	if only == "" {
		return true
	}
	for part := range strings.SplitSeq(only, ",") {
		if strings.Contains(name, part) {
			return true
		}
	}
	return false
}

// runPoint measures one client once.
func runPoint(ctx context.Context, s settings, w workload, client string, b *broker, n int) (point, error) {
	return checkedPoint(s, w, b, func() (point, error) { return runLoad(ctx, s, b, w, client, n) })
}

// checkedPoint runs a load, and checks that the broker has what it has acknowledged.
func checkedPoint(s settings, w workload, b *broker, load func() (point, error)) (point, error) {
	before, err := b.stored()
	if err != nil {
		return point{}, err
	}
	release, err := warmMemory(s.warmMiB << 20)
	if err != nil {
		return point{}, err
	}
	defer release()
	p, err := load()
	if err != nil || !w.sends() {
		return p, err
	}
	after, err := b.stored()
	// Brokers that answer after a flush or a commit update their queues in the background.
	for ended, grown := time.Now(), time.Now(); err == nil && after-before < p.Total && time.Since(grown) < 2*time.Second; {
		time.Sleep(10 * time.Millisecond)
		last := after
		if after, err = b.stored(); after > last {
			grown = time.Now()
		}
		if after-before >= p.Total {
			fmt.Printf("  the queues were complete %v after the last answer\n", time.Since(ended).Round(time.Millisecond))
		}
	}
	if err != nil {
		return p, err
	}
	if after-before != p.Total {
		return p, fmt.Errorf("%d messages were acknowledged, but the queues grew by %d", p.Total, after-before)
	}
	return p, nil
}

// runLoad runs the load in its own process and returns its result.
func runLoad(ctx context.Context, s settings, b *broker, w workload, client string, n int) (point, error) {
	return runJob(ctx, s, b, newJob(s, b, w, client, n))
}

func newJob(s settings, b *broker, w workload, client string, n int) job {
	j := job{
		Client: client, Work: w, NameServer: b.namesrv, Broker: b.addr, Group: fmt.Sprintf("bench_%s_%d", client, n),
		Warmup: s.warmup, Window: s.window, BrokerPID: b.pid,
	}
	if w.Op == "consume" && w.Count == 0 {
		j.Work.Count = s.preload
	}
	if s.profiles != "" && w.goals != nil { // not while filling a topic
		name := fmt.Sprintf("%s.%s.%s.%d.pprof", strings.ReplaceAll(w.Name, "/", "-"), client, b.program, n)
		j.Profile = filepath.Join(s.profiles, name)
	}
	return j
}

func runJob(ctx context.Context, s settings, b *broker, j job) (p point, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+j.Window)
	defer cancel()
	arg, err := json.Marshal(j)
	if err != nil {
		return p, err
	}
	cmd := exec.CommandContext(ctx, s.mqbench, "load", string(arg))
	cmd.Env = append(os.Environ(), "ROCKETMQ_GO_LOG_LEVEL=fatal", "HOME="+b.dir)
	var diag strings.Builder
	cmd.Stderr = &diag
	out, err := cmd.Output()
	if err != nil {
		return p, fmt.Errorf("load process: %w: %s", err, strings.TrimSpace(diag.String()))
	}
	if err := json.Unmarshal(out, &p); err != nil {
		return p, fmt.Errorf("load process printed %q: %w", out, err)
	}
	return p, nil
}
