package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	smallBody = 236
	// roundsWithManyTopics limits the rounds of such a row, because the official client takes its queues one after the other.
	roundsWithManyTopics = 3
)

// breadthRows compare our client with the official Go client at the longer round trip. They have a broker and
// a result of their own. Topics, Queues, Count, Body and Content can have any value in a further row, whose
// name must begin with "breadth".
var breadthRows = []workload{
	{Name: "breadth-1-topic", Op: "member", Queues: 8, Count: 4000, Body: smallBody,
		Text:  "a new member of a new group, one topic",
		goals: []goal{{metric: byFirst, bound: 120, absolute: true}}},
	{Name: "breadth-100-topics", Op: "member", Topics: 100, Queues: 8, Count: 40_000, Body: smallBody,
		Text:  "a new member of a new group reads 100 topics, and closes",
		goals: []goal{{metric: byFirst, bound: 150, absolute: true}, {metric: byRate, bound: 30_000, absolute: true}, {metric: byClose}}},
	{Name: "breadth-send-100-topics", Op: "async", Workers: 1, Inflight: 1024, Topics: 100, Queues: 8, Body: smallBody,
		Text:  "send asynchronously to 100 topics in turn",
		goals: []goal{{metric: byRate, bound: 2}}},
	{Name: "breadth-pop", Op: "member", Pop: true, Queues: 8, Count: 40_000, Body: smallBody,
		Text:  "our Pop and the other's push consumer read a backlog",
		goals: []goal{{metric: byRate, bound: 20_000, absolute: true}}},
	{Name: "breadth-admin-64-queues", Op: "member", Read: true, Queues: 64, Count: 40_000, Body: smallBody,
		Text:  "our admin.Read and the other's push consumer read 64 queues",
		goals: []goal{{metric: byRate, bound: 2}}},
	{Name: "breadth-read-text", Op: "member", Queues: 8, Count: 4000, Body: 64 << 10, Content: invoices,
		Text:  "push consumer reads 64 KiB of text",
		goals: []goal{{metric: byRate, bound: 2, either: true}, {metric: byCPUPerMiB, bound: 0.5, either: true}}},
	{Name: "breadth-read-noise", Op: "member", Queues: 8, Count: 300, Body: 1 << 20, Content: noise,
		Text:  "push consumer reads 1 MiB of noise",
		goals: []goal{{metric: byRate, bound: 1}, {metric: byCPUPerMiB, bound: 0.5}}},
	{Name: "breadth-send-noise", Op: "send", Workers: 4, Queues: 8, Body: 1 << 20, Content: noise,
		Text:  "4 synchronous senders, 1 MiB of noise",
		goals: []goal{{metric: byRate, bound: 1}, {metric: byCPUPerMiB, bound: 0.5}}},
}

// breadthWorkloads returns the rows that -only selects.
func breadthWorkloads(s settings) (ws []workload) {
	for _, w := range breadthRows {
		w.rival = "official"
		if w.Topics > 1 {
			w.maxRounds = roundsWithManyTopics
		}
		w.Closes = slices.ContainsFunc(w.goals, func(g goal) bool { return g.unit == byClose.unit })
		if w = w.behind(s, roundTrips[len(roundTrips)-1]); selected(w.Name, s.only) {
			ws = append(ws, w)
		}
	}
	return ws
}

// inBreadth measures breadthRows. Their many queues and large messages would slow down the other rows at a shared broker.
func inBreadth(ctx context.Context, s settings, ws []workload) error {
	s.java.warm /= 2 // only one JVM compiles
	res, err := newResult(s, "breadth", fmt.Sprintf("rocketmq-client-go %s, at Apache RocketMQ %s, heap %s, warmed up for at least %v",
		moduleVersion(officialModule), s.java.versions[0], s.java.heap, s.java.warm))
	if err != nil {
		return err
	}
	withoutJava := s // s still says whether the run is partial
	withoutJava.network.clients = ws[0].candidates(s.network.clients)
	r, err := startRemote(ctx, withoutJava)
	if err != nil {
		return err
	}
	defer r.stop()
	if err := r.warm(ctx, withoutJava, ws); err != nil {
		return err
	}
	if s.network.serve != "" {
		return r.serve(ctx, s.network.serve)
	}
	if res.Reports, err = r.compareAll(ctx, withoutJava, ws); err != nil {
		return err
	}
	return finishBreadth(s, res)
}

// finishBreadth prints and saves the reports of breadthRows.
func finishBreadth(s settings, res result) error {
	if len(res.Reports) == len(breadthRows) {
		s.only = "" // this result is complete
	}
	res.Method = fmt.Sprintf("%d rounds (at most %d with many topics), in which a consumer reads its whole backlog, and senders run for %v after a warm-up of %v%s",
		s.rounds, roundsWithManyTopics, s.window, s.warmup, measuredRoundTrips(res.Reports))
	return res.finish(s)
}

// loadMember measures the life of a new member: from creating its client to the first message, from
// there to the last message of the backlog, and its close.
func loadMember(d driver, j job) (p point, err error) {
	const limit = 100 * time.Second
	t := newTally(int64(j.Work.Count), j.Work.Body)
	// The first handler takes the sample, because another goroutine might only run after many messages.
	atFirst := sync.OnceValue(func() sample { return take(0, j.BrokerPID) })
	got := func(b []byte) {
		atFirst()
		t.got(b)
	}
	created := time.Now()
	if err := d.startConsumer(j.NameServer, j.Group, j.Work.Workers, got); err != nil {
		return p, err
	}
	select {
	case <-t.complete:
	case <-time.After(time.Until(created.Add(limit))):
		return p, errors.Join(fmt.Errorf("%d of %d messages in %v", t.count.Load(), t.total, limit), t.err(), d.stop())
	}
	p = between(atFirst(), take(t.total, j.BrokerPID))
	p.Total = t.total
	p.ToFirst = atFirst().at.Sub(created).Seconds() * 1000
	closing := time.Now()
	err = d.stop()
	if j.Work.Closes {
		p.ToClose = time.Since(closing).Seconds() * 1000
	}
	return p, errors.Join(err, t.err())
}

// A content is what the bodies of a workload consist of. The default is a repeated alphabet.
type content string

const (
	invoices content = "invoices" // JSON, which compresses like usual text
	noise    content = "noise"    // does not compress
)

// body returns the body of the workload's messages.
func (w workload) body() (b []byte) {
	switch w.Content {
	case invoices:
		for i := 0; len(b) < w.Body; i++ {
			b = fmt.Appendf(b, `{"line":%d,"sku":"A-%d","cents":%d,"warehouse":"east-%d"},`, i, i*7919%100000, i*104729%9973, i%7)
		}
		return b[:w.Body]
	case noise:
		b = make([]byte, w.Body)
		_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
		return b
	}
	return body(w.Body)
}
