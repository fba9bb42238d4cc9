package consume

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Limits of the texts in a report, in characters, and of the reports that have a stack.
const (
	reportText   = 1024
	reportStack  = 4096
	reportStacks = 64
)

// blockage is the first unfinished message of a queue, and what happens to it.
type blockage struct {
	failedMessage // without an outcome
	key           string

	lane       *lane // nil unless the message has failed in an ordered lane
	suspension int
	failure    failure
	until      time.Time

	busy      time.Time // zero: no call has its page
	goroutine uint64
}

// blockages returns that of a pulled queue, or one for each queue of a popped topic.
func (c *HandlerConsumer) blockages(q *queue) (all []blockage) {
	q.mu.Lock()
	for _, p := range q.pages {
		i := p.lowest()
		if i >= len(p.views) {
			continue
		}
		v := p.ptrs[i]
		if q.pop == nil && len(all) > 0 {
			break
		}
		if q.pop != nil && (!p.begun(i) || p.receipt.handle(i) == nil || slices.ContainsFunc(all, func(b blockage) bool { return b.view.Queue == v.Queue })) {
			continue
		}
		b := blockage{failedMessage: failedMessage{q: q, p: p, i: i, view: v, meta: p.meta[i]}, key: v.ShardingKey}
		if p.keys != nil {
			b.key = p.keys[i]
		}
		all = append(all, b)
	}
	q.mu.Unlock()
	for _, d := range c.dispatchers() {
		for i := range all {
			if d.serves(q.topic) {
				d.describe(&all[i])
			}
		}
	}
	return all
}

// describe adds what the dispatcher does with a message. Of several calls at its page it takes the oldest.
func (d *dispatcher) describe(b *blockage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.lanes[b.q]
	switch {
	case l == nil:
	case b.q.topic.byKey:
		l = l.keys[b.key]
	case b.p.receipt != nil && b.p.receipt.lane != "":
		l = l.keys[b.p.receipt.lane]
	}
	if l == nil {
		return
	}
	if l.failure.of(b.view) {
		b.d, b.lane, b.suspension, b.failure, b.until = d, l, l.suspensions, l.failure, l.until
	}
	for _, w := range l.workers {
		if ns := w.since.Load(); ns != 0 && w.work.p == b.p && b.p.begun(b.i) && (b.busy.IsZero() || ns < b.busy.UnixNano()) {
			b.busy, b.goroutine = time.Unix(0, ns), w.goroutine.Load()
		}
	}
}

// queueReports says what the queues are waiting for. stacks are those of all goroutines, or nil.
func (c *HandlerConsumer) queueReports(stacks []byte) (all []wire.QueueReport) {
	now, withStack := time.Now(), 0
	for _, q := range c.queues() {
		whole, ok := c.queueReport(q, now)
		for _, b := range c.blockages(q) {
			if b.lane == nil && b.busy.IsZero() {
				continue
			}
			r := b.report(whole, now)
			if r.BusyFor > 0 && withStack < reportStacks {
				r.Stack = stackOf(stacks, b.goroutine)
				withStack++
			}
			all, ok = append(all, r), false
		}
		failing := c.failingBrokers(q, whole, now)
		if ok && (failing == nil || whole.Reason != string(rocketmq.StuckBroker)) {
			all = append(all, whole)
		}
		all = append(all, failing...)
	}
	return all
}

// failingBrokers returns a report for each broker whose requests fail, while a member asks for messages of a popped topic.
// They replace a report that would blame all brokers.
func (c *HandlerConsumer) failingBrokers(q *queue, whole wire.QueueReport, now time.Time) (all []wire.QueueReport) {
	if q.pop == nil || q.topic.paused.Load() || c.blocked(q.topic) != "" && whole.Reason != string(rocketmq.StuckBroker) {
		return nil
	}
	for _, f := range q.pop.src.Failures() {
		r := whole
		r.Broker, r.Reason, r.For, r.Error = f.Broker, string(rocketmq.StuckBroker), now.Sub(f.Since).Milliseconds(), errorText(f.Err)
		all = append(all, r)
	}
	return all
}

// queueReport is the report of a queue without regard to single messages. ok says that it has a reason.
func (c *HandlerConsumer) queueReport(q *queue, now time.Time) (r wire.QueueReport, ok bool) {
	s, _ := c.diagnose(q, now)
	r = wire.QueueReport{Topic: q.topic.wireName, Broker: q.key.Broker, QueueID: int32(q.key.ID), Waiting: max(s.Lag, int64(s.Cached))}
	q.mu.Lock()
	standing := !q.progressLocked()
	r.Stuck = q.watched.reason != ""
	q.mu.Unlock()
	switch {
	case q.topic.paused.Load() && !q.topic.retry:
		r.Reason = wire.ReasonPaused
	case standing && s.Reason != "":
		if s.Since.IsZero() { // the watchdog has not looked yet
			s.Since = now
		}
		r.Reason, r.For, r.Error = string(s.Reason), now.Sub(s.Since).Milliseconds(), errorText(s.Err)
	case q.pop != nil && !s.BusySince.IsZero() && c.blocked(q.topic) == rocketmq.StuckNoFreeHandler:
		// It asks for no messages, so only the reader of the report knows whether some wait.
		r.Reason, r.For = string(rocketmq.StuckHandler), now.Sub(s.BusySince).Milliseconds()
	}
	return r, r.Reason != ""
}

// report turns the report of a queue into that of its message.
func (b *blockage) report(r wire.QueueReport, now time.Time) wire.QueueReport {
	v := b.view
	r.Topic, r.Broker, r.QueueID = b.q.c.cfg.Runtime.Wrap(v.Queue.Topic), v.Queue.Broker, int32(v.Queue.ID)
	r.OffsetID, r.Offset, r.ID, r.Key = v.OffsetID, v.Offset, shorten(v.ID, reportText), shorten(b.key, reportText)
	r.Failures, r.Error = v.Attempt-1, ""
	if !b.busy.IsZero() {
		r.BusyFor = max(now.Sub(b.busy).Milliseconds(), 1)
		r.Reason, r.For = string(rocketmq.StuckHandler), r.BusyFor
	}
	if f := b.failure; b.lane != nil {
		r.Reason, r.For = string(rocketmq.StuckSuspended), now.Sub(f.since).Milliseconds()
		r.Failures, r.Error = f.view.Attempt, errorText(f.err)
		if f.storing {
			r.Reason = string(rocketmq.StuckRetry)
		}
		if !b.until.IsZero() {
			r.RetryIn = max(b.until.Sub(now).Milliseconds(), 1)
		}
	}
	return r
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return shorten(fmt.Sprint(err), reportText)
}

func shorten(text string, characters int) string {
	return fmt.Sprintf("%.*s", characters, strings.ToValidUTF8(text, "?"))
}

// stackOf returns the frames of a handler in the stacks of all goroutines, without those of the consumer.
func stackOf(stacks []byte, goroutine uint64) string {
	header := fmt.Appendf(nil, "goroutine %d ", goroutine)
	for stack := range bytes.SplitSeq(stacks, []byte("\n\n")) {
		if !bytes.HasPrefix(stack, header) {
			continue
		}
		if i := bytes.Index(stack, []byte("/consume.(*dispatcher).call(")); i >= 0 {
			return shorten(string(stack[:bytes.LastIndexByte(stack[:i], '\n')]), reportStack)
		}
	}
	return ""
}
