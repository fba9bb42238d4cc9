package consume

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Limits of the texts in a report, in characters, and of the reports that have a stack.
const (
	reportText   = 1024
	reportStack  = 4096
	reportStacks = 64
)

// queueReports says what the sources are waiting for. stacks are those of all goroutines, or nil.
func (c *HandlerConsumer) queueReports(stacks []byte) (all []wire.QueueReport) {
	now, withStack := time.Now(), 0
	for _, src := range c.sources() {
		s := src.snapshot()
		whole := src.entryOf().report(&s, now)
		var failing []wire.QueueReport
		if popped, ok := src.(*poppedTopic); ok {
			failing = popped.completeReport(&whole, &s, now)
		}
		feed, blockages := src.blockages()
		if c.role.orderly && feed != nil && s.cached > 0 && !s.calls.Suspended {
			b := feed.Bottleneck()
			whole.Width, whole.Turn, whole.HotKey = int64(b.Width), int64(b.Turn), shorten(b.HotKey, reportText)
		}
		blockages = slices.DeleteFunc(blockages, func(b dispatch.Blockage) bool { return !b.Failed && b.Busy.IsZero() })
		for _, b := range blockages {
			r := c.messageReport(whole, &b, now)
			if r.BusyFor > 0 && withStack < reportStacks {
				r.Stack = shorten(b.Stack(stacks), reportStack)
				withStack++
			}
			all = append(all, r)
		}
		if whole.Reason != "" && len(blockages) == 0 {
			all = append(all, whole)
		}
		all = append(all, failing...)
	}
	return all
}

// report is that of a source without regard to single messages. It has no reason if nothing holds the source up.
func (e *entry) report(s *snapshot, now time.Time) wire.QueueReport {
	l := e.watched.lastLook()
	r := wire.QueueReport{
		Topic: e.topic.wireName, Broker: e.key.Broker, QueueID: int32(e.key.ID),
		Waiting: max(s.max-s.committed, int64(s.cached)), Stuck: l.reason != "",
	}
	switch why, _, err := s.explain(); {
	case s.paused && !e.topic.retry:
		r.Reason = wire.ReasonPaused
	case why == rocketmq.StuckPostponed:
		setPostponed(&r, s.postponement(), now)
	case why != "" && !s.progressed(l.done):
		r.Reason, r.Error = string(why), errorText(err)
		if !l.since.IsZero() { // else the watchdog has not looked yet
			r.For = now.Sub(l.since).Milliseconds()
		}
	}
	return r
}

// messageReport turns the report of a source into that of one of its messages.
func (c *HandlerConsumer) messageReport(r wire.QueueReport, b *dispatch.Blockage, now time.Time) wire.QueueReport {
	v := b.View
	r.Topic, r.Broker, r.QueueID = c.cfg.Runtime.Wrap(v.Queue.Topic), v.Queue.Broker, int32(v.Queue.ID)
	r.OffsetID, r.Offset, r.ID, r.Key = v.OffsetID, v.Offset, shorten(v.ID, reportText), shorten(b.Key, reportText)
	r.Failures, r.Error = v.Attempt-1, ""
	if b.Postponement.Cause != nil {
		setPostponed(&r, b.Postponement, now)
		return r
	}
	if !b.Busy.IsZero() {
		r.BusyFor = max(now.Sub(b.Busy).Milliseconds(), 1)
		r.Reason, r.For = string(rocketmq.StuckHandler), r.BusyFor
	}
	if b.Failed {
		r.Reason, r.For = string(rocketmq.StuckSuspended), now.Sub(b.Since).Milliseconds()
		r.Failures, r.Error = b.Attempts, errorText(b.Err)
		if b.Storing {
			r.Reason = string(rocketmq.StuckRetry)
		}
		if !b.Until.IsZero() {
			r.RetryIn = max(b.Until.Sub(now).Milliseconds(), 1)
		}
	}
	return r
}

func setPostponed(r *wire.QueueReport, p dispatch.Postponement, now time.Time) {
	r.Reason, r.For, r.Error = string(rocketmq.StuckPostponed), max(now.Sub(p.Since).Milliseconds(), 1), errorText(p.Cause)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return shorten(errtext.Redact(fmt.Sprint(err)), reportText)
}

func shorten(text string, characters int) string {
	return fmt.Sprintf("%.*s", characters, strings.ToValidUTF8(text, "?"))
}
