package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// clients of a round. The ratios are relative to the first.
var clients = []string{"official", "ours"}

// peerRates are the required ratios to the rate of the official client.
var peerRates = map[string]float64{
	"null/sync-1-1k": 3, "null/sync-16-1k": 5, "null/sync-128-1k": 9,
	"null/async-256": 10, "null/oneway-16": 10, "null/batch-32x200": 2.5,
	"null/consume-1k": 4, "null/consume-200": 6,
	"rmqbroker/sync-1-1k": 3, "rmqbroker/sync-16-1k": 3.5, "rmqbroker/sync-128-1k": 5,
	"rmqbroker/async-1024": 15, "rmqbroker/consume-1k": 6,
}

// manyQueues is compared with the same load on few queues, not with another client.
var manyQueues = workload{Name: "queues-10000-vs-10", Op: "send", Workers: 128, Body: 1024, Queues: 10_000,
	Text: "our client and broker, 128 goroutines, 1 KiB", goals: []goal{{metric: byTotalCPU, bound: 1.5}}}

// suite compares the clients with all selected workloads on all selected brokers.
func suite(ctx context.Context, s settings) error {
	var ws []workload
	for _, kind := range s.on {
		if kind != onNull && kind != onOurs {
			return fmt.Errorf("-on %q: want %s or %s", kind, onNull, onOurs)
		}
		ws = append(ws, peerWorkloads(kind)...)
	}
	res, err := newResult(s, "peer", "rocketmq-client-go "+moduleVersion("github.com/apache/rocketmq-client-go/v2"))
	if err != nil {
		return err
	}
	res.Reports, err = eachSelected(s, ws, func(w workload) (report, error) {
		kind, name, _ := strings.Cut(w.Name, "/")
		if name == manyQueues.Name {
			return compareQueues(ctx, s, w)
		}
		return compareClients(ctx, s, kind, w)
	})
	if err != nil {
		return err
	}
	return res.finish(s)
}

// peerWorkloads returns the workloads for a kind of broker, named kind/workload.
func peerWorkloads(kind string) []workload {
	ws := slices.Clone(workloads)
	if kind == onOurs {
		ws = append(append(ws, costWorkloads...), manyQueues)
	}
	for i := range ws {
		w := &ws[i]
		w.Name = kind + "/" + w.Name
		if w.goals == nil {
			w.goals = faster(peerRates[w.Name])
		}
	}
	return ws
}

func compareClients(ctx context.Context, s settings, kind string, w workload) (report, error) {
	if kind == onNull {
		s.warmMiB /= 4 // nothing is stored
	}
	switch w.Op {
	case "idle":
		s.rounds, s.window = 1, s.idleWindow
	case "consume": // fill the broker only once
		w.Count = w.count(s, kind)
		b, err := startBroker(ctx, s, kind, w)
		if err != nil {
			return report{}, err
		}
		defer b.stop()
		return alternate(s, w, clients, func(i, n int) (point, error) { return runPoint(ctx, s, w, clients[i], b, n) })
	}
	return alternate(s, w, clients, func(i, n int) (point, error) { return freshPoint(ctx, s, kind, w, clients[i], n) })
}

func compareQueues(ctx context.Context, s settings, many workload) (report, error) {
	few := many
	few.Name, few.Queues = onOurs+"/queues-10", 10
	s.window *= 2 // to include the periodic work for each queue
	return alternate(s, many, []string{"few", "many"}, func(i, n int) (point, error) {
		return freshPoint(ctx, s, onOurs, []workload{few, many}[i], "ours", n)
	})
}
