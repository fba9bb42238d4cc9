package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const lagHelp = `With GROUP it shows each queue, its owner, and the age of its oldest waiting
message. If a queue has stood still for 3 s, it also shows the cause.
rmq doctor says how to fix that.

  Lag         messages that the group has yet to consume
  Out/s       messages fetched per second over the last minute, handled or not
  Failed/min  failed attempts; Java overstates them in the first minute
  Retries     failed messages that wait at the brokers; these are not in the lag

Consumers commit their offsets every few seconds, so they may be a little ahead.
A message that a POP or gRPC consumer has received counts as lag until it is
acknowledged, though it may be missing for the first second. Apache's brokers do
not report such messages.

"12+" means at least 12, and "?" means unknown. Figures are incomplete if a
server or member does not answer. Retries cannot be counted exactly if the group
uses POP, or if more than 512 messages or 2 MiB wait with one delay.`

func lagCommand() command {
	return command{
		use: "lag [GROUP]", summary: "Show how far consumer groups are behind",
		details:  lagHelp,
		examples: []string{"rmq lag", "rmq lag billing --watch", "rmq lag billing -o json"},
		flags:    []cli.Flag{boolFlag("watch,w", "repeat until Ctrl-C"), intervalFlag()},
		run: func(ctx context.Context, c *call) error {
			if c.cmd.Bool("watch") || c.cmd.IsSet("interval") {
				return c.watch(ctx, new(summarizer).lag)
			}
			v, err := new(summarizer).lag(ctx, c)
			if all, _ := v.([]lagRow); c.terminal && !c.json() && slices.ContainsFunc(all, func(r lagRow) bool { return r.Lag > 0 || r.Problem != "" }) {
				defer c.notef("To find out whether a group is stuck or failing, run: %s", c.commandLine("doctor", nil))
			}
			return c.printResult(v, err)
		},
	}
}

func (z *summarizer) lag(ctx context.Context, c *call) (any, error) {
	if c.arg(0) == "" {
		return z.lagRows(ctx, c)
	}
	type details struct {
		Group string `json:"group" text:"Group"`
		progress
	}
	d, err := c.admin.Diagnose(ctx, c.arg(0), admin.DiagnoseOptions{StuckAfter: doctor.Noticeable, Failures: true})
	c.noteStale(d.Lag.Stale)
	p := c.newProgress(d, err)
	if d.Lag.LiteParent != "" {
		c.notef("The group follows lite topics of %s. Only Apache's brokers report their lag, and only for names that it has read from.", d.Lag.LiteParent)
	}
	for _, q := range uncountedBrokers(d.Lag) {
		c.notef("The group has no offsets of %s on %s, so the lag leaves out the messages there.", q.Topic, q.Broker)
	}
	return details{c.arg(0), p}, err
}

// uncountedBrokers returns one queue for each topic and broker whose messages a lag leaves out.
func uncountedBrokers(l admin.GroupLag) []rocketmq.Queue {
	return slices.CompactFunc(slices.Clone(l.Uncounted), func(a, b rocketmq.Queue) bool {
		return a.Topic == b.Topic && a.Broker == b.Broker
	})
}

func (z *summarizer) lagRows(ctx context.Context, c *call) ([]lagRow, error) {
	all, err := z.summaries(ctx, c)
	return rows(all, func(s admin.GroupSummary) lagRow { return newLagRow(s, err) }), err
}

// totalLag is the lag of a group, and why it may be wrong.
type totalLag struct {
	Lag        int64    `json:"lag"`
	Text       string   `json:"-" text:"Lag"`
	Incomplete bool     `json:"lagIncomplete,omitempty"`
	NoOffsets  bool     `json:"noOffsets,omitempty"`
	BeyondEnd  int      `json:"offsetsBeyondEnd,omitempty"`
	Stale      []string `json:"staleBrokers,omitempty"`
}

// newTotalLag takes the error that came with l.
func newTotalLag(l admin.GroupLag, err error) totalLag {
	t := totalLag{Lag: l.Total(), NoOffsets: len(l.Queues) == 0, BeyondEnd: offsetsBeyondEnd(l), Stale: l.Stale}
	t.Incomplete = !fromAllMasters(l, err) || t.BeyondEnd > 0 || l.LiteParent != "" || len(l.Uncounted) > 0
	if !t.NoOffsets || t.Incomplete {
		t.Text = atLeast(fmt.Sprint(t.Lag), !t.Incomplete)
	}
	return t
}

func fromAllMasters(l admin.GroupLag, err error) bool { return err == nil && len(l.Stale) == 0 }

// offsetsBeyondEnd counts the queues whose next messages the group will jump over. A slave may just lack them.
func offsetsBeyondEnd(l admin.GroupLag) (n int) {
	for _, q := range l.Queues {
		if q.Offset > q.End && !slices.Contains(l.Stale, q.Queue.Broker) {
			n++
		}
	}
	return n
}

func rateText(l admin.GroupLag, err error) string {
	return atLeast(fmt.Sprintf("%.1f", l.Rate), fromAllMasters(l, err) && l.LiteParent == "")
}

type lagRow struct {
	Group string `json:"group" text:"Group"`
	totalLag
	Rate     float64 `json:"outPerSecond"`
	RateText string  `json:"-" text:"Out/s"`
	Topics   words   `json:"topics" text:"Topics"`
	groupTrouble
}

func newLagRow(s admin.GroupSummary, err error) lagRow {
	l := s.Lag
	topics := rows(usedQueues(l), func(q admin.QueueLag) string { return q.Queue.Topic })
	if l.LiteParent != "" { // instead of each name
		topics = []string{l.LiteParent}
	}
	return lagRow{l.Group, newTotalLag(l, err), l.Rate, rateText(l, err), slices.Compact(topics), newGroupTrouble(s)}
}

// usedQueues omits the queues for retries and lite topics while nothing waits in them.
func usedQueues(l admin.GroupLag) []admin.QueueLag {
	return slices.DeleteFunc(slices.Clone(l.Queues), unused)
}

func unused(q admin.QueueLag) bool {
	_, _, lite := wire.SplitLightQueue(q.Queue.Topic)
	return q.Lag == 0 && q.Offset <= q.End && (lite || strings.HasPrefix(q.Queue.Topic, wire.RetryTopic("")))
}

// progress is the lag of a group in detail.
type progress struct {
	totalLag
	Behind     millis  `json:"behindMs"`
	BehindText string  `json:"-" text:"Behind"`
	Rate       float64 `json:"outPerSecond"`
	RateText   string  `json:"-" text:"Out/s"`
	Stuck      int     `json:"stuckQueues"`
	StuckText  string  `json:"-" text:"Stuck"`
	failureRow
	DeadText    string        `json:"-" text:"Dead letters"`
	ErrorText   string        `json:"-" text:"Last error"`
	FailingText string        `json:"-" text:"Failing"`
	Queues      []queueLagRow `json:"queues" text:"Queues"`
}

type queueLagRow struct {
	queueRow
	Offset  int64  `json:"offset" text:"Offset"`
	End     int64  `json:"end" text:"End"`
	Lag     int64  `json:"lag"`
	LagText string `json:"-" text:"Lag"`
	Behind  millis `json:"behindMs" text:"Behind"`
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
	HotKey  string           `json:"hotKey,omitempty"`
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
	s.Reason, s.For, s.Error, s.HotKey = string(q.Reason), millis(q.For), q.Error, q.HotKey
	if m := q.Message; m != nil {
		s.Message = &blockingMessage{m.Offset, m.ID, m.Key, m.Failures, m.Stack}
	}
	return s
}

// notable reports whether a queue is more than just busy.
func notable(q admin.QueueDiagnosis) bool {
	return q.Stuck || doctor.Failing(q) || q.Reason == admin.StuckUnknown || q.Reason == admin.StuckNoMember || q.Reason == admin.StuckPaused ||
		q.Reason == admin.StuckHot || q.Reason == rocketmq.StuckPostponed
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

// behindText is empty if nothing is known to wait.
func behindText(d time.Duration, complete bool) string {
	if d == 0 && complete {
		return ""
	}
	return atLeast(millis(d).String(), complete)
}

// newProgress takes the error that came with d.
func (c *call) newProgress(d admin.Diagnosis, err error) progress {
	l := d.Lag
	p := progress{
		totalLag: newTotalLag(l, err), Behind: millis(l.Behind()), Rate: l.Rate, RateText: rateText(l, err), Stuck: stuckQueues(d, ""),
		failureRow: newFailureRow(d.Failures),
	}
	p.BehindText, p.ErrorText = behindText(l.Behind(), !p.Incomplete), p.lastError(200)
	if p.DeadLetters.N > 0 || !p.DeadLetters.Exact {
		p.DeadText = fmt.Sprint(p.DeadLetters, " in the last 10 minutes")
	}
	if len(p.Failing) > 0 {
		p.FailingText = strings.Join(append(rows(d.Failures.Failing, admin.FailingTopic.Summary), c.doctorHint(l.Group)), "; ")
	}
	if p.Stuck > 0 {
		p.StuckText = count(p.Stuck, "queue")
		if slices.ContainsFunc(d.Queues, func(q admin.QueueDiagnosis) bool { return q.Reason == rocketmq.StuckPostponed }) {
			p.StuckText += ", with postponed messages"
		}
		p.StuckText += "; " + c.doctorHint(l.Group)
		if l.Rate > 0 {
			p.RateText += " fetched in the last minute; the stuck queues do not move"
		}
	}
	shown := slices.DeleteFunc(slices.Clone(d.Queues), func(q admin.QueueDiagnosis) bool { return unused(q.QueueLag) && !q.Stuck })
	p.Queues = rows(shown, func(q admin.QueueDiagnosis) queueLagRow {
		return queueLagRow{
			newQueueRow(q.Queue), q.Offset, q.End, q.Lag, atLeast(fmt.Sprint(q.Lag), q.Offset <= q.End && !slices.Contains(l.Stale, q.Queue.Broker)),
			millis(q.Behind), newQueueState(q), causeOf(q), q.Unacknowledged, q.Lag > 0 && q.Behind == 0,
		}
	})
	return p
}
