package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A metric is one figure of a point.
type metric struct {
	unit string
	of   func(point) float64
	more bool // more is better
}

var (
	byRate      = metric{"msg/s", func(p point) float64 { return p.Rate }, true}
	byClientCPU = metric{"us client CPU", func(p point) float64 { return p.CPU }, false}
	byBrokerCPU = metric{"us broker CPU", func(p point) float64 { return p.BrokerCPU }, false}
	byTotalCPU  = metric{"us total CPU", func(p point) float64 { return p.CPU + p.BrokerCPU }, false}
	byP99       = metric{"ms p99", func(p point) float64 { return p.P99 }, false}
	byBusy      = metric{"% of a core", func(p point) float64 { return p.Busy }, false}
	byMemory    = metric{"MiB", func(p point) float64 { return p.Resident }, false}
	byStart     = metric{"s", func(p point) float64 { return p.Start }, false}
	byFirst     = metric{"ms to the first message", func(p point) float64 { return p.ToFirst }, false}
	byClose     = metric{"ms to close", func(p point) float64 { return p.ToClose }, false}
	byCPUPerMiB = metric{"ms client CPU/MiB", func(p point) float64 { return p.CPUPerMiB }, false}
)

// ours returns the value of the last candidate.
func (m metric) ours(rd round) float64 { return m.of(rd.Points[len(rd.Points)-1]) }

// other returns the best value of the other candidates; 0 if there are none.
func (m metric) other(rd round) float64 {
	if len(rd.Points) == 1 {
		return 0
	}
	best := slices.MinFunc[[]point]
	if m.more {
		best = slices.MaxFunc
	}
	return m.of(best(rd.Points[:len(rd.Points)-1], func(a, b point) int { return cmp.Compare(m.of(a), m.of(b)) }))
}

func (m metric) ratio(rd round) float64 { return m.ours(rd) / m.other(rd) }

// rivals names the candidates that were the best of the others in at least one round.
func (m metric) rivals(r report) string {
	var names []string
	others := r.Rounds[0].Points[:len(r.Rounds[0].Points)-1]
	for i, candidate := range others {
		wasBest := func(rd round) bool { return m.of(rd.Points[i]) == m.other(rd) }
		if slices.ContainsFunc(r.Rounds, wasBest) {
			names = append(names, candidateLabel(candidate.Client))
		}
	}
	return strings.Join(names, " or ")
}

// candidateLabel returns what a table calls a candidate.
func candidateLabel(candidate string) string {
	switch candidate {
	case "official":
		return "official Go"
	case "java":
		return "Java"
	case "nats":
		return "NATS"
	case ourPush:
		return "our `Push`"
	case "first":
		return "ours at the start"
	case "few":
		return "ours, 10 queues"
	case "100", "1k":
		return "ours, " + candidate + " names"
	}
	if apacheRelease.MatchString(candidate) {
		return "Apache " + candidate
	}
	return candidate
}

var apacheRelease = regexp.MustCompile(`^\d+\.\d+\.\d+$`)

// A goal is a row of the closing table.
type goal struct {
	metric
	bound    float64 // worst allowed median of the ratios; 0 if there is no target
	absolute bool    // bound applies to our value instead
	either   bool    // a workload has to meet only one of its goals with this field
}

func faster(times float64) []goal { return []goal{{metric: byRate, bound: times}} }

func (g goal) met(r report) bool {
	got := r.median(g.ratio)
	if g.absolute {
		got = r.median(g.ours)
	}
	if g.more {
		return got >= g.bound
	}
	return got <= g.bound
}

func (g goal) judge(r report) (target, outcome string) {
	if g.bound == 0 {
		return "-", "-"
	}
	sign, unit := "<=", "x"
	if g.more {
		sign = ">="
	}
	if g.absolute {
		unit = " " + g.unit
	}
	target = fmt.Sprintf("%s %g%s", sign, g.bound, unit)
	switch {
	case r.median(g.ours) == 0: // the system has no /proc
		return target, "not measured"
	case g.met(r):
		return target, "met"
	case g.either && slices.ContainsFunc(r.goals, func(other goal) bool { return other.either && other.met(r) }):
		return target, "its alternative is met"
	}
	return target, "**NOT met**"
}

// table returns the closing table in Markdown.
func table(reports []report) string {
	var b strings.Builder
	b.WriteString("| workload | our us CPU/msg, client + broker | other's | unit | ours | compared with | its figure | ratio (min-max) | target | result |\n")
	b.WriteString("|---|--:|--:|---|--:|---|--:|--:|---|---|\n")
	for _, r := range reports {
		for _, g := range r.goals {
			if len(r.Rounds[0].Points) == 1 {
				fmt.Fprintf(&b, "| %s | %s | - | %s | %s | - | - | - | - | - |\n", r.Workload, r.cpuCell(metric.ours), g.unit, figure(r.median(g.ours)))
				continue
			}
			least, mid, most := r.spread(g.ratio)
			target, outcome := g.judge(r)
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s | %s (%s-%s) | %s | %s |\n", r.Workload, r.cpuCell(metric.ours), r.cpuCell(metric.other),
				g.unit, figure(r.median(g.ours)), g.rivals(r), figure(r.median(g.other)), figure(mid), figure(least), figure(most), target, outcome)
		}
	}
	return b.String()
}

func (r report) cpuCell(side func(metric, round) float64) string {
	if r.median(byRate.ours) == 0 {
		return "-"
	}
	cell := func(m metric) string { return figure(r.median(func(rd round) float64 { return side(m, rd) })) }
	return cell(byClientCPU) + " + " + cell(byBrokerCPU)
}

// figure formats a value with three significant digits.
func figure(v float64) string {
	switch {
	case v >= 999_500:
		return fmt.Sprintf("%.3gM", v/1e6)
	case v >= 999.5:
		return fmt.Sprintf("%.3gk", v/1e3)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}
