package main

import (
	"fmt"
	"slices"
	"strings"
)

// networkChart draws a column for each round trip. The rates of the rows differ a hundredfold, so each
// row has its own linear scale, which its columns share.
func networkChart(res result) []byte {
	const title, top, columnWidth, rowHeight = "Messages per second at Apache's broker, behind a network (more is better)", 94, 430, 90
	bottom := top + len(networkRows)*rowHeight
	c := canvas{longest: 300}
	fmt.Fprintf(&c, chartHead, title, bottom+56)
	c.text(margin, 32, "title", title)
	for i, roundTrip := range roundTrips {
		c.text(margin+i*columnWidth, 66, "head", fmt.Sprintf("Round trip of %d ms", roundTrip.Milliseconds()))
	}
	for n, row := range networkRows {
		var reports [len(roundTrips)]report
		c.most = 0
		for i, roundTrip := range roundTrips {
			at := slices.IndexFunc(res.Reports, func(r report) bool { return r.Workload == fmt.Sprint(roundTrip, "/", row.Name) })
			if at >= 0 {
				reports[i] = res.Reports[at]
				_, _, most := reports[i].spread(func(rd round) float64 { return max(byRate.ours(rd), byRate.other(rd)) })
				c.most = max(c.most, most)
			}
		}
		for i, r := range reports {
			c.clients(margin+i*columnWidth, top+n*rowHeight, row.Text, r)
		}
	}
	machine, _, _ := strings.Cut(res.Machine, ";")
	c.text(margin, bottom+4, "dim", "Our client, the official Go client and Apache's Java client. 4 queues, 1 KiB. Factor: ours to the faster of the others.")
	c.text(margin, bottom+22, "dim", "Bars: median. Lines: range of the rounds. Each row has its own scale. Clients, broker and delaying relay share one machine:")
	c.text(margin, bottom+40, "dim", machine+"; make bench-network, "+res.Date)
	c.WriteString("</svg>\n")
	return c.Bytes()
}

// clients draws a bar for each client of a report, ours first.
func (c *canvas) clients(x, y int, title string, r report) {
	if r.Rounds == nil {
		c.text(x, y, "dim", title+": not measured")
		return
	}
	c.text(x, y, "", title+": "+figure(r.median(byRate.ratio))+"\u00d7")
	for i, p := range slices.Backward(r.Rounds[0].Points) {
		var v span
		v.least, v.median, v.most = r.spread(func(rd round) float64 { return rd.Points[i].Rate })
		class := "other"
		if p.Client == "ours" {
			class = "ours"
		}
		c.bar(x, y+7, class, strings.Replace(p.Client, "java", "Java", 1), v)
		y += 20
	}
}
