package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Failures says how often the handlers of a group fail. The lag does not show that, because a failed
// message leaves its queue to wait for a retry, or to become a dead letter.
type Failures struct {
	// Failed and Succeeded count attempts per minute, over the last minute or less. Members with
	// handlers report them; Java's up to 10 s late.
	Failed, Succeeded Count
	// Retries counts the failed messages that wait at the brokers for their next attempt. It is
	// not exact if hundreds of messages wait with one delay, or with POP.
	Retries Count
	// RecentDeadLetters counts those of the last 10 minutes, even if they were resent or discarded.
	RecentDeadLetters Count
	// LastError is that of the last failure in the past hour, at LastErrorAt. Only members of this SDK tell it.
	LastError   string
	LastErrorAt time.Time
	// Failing lists the topics of which all or nearly all messages fail, sorted. That takes at least
	// three messages that have failed for [DiagnoseOptions.StuckAfter]; Java's members are judged by their
	// last minute. It ends when messages succeed, when all members have been restarted, or 10 minutes after
	// the last dead letter.
	Failing []FailingTopic
	// Err says why brokers have not told all, so that Failing may be incomplete. It can be a missing permission.
	Err error
}

// FailingTopic is a topic of which a group fails to handle all or nearly all messages.
type FailingTopic struct {
	Topic   string
	For     time.Duration // at least; 0 if it is unknown
	Members []string      // the client ids of those that fail; empty if only the brokers show it
	Error   string        // the last one, or "" if it is unknown
}

// Count is a number that may be only a lower bound. The zero value is unknown.
type Count struct {
	N     int64
	Exact bool // otherwise the true number may be larger
}

// String returns "12" if the count is exact, "12+" for a lower bound, and "?" if nothing is known.
func (c Count) String() string {
	switch {
	case c.Exact:
		return strconv.FormatInt(c.N, 10)
	case c.N > 0:
		return strconv.FormatInt(c.N, 10) + "+"
	}
	return "?"
}

func (c *Count) add(o Count) { c.N, c.Exact = c.N+o.N, c.Exact && o.Exact }

// Summary describes the failures in a phrase for people, without their Error. The wording may change.
func (t FailingTopic) Summary() string {
	text := "all or nearly all recent messages of " + t.Topic + " have failed"
	if t.For >= time.Second {
		text += fmt.Sprintf(", the first at least %s ago", timetext.Short(t.For.Truncate(time.Second)))
	}
	return text
}

// GroupSummary is the state of a group in brief.
type GroupSummary struct {
	Lag      GroupLag
	Failures Failures
}

const (
	// failuresKept is the period of Failures.RecentDeadLetters.
	failuresKept = 10 * time.Minute
	// fewestFailing is how many messages must fail before that says something about the handler.
	fewestFailing = 3
	// summaryFailingAfter is the StuckAfter of a summary. By default it takes a third failure of a message.
	summaryFailingAfter = 30 * time.Second
	// summaryPatience is how long a summary waits for a member.
	summaryPatience = time.Second
)

// GroupSummaries is [Client.Lags] with the failures of each group, and has the same errors. It asks
// each member, but unlike [Client.Diagnoses] it does not judge queues, and waits at most a second for a member.
// A topic counts as failing after 30 s.
func (a *Client) GroupSummaries(ctx context.Context) ([]GroupSummary, error) {
	lags, lagErr := a.Lags(ctx)
	if len(lags) == 0 {
		return nil, lagErr
	}
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return nil, err
	}
	brokers, known := responsive(brokers, lags, lagErr), len(rt.Roster().Brokers())
	var silent sync.Map // client ids, and under "" the error of brokers; other groups do not wait for them again
	groups, _ := collect(ctx, lags, func(ctx context.Context, l GroupLag) ([]*failingGroup, error) {
		g := &failingGroup{lag: l}
		g.members, g.allMembers = a.askBriefly(ctx, rt, brokers, l.Group, &silent)
		return []*failingGroup{g}, nil
	})
	a.judgeFailures(ctx, brokers, groups, summaryFailingAfter)
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	all := make([]GroupSummary, len(groups))
	for i, g := range groups {
		all[i] = GroupSummary{g.lag, g.Failures}
	}
	return all, a.orNewlyMissing(ctx, "getting the lag of all groups", known, lagErr)
}

// askBriefly returns the members of a group, and whether those are all.
func (a *Client) askBriefly(ctx context.Context, rt *client.Runtime, brokers brokerSet, group string, silent *sync.Map) ([]memberState, bool) {
	if _, ok := silent.Load(""); ok {
		return nil, false
	}
	conns, err := connections(ctx, rt, brokers, group)
	if errors.Is(err, rocketmq.ErrTimeout) {
		silent.Store("", err)
	}
	members, _ := collect(ctx, conns, func(ctx context.Context, c Connection) ([]memberState, error) {
		done := a.takeTurn(ctx, c.ClientID)
		defer done()
		if _, ok := silent.Load(c.ClientID); ok {
			return []memberState{{Connection: c, Err: rocketmq.ErrTimeout}}, nil
		}
		ctx, cancel := context.WithTimeout(ctx, summaryPatience)
		defer cancel()
		m := askMember(ctx, rt, group, c, false)
		if m.Err != nil && ctx.Err() != nil {
			silent.Store(c.ClientID, m.Err)
		}
		return []memberState{m}, nil
	})
	return members, err == nil
}

// failingGroup is what is known about the failures of a group so far.
type failingGroup struct {
	Failures
	lag        GroupLag
	members    []memberState
	allMembers bool
	witnesses  []witness // the members that count their failures
	late       int64     // of Retries: those that have failed at least three times
	newest     newLetters
}

func (s *diagnosing) addFailures(ctx context.Context, all []*examination) {
	groups := make([]*failingGroup, len(all))
	for i, e := range all {
		groups[i] = &failingGroup{lag: e.Lag, members: e.members, allMembers: e.Err == nil}
	}
	s.a.judgeFailures(ctx, s.brokers, groups, s.StuckAfter)
	for i, e := range all {
		e.Failures = groups[i].Failures
	}
}

// judgeFailures sets the Failures of groups. brokers are those that have answered so far.
func (a *Client) judgeFailures(ctx context.Context, brokers brokerSet, groups []*failingGroup, after time.Duration) {
	rt, expected, err := a.allBrokers(ctx)
	if err != nil {
		for _, g := range groups {
			g.Err = err
		}
		return
	}
	countAtBrokers(ctx, rt, brokers, groups)
	_, _ = collect(ctx, groups, func(ctx context.Context, g *failingGroup) ([]struct{}, error) {
		if len(brokers) < len(expected) || len(g.lag.Stale) > 0 {
			g.Retries.Exact, g.RecentDeadLetters.Exact = false, false
			g.allMembers = g.allMembers && len(g.members) > 0 // a member joins all brokers of its topics
		}
		if g.lag.LiteParent != "" { // its members are not listed, and retry in place
			g.allMembers, g.Retries.Exact = false, false
		}
		if g.hearMembers(rt); g.LastError == "" {
			g.noteError(g.newest.reason, g.newest.last)
		}
		for _, topic := range g.topics() {
			t, failing := g.byStreaks(topic, after)
			if !failing {
				t, failing = g.byRates(ctx, rt, brokers, topic)
			}
			if !failing {
				t, failing = g.byCopies(ctx, a, brokers, topic, after)
			}
			if failing {
				t.Topic, t.Error = topic, cmp.Or(t.Error, g.LastError)
				g.Failing = append(g.Failing, t)
			}
		}
		return nil, nil
	})
}

// topics returns those that the group reads, without retries, sorted.
func (g *failingGroup) topics() (all []string) {
	for _, q := range g.lag.Queues {
		all = append(all, q.Queue.Topic)
	}
	for _, m := range g.members {
		for _, s := range m.Subscriptions {
			all = append(all, s.Topic)
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(topic string) bool { return wire.IsRetryTopic(topic) || isLightQueue(topic) })
}

func (g *failingGroup) noteError(text string, at time.Time) {
	if text != "" && at.After(g.LastErrorAt) && time.Since(at) < time.Hour {
		g.LastError, g.LastErrorAt = text, at
	}
}
