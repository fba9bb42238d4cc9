package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func lagCommand() command {
	return command{
		use: "lag [GROUP]", summary: "Show how far consumer groups are behind",
		details: `With GROUP it shows each queue, the age of the oldest message that waits, the
member that has it, and what it is waiting for. rmq doctor says how to fix that.
Out/s counts what members have fetched in the last minute, not what is handled.
Consumers commit their offsets every few seconds, so they may be a little further.
Messages that a POP or gRPC consumer has received count until it acknowledges
them, although the offset has moved on. Apache's brokers do not report those.`,
		examples: []string{"rmq lag", "rmq lag billing --watch", "rmq lag billing -o json"},
		flags:    []cli.Flag{boolFlag("watch,w", "repeat until Ctrl-C"), intervalFlag()},
		run: func(ctx context.Context, c *call) error {
			if c.cmd.Bool("watch") || c.cmd.IsSet("interval") {
				return c.watch(ctx, lag)
			}
			v, err := lag(ctx, c)
			if all, _ := v.([]lagRow); c.terminal && !c.json() && slices.ContainsFunc(all, func(r lagRow) bool { return r.Lag > 0 }) {
				defer c.notef("To find out whether a group is stuck, run: %s", c.commandLine("doctor", nil))
			}
			return c.printResult(v, err)
		},
	}
}

func lag(ctx context.Context, c *call) (any, error) {
	if c.arg(0) == "" {
		return lagRows(ctx, c)
	}
	type details struct {
		Group string `json:"group" text:"Group"`
		progress
	}
	d, err := c.admin.Diagnose(ctx, c.arg(0), admin.DiagnoseOptions{StuckAfter: doctor.Noticeable})
	c.noteStale(d.Lag.Stale)
	return details{c.arg(0), c.newProgress(d)}, err
}

func lagRows(ctx context.Context, c *call) ([]lagRow, error) {
	all, err := c.admin.Lags(ctx)
	stale := slices.Concat(rows(all, func(l admin.GroupLag) []string { return l.Stale })...)
	c.noteStale(slices.Compact(slices.Sorted(slices.Values(stale))))
	return rows(all, newLagRow), err
}

// totalLag is the lag of a group, and why it may be wrong.
type totalLag struct {
	Lag       int64    `json:"lag"`
	Known     *int64   `json:"-" text:"Lag"`
	NoOffsets bool     `json:"noOffsets,omitempty"`
	Stale     []string `json:"staleBrokers,omitempty"`
}

func newTotalLag(l admin.GroupLag) totalLag {
	t := totalLag{Lag: l.Total(), NoOffsets: len(l.Queues) == 0, Stale: l.Stale}
	if !t.NoOffsets {
		t.Known = new(t.Lag)
	}
	return t
}

type lagRow struct {
	Group string `json:"group" text:"Group"`
	totalLag
	Rate   float64 `json:"outPerSecond" text:"Out/s"`
	Topics words   `json:"topics" text:"Topics"`
}

func newLagRow(l admin.GroupLag) lagRow {
	topics := rows(usedQueues(l), func(q admin.QueueLag) string { return q.Queue.Topic })
	return lagRow{l.Group, newTotalLag(l), l.Rate, slices.Compact(topics)}
}

// usedQueues omits the queues for retries while nothing waits in them.
func usedQueues(l admin.GroupLag) []admin.QueueLag {
	return slices.DeleteFunc(slices.Clone(l.Queues), unused)
}

func unused(q admin.QueueLag) bool {
	return q.Lag == 0 && strings.HasPrefix(q.Queue.Topic, wire.RetryTopic(""))
}

// progress is the lag of a group in detail.
type progress struct {
	totalLag
	Behind    millis        `json:"behindMs" text:"Behind"`
	Rate      float64       `json:"outPerSecond"`
	RateText  string        `json:"-" text:"Out/s"`
	Stuck     int           `json:"stuckQueues"`
	StuckText string        `json:"-" text:"Stuck"`
	Queues    []queueLagRow `json:"queues" text:"Queues"`
}

type queueLagRow struct {
	queueRow
	Offset int64  `json:"offset" text:"Offset"`
	End    int64  `json:"end" text:"End"`
	Lag    int64  `json:"lag" text:"Lag"`
	Behind millis `json:"behindMs" text:"Behind"`
	queueState
	Cause string `json:"-" text:"Cause"`

	Unacknowledged int64 `json:"unacknowledged"`
	BehindUnknown  bool  `json:"behindUnknown,omitempty"`
}

// queueState is who has a queue, and what it is waiting for.
type queueState struct {
	Owner   string           `json:"owner,omitempty" text:"Owner"`
	Reason  string           `json:"reason,omitempty"`
	For     millis           `json:"waitingMs,omitempty"`
	Error   string           `json:"error,omitempty"`
	Message *blockingMessage `json:"message,omitempty"`
}

type blockingMessage struct {
	Offset   int64  `json:"offset"`
	ID       string `json:"id,omitempty"`
	Key      string `json:"shardingKey,omitempty"`
	Failures int    `json:"failures,omitempty"`
	Stack    string `json:"stack,omitempty"`
}

func newQueueState(q admin.QueueDiagnosis) queueState {
	s := queueState{Owner: q.Owner}
	if !notable(q) {
		return s
	}
	s.Reason, s.For, s.Error = string(q.Reason), millis(q.For), q.Error
	if m := q.Message; m != nil {
		s.Message = &blockingMessage{m.Offset, m.ID, m.Key, m.Failures, m.Stack}
	}
	return s
}

// notable reports whether a queue is more than just busy.
func notable(q admin.QueueDiagnosis) bool {
	return q.Stuck || doctor.Failing(q) || q.Reason == admin.StuckUnknown || q.Reason == admin.StuckNoMember || q.Reason == admin.StuckPaused
}

// causeOf returns one short line.
func causeOf(q admin.QueueDiagnosis) string {
	if !notable(q) {
		return ""
	}
	text := q.Summary()
	if q.For > 0 && q.Reason != admin.StuckNoMember {
		text = fmt.Sprintf("for %v: %s", millis(q.For), text)
	}
	if q.Error != "" {
		text += fmt.Sprintf(": %.200s", strings.TrimPrefix(q.Error, "rocketmq: "))
	}
	return text
}

// stuckQueues counts those of a member, or with "" of all members.
func stuckQueues(d admin.Diagnosis, owner string) (n int) {
	for _, q := range d.Queues {
		if q.Stuck && q.Reason != admin.StuckNoMember && (owner == "" || q.Owner == owner) {
			n++
		}
	}
	return n
}

func (c *call) doctorHint(group string) string {
	return "see " + c.commandLine("doctor", []string{group}, "stuck-after", doctor.Noticeable)
}

func (c *call) newProgress(d admin.Diagnosis) progress {
	l := d.Lag
	p := progress{totalLag: newTotalLag(l), Behind: millis(l.Behind()), Rate: l.Rate, RateText: fmt.Sprintf("%.1f", l.Rate), Stuck: stuckQueues(d, "")}
	if p.Stuck > 0 {
		p.StuckText = count(p.Stuck, "queue") + "; " + c.doctorHint(l.Group)
		if l.Rate > 0 {
			p.RateText += " fetched in the last minute; the stuck queues do not move"
		}
	}
	shown := slices.DeleteFunc(slices.Clone(d.Queues), func(q admin.QueueDiagnosis) bool { return unused(q.QueueLag) && !q.Stuck })
	p.Queues = rows(shown, func(q admin.QueueDiagnosis) queueLagRow {
		return queueLagRow{
			newQueueRow(q.Queue), q.Offset, q.End, q.Lag, millis(q.Behind), newQueueState(q), causeOf(q), q.Unacknowledged, q.Lag > 0 && q.Behind == 0,
		}
	})
	return p
}
