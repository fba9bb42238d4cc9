package main

import (
	"bytes"
	"fmt"
	"html"
	"slices"
	"strings"
)

// A panel is the part of a chart that shows one benchmark.
type panel struct {
	result, title, subtitle, other string
	workload                       string // format of the name, for a number of senders
	cpu                            metric // of the processes that differ
}

var panels = []panel{
	{"peer", "vs. the official Go client", "both on our broker", "official", "rmqbroker/sync-%d-1k", byClientCPU},
	{"java", "vs. Apache's Java broker", "both with our client", "Java", "async-%d", byBrokerCPU},
	{"nats", "vs. NATS JetStream", "each with its own client", "NATS", "publish-%d", byTotalCPU},
}

var chartSenders = []int{1, 16, 128}

// span has the values of all rounds.
type span struct{ least, median, most float64 }

// values returns the results for a number of senders; 0 if they were not measured.
func (p panel) values(res result, m metric, senders int) (ours, other span) {
	i := slices.IndexFunc(res.Reports, func(r report) bool { return r.Workload == fmt.Sprintf(p.workload, senders) })
	if i < 0 {
		return ours, other
	}
	ours.least, ours.median, ours.most = res.Reports[i].spread(m.ours)
	other.least, other.median, other.most = res.Reports[i].spread(m.other)
	return ours, other
}

// A chart brings its own background, because the theme of a page may differ from the browser's.
const chartHead = `<svg xmlns="http://www.w3.org/2000/svg" width="880" height="%[2]d" viewBox="0 0 880 %[2]d" role="img">
<title>%[1]s</title>
<style>
svg { --back: #fff; --ink: #1f2328; --dim: #59636e; --ours: #0969da; --other: #8c959f }
@media (prefers-color-scheme: dark) { svg { --back: #0d1117; --ink: #f0f6fc; --dim: #9198a1; --ours: #4493f8; --other: #656c76 } }
text { font: 13px Helvetica, Arial, sans-serif; fill: var(--ink) }
.title { font-size: 18px; font-weight: bold } .head { font-size: 15px; font-weight: bold } .dim { fill: var(--dim) }
.back { fill: var(--back) } .ours { fill: var(--ours) } .other { fill: var(--other) } .range { stroke: var(--ink); fill: none }
</style>
<rect class="back" width="880" height="%[2]d" rx="8"/>
`

// Sizes in pixels.
const margin, panelWidth, labelWidth, longestBar, groupHeight = 20, 286, 50, 170, 72

// chart draws the panels. All bars start at zero and have the same linear scale.
func chart(title string, results map[string]result, metricOf func(panel) metric) []byte {
	c := canvas{longest: longestBar}
	for _, p := range panels {
		for _, n := range chartSenders {
			ours, other := p.values(results[p.result], metricOf(p), n)
			c.most = max(c.most, ours.most, other.most)
		}
	}
	fmt.Fprintf(&c, chartHead, title, 408)
	c.text(margin, 32, "title", title)
	for i, p := range panels {
		c.panel(margin+i*panelWidth, p, results[p.result], metricOf(p))
	}
	machine, _, _ := strings.Cut(results["peer"].Machine, ";")
	c.text(margin, 356, "dim", "Synchronous sends of 1 KiB, asynchronous flush, client and server on one machine. Bars: median. Lines: range of the rounds.")
	c.text(margin, 374, "dim", "Each panel is a run of its own on a shared host, so compare bars only within a panel.")
	c.text(margin, 392, "dim", machine)
	c.WriteString("</svg>\n")
	return c.Bytes()
}

type canvas struct {
	bytes.Buffer
	most    float64 // value of the longest bar
	longest float64 // its length
}

func (c *canvas) panel(x int, p panel, res result, m metric) {
	c.text(x, 66, "head", p.title)
	c.text(x, 84, "dim", strings.Replace(m.unit, "us ", "\u00b5s ", 1)+", "+p.subtitle)
	if res.Reports == nil {
		c.text(x, 112, "dim", "not measured")
		return
	}
	for i, n := range chartSenders {
		y := 112 + i*groupHeight
		ours, other := p.values(res, m, n)
		c.text(x, y, "", countSenders(n))
		c.bar(x, y+7, "ours", "ours", ours)
		c.bar(x, y+27, "other", p.other, other)
	}
	c.text(x, 326, "dim", "make bench-"+p.result+", "+res.Date)
}

func (c *canvas) bar(x, y int, class, label string, v span) {
	left, scale := float64(x+labelWidth), c.longest/c.most
	c.text(x, y+13, "dim", label)
	fmt.Fprintf(c, `<rect class=%q x="%d" y="%d" width="%.1f" height="17"/>`+"\n", class, x+labelWidth, y, scale*v.median)
	fmt.Fprintf(c, `<path class="range" d="M%.1f %dv7m0 -3.5H%.1fm0 -3.5v7"/>`+"\n", left+scale*v.least, y+5, left+scale*v.most)
	c.text(int(left+scale*v.most)+6, y+13, "", figure(v.median))
}

func (c *canvas) text(x, y int, class, s string) {
	fmt.Fprintf(c, `<text class=%q x="%d" y="%d">%s</text>`+"\n", class, x, y, html.EscapeString(s))
}
