package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/admin"
)

// countCell is a count that may be a lower bound. In JSON it is null if nothing is known.
type countCell admin.Count

func (t countCell) String() string { return admin.Count(t).String() }

func (t countCell) MarshalJSON() ([]byte, error) {
	if t == (countCell{}) {
		return []byte("null"), nil
	}
	return json.Marshal(object{"count": t.N, "exact": t.Exact})
}

// atLeast marks a figure that lacks a part, as a count does.
func atLeast(figure string, complete bool) string {
	switch {
	case complete:
		return figure
	case strings.Trim(figure, "0.") == "":
		return "?"
	}
	return figure + "+"
}

// failureRow has the failures of a group.
type failureRow struct {
	Failed      countCell `json:"failedPerMinute" text:"Failed/min"`
	Succeeded   countCell `json:"succeededPerMinute"`
	Retries     countCell `json:"waitingRetries" text:"Retries"`
	DeadLetters countCell `json:"recentDeadLetters"`
	Failing     words     `json:"failingTopics"`
	LastError   string    `json:"lastError,omitempty"`
	LastErrorAt time.Time `json:"lastErrorAt,omitzero"`
}

func newFailureRow(f admin.Failures) failureRow {
	topics := rows(f.Failing, func(t admin.FailingTopic) string { return t.Topic })
	return failureRow{countCell(f.Failed), countCell(f.Succeeded), countCell(f.Retries), countCell(f.RecentDeadLetters), topics, f.LastError, f.LastErrorAt}
}

// lastError returns the age of the last error, and its first characters.
func (r failureRow) lastError(characters int) string {
	if r.LastError == "" {
		return ""
	}
	text := fmt.Sprintf("%.*s", characters, r.LastError)
	if text != r.LastError {
		text += "..."
	}
	return fmt.Sprintf("%v ago: %s", max(time.Since(r.LastErrorAt), 0).Round(time.Second), text)
}

// groupTrouble is what a list says about a group beside its lag.
type groupTrouble struct {
	failureRow
	Problem string `json:"-" text:"Notes"`
}

func newGroupTrouble(s admin.GroupSummary) groupTrouble {
	r := newFailureRow(s.Failures)
	var parts []string
	if s.Lag.LiteParent != "" {
		parts = append(parts, "lite topics of "+s.Lag.LiteParent)
	}
	if len(r.Failing) > 0 {
		parts = append(parts, "failing in "+r.Failing.String())
	}
	if offsetsBeyondEnd(s.Lag) > 0 {
		parts = append(parts, "offset beyond the end of a queue")
	}
	for _, q := range uncountedBrokers(s.Lag) {
		parts = append(parts, fmt.Sprintf("no offsets of %s on %s", q.Topic, q.Broker))
	}
	if r.DeadLetters.N > 0 {
		parts = append(parts, fmt.Sprintf("%v dead in 10m", r.DeadLetters))
	}
	if r.LastError != "" {
		parts = append(parts, "error "+r.lastError(60))
	}
	return groupTrouble{r, strings.Join(parts, "; ")}
}

// summarizer gets the state of all groups, again and again. Failures take a request to each member, and
// reading the retries, so it keeps them for 10 s.
type summarizer struct {
	failures map[string]admin.Failures // by group
	until    time.Time
}

// summaries also warns about figures that come from slaves.
func (z *summarizer) summaries(ctx context.Context, c *call) (all []admin.GroupSummary, err error) {
	if time.Now().Before(z.until) {
		var lags []admin.GroupLag
		if lags, err = c.admin.Lags(ctx); err != nil { // they may no longer be complete
			*z = summarizer{}
		}
		all = rows(lags, func(l admin.GroupLag) admin.GroupSummary {
			return admin.GroupSummary{Lag: l, Failures: z.failures[l.Group]}
		})
	} else {
		all, err = c.admin.GroupSummaries(ctx)
		*z = summarizer{map[string]admin.Failures{}, time.Now().Add(10 * time.Second)}
		for _, s := range all {
			z.failures[s.Lag.Group] = s.Failures
		}
	}
	stale := slices.Concat(rows(all, func(s admin.GroupSummary) []string { return s.Lag.Stale })...)
	c.noteStale(slices.Compact(slices.Sorted(slices.Values(stale))))
	return all, err
}
