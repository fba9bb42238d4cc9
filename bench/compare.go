package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

var compareWorkloads = []workload{
	senders("sync", 1, 1), senders("sync", 128, 1),
	{Name: "consume-1k", Op: "consume", Workers: 20, Body: 1024, Text: "push consumer, 1 KiB", goals: faster(1)},
	{Name: "consume-200", Op: "consume", Workers: 20, Body: 200, Text: "push consumer, 200 B", goals: faster(1)},
	costWorkloads[1],
	connections(10), connections(100), connections(1000),
}

func connections(n int) workload {
	w := senders("connections", n, 1)
	w.OwnClients = true
	return w
}

// compareBuilds compares this program and rmqbroker with those in the directory s.base. Each
// client runs against the broker of its own commit. compare.sh builds them.
func compareBuilds(ctx context.Context, s settings) error {
	res, err := newResult(s, "compare", "commit "+filepath.Base(s.base))
	if err != nil {
		return err
	}
	old := s
	old.mqbench, old.rmqbroker, old.profiles = filepath.Join(s.base, "mqbench"), filepath.Join(s.base, "rmqbroker"), ""
	res.Reports, err = eachSelected(s, compareWorkloads, func(w workload) (report, error) {
		return alternate(s, w, []string{"old", "new"}, func(i, n int) (point, error) {
			return freshPoint(ctx, []settings{old, s}[i], onOurs, w, "ours", n)
		})
	})
	if err != nil {
		return err
	}
	err = res.finish(s)
	for _, r := range res.Reports {
		if r.regressed() {
			err = errors.Join(err, fmt.Errorf("%s has become slower", r.Workload))
		}
	}
	return err
}

// regressed reports a loss that noise hardly explains: in every round, and over 5 % in the median.
func (r report) regressed() bool {
	_, mid, most := r.spread(byRate.ratio)
	return most < 1 && mid < 0.95
}
