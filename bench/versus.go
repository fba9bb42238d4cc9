package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// stages lists the comparisons of the brokers. The processes of a stage are kept
// for all its rounds, because a JVM must be warm for a fair comparison.
var stages = []struct {
	name  string
	flush string
	loads []workload
}{
	{"async", "ASYNC_FLUSH", []workload{
		senders("async", 1, 8), senders("async", 16, 5), senders("async", 128, 4.5, goal{metric: byBrokerCPU, bound: 0.17}), steady("async"),
	}},
	{"pull", "ASYNC_FLUSH", []workload{
		{Name: "pull-1k", Op: "consume", Workers: 20, Body: 1024, Text: "push consumer reads stored messages, 1 KiB",
			goals: append(faster(1), goal{metric: byBrokerCPU, bound: 1})},
	}},
	{"sync", "SYNC_FLUSH", []workload{senders("sync", 1, 3.5), senders("sync", 16, 3.5), senders("sync", 128, 3.5), steady("sync")}},
}

func steady(prefix string) workload {
	return workload{Name: prefix + "-10k/s", Op: "paced", Workers: 256, Rate: 10_000, Body: 1024,
		Text: "10,000 messages/s whatever happens", goals: []goal{{metric: byP99, bound: 1}}}
}

// peer is one of the compared brokers.
type peer struct {
	name   string
	broker *broker
}

// versus compares rmqbroker with Apache's broker.
func versus(ctx context.Context, s settings) error {
	if s.rmqbroker == "" || s.java.interop == "" {
		return errors.New("-rmqbroker PATH and -interop DIR are required; use make bench-java")
	}
	res, err := newResult(s, "java", fmt.Sprintf("Apache RocketMQ %s, heap %s, G1, warmed up for at least %v and %d messages",
		strings.Join(s.java.versions, ", "), s.java.heap, s.java.warm, s.java.warmMin))
	if err != nil {
		return err
	}
	for _, st := range stages {
		if !slices.ContainsFunc(st.loads, func(w workload) bool { return selected(w.Name, s.only) }) {
			continue
		}
		rs, err := runStage(ctx, s, st.name, st.flush, st.loads)
		if err != nil {
			return fmt.Errorf("%s: %w", st.name, err)
		}
		res.Reports = append(res.Reports, rs...)
	}
	if selected("start", s.only) {
		r, err := startUp(ctx, s)
		if err != nil {
			return err
		}
		res.Reports = append(res.Reports, r)
	}
	return res.finish(s)
}

// launch starts one broker of each kind with the topic.
func launch(ctx context.Context, s settings, flush string) (peers []peer, err error) {
	defer func() {
		if err != nil {
			stopAll(peers)
		}
	}()
	for _, v := range s.java.versions {
		b, _, err := launchJava(ctx, s, v, flush)
		if err != nil {
			return peers, err
		}
		peers = append(peers, peer{v, b})
	}
	b, err := launchOurs(ctx, s, oursConf(flush))
	if err != nil {
		return peers, err
	}
	peers = append(peers, peer{"ours", b})
	for _, p := range peers {
		if err := p.broker.createTopic(); err != nil {
			return peers, fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return peers, nil
}

func oursConf(flush string) string {
	return "autoCreateTopicEnable=false\ntraceOn=false\nflushDiskType=" + flush + "\n"
}

func stopAll(peers []peer) {
	for _, p := range peers {
		p.broker.stop()
	}
}

// runStage runs the selected loads of a stage.
func runStage(ctx context.Context, s settings, name, flush string, loads []workload) ([]report, error) {
	s.java.conf = "waitTimeMillsInSendQueue=10000\n" + s.java.conf // or a cold JVM rejects messages
	peers, err := launch(ctx, s, flush)
	if err != nil {
		return nil, err
	}
	defer stopAll(peers)
	var names []string
	for _, p := range peers {
		if err := warm(ctx, s, p, loads[0]); err != nil {
			return nil, fmt.Errorf("warming %s up: %w", p.name, err)
		}
		names = append(names, p.name)
	}
	rs, err := eachSelected(s, loads, func(w workload) (report, error) {
		return alternate(s, w, names, func(i, n int) (point, error) {
			turn := s
			if n == 0 {
				turn.warmup *= 8 // a JVM compiles again when the load changes
			}
			return runPoint(ctx, turn, w, "ours", peers[i].broker, n)
		})
	})
	if name == "async" {
		rs = append(rs, loadedMemory(peers))
	}
	return rs, err
}

// warm warms up a broker until a JVM has compiled the relevant code. rmqbroker does
// not need that, but gets the same number of messages.
func warm(ctx context.Context, s settings, p peer, w workload) error {
	begin, n := time.Now(), 0
	load := workload{Name: "warm", Op: "send", Workers: 128, Body: w.Body, Count: max(s.preload, s.java.warmMin)}
	for round := 0; n < s.java.warmMin || p.name != "ours" && time.Since(begin) < s.java.warm; round++ {
		if w.Op == "consume" && round == 0 {
			load.Count = s.preload // read by all consumers
		} else if w.Op == "consume" {
			load = w
		}
		pt, err := runLoad(ctx, s, p.broker, load, "ours", 10_000+round)
		if err != nil {
			return err
		}
		n += int(pt.Total)
	}
	fmt.Printf("warmed %s by %d messages in %v\n", p.name, n, time.Since(begin).Round(100*time.Millisecond))
	return nil
}

// loadedMemory compares the memory of the brokers after the load, without mapped
// files.
func loadedMemory(peers []peer) report {
	var rd round
	for _, p := range peers {
		_, anonymous := memory(p.broker.pid)
		rd.Points = append(rd.Points, point{Client: p.name, Resident: anonymous})
	}
	return report{Workload: "memory after load", Rounds: []round{rd}, goals: []goal{{metric: byMemory, bound: 0.25}}}
}

// startUp compares the time from starting a broker to its first acknowledged
// message, and its resident memory shortly after that.
func startUp(ctx context.Context, s settings) (report, error) {
	w := workload{Name: "start", Text: fmt.Sprintf("time to the first acknowledged message; resident memory %v later", s.idle),
		goals: []goal{{metric: byStart, bound: 1.0 / 20}, {metric: byMemory, bound: 1.0 / 8}}}
	names := append(slices.Clone(s.java.versions), "ours")
	s.rounds = min(s.rounds, 3) // they take long and vary little
	return alternate(s, w, names, func(i, _ int) (p point, err error) {
		release, err := warmMemory(s.warmMiB << 20)
		if err != nil {
			return p, err
		}
		defer release()
		var b *broker
		started := time.Now()
		if names[i] == "ours" {
			b, err = launchOurs(ctx, s, oursConf("ASYNC_FLUSH"))
		} else {
			b, started, err = launchJava(ctx, s, names[i], "ASYNC_FLUSH")
		}
		if err != nil {
			return p, err
		}
		defer b.stop()
		if err := b.firstSend(); err != nil {
			return p, err
		}
		p.Start = time.Since(started).Seconds()
		time.Sleep(s.idle)
		p.Resident, _ = memory(b.pid)
		return p, nil
	})
}
