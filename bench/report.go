package main

import (
	"fmt"
	"slices"
)

// A report contains all rounds of a workload.
type report struct {
	Workload string
	Rounds   []round
	Dropped  int // rounds repeated because the host took too much time
	goals    []goal
}

// A round has one measurement per candidate. For a metric, ours is the last.
type round struct {
	Points []point
}

func (r round) stolen() (most float64) {
	for _, p := range r.Points {
		most = max(most, p.Stolen)
	}
	return most
}

func (p point) String() string {
	switch {
	case p.Start > 0:
		return fmt.Sprintf("%-8s %6.3f s %6.1f MiB resident", p.Client, p.Start, p.Resident)
	case p.Busy > 0:
		return fmt.Sprintf("%-8s %6.2f %% of a core %6.1f MiB resident", p.Client, p.Busy, p.Resident)
	}
	s := fmt.Sprintf("%-8s %6.2f us CPU (broker %6.2f) %8.0f msg/s %6.2f allocs %6.0f bytes %5.3f writes",
		p.Client, p.CPU, p.BrokerCPU, p.Rate, p.Allocs, p.Bytes, p.Writes)
	if p.P99 > 0 {
		s += fmt.Sprintf(" %6.2f ms p50 %6.2f ms p99", p.P50, p.P99)
	}
	if p.CPUPerMiB > 0 {
		s += fmt.Sprintf(" %5.2f ms CPU/MiB", p.CPUPerMiB)
	}
	if p.ToFirst > 0 {
		s += fmt.Sprintf(" %5.0f ms to the first", p.ToFirst)
	}
	if p.ToClose > 0 {
		s += fmt.Sprintf(" %5.0f ms to close", p.ToClose)
	}
	if p.Resident > 0 {
		s += fmt.Sprintf(" %6.1f MiB resident", p.Resident)
	}
	if p.Heap > 0 {
		s += fmt.Sprintf(" %3.0f goroutines %5.1f MiB of heap", p.Goroutines, p.Heap)
	}
	if p.RoundTrip > 0 {
		s += fmt.Sprintf("  (relay: %.2f ms, %.2f us CPU)", p.RoundTrip, p.RelayCPU)
	}
	if p.Calls > 0 {
		s += fmt.Sprintf("  (the calls took %.0f/s)", p.Calls)
	}
	return s
}

func (r report) median(of func(round) float64) float64 {
	_, mid, _ := r.spread(of)
	return mid
}

// spread returns the minimum, median and maximum over the rounds.
func (r report) spread(of func(round) float64) (least, middle, most float64) {
	v := make([]float64, len(r.Rounds))
	for i, rd := range r.Rounds {
		v[i] = of(rd)
	}
	slices.Sort(v)
	return v[0], (v[(len(v)-1)/2] + v[len(v)/2]) / 2, v[len(v)-1]
}
