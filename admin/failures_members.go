package admin

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// witness is a member that counts the attempts of its handlers.
type witness struct {
	*memberState
	exact  bool                          // it has sent reports; those of others have only the counts, from their rates
	topics map[string]wire.FailureReport // by the name without the namespace
}

// hearMembers adds up what the members say.
func (g *failingGroup) hearMembers(rt *client.Runtime) {
	complete := g.allMembers
	for i := range g.members {
		m := &g.members[i]
		if m.popping() { // brokers do not tell which invisible messages have failed
			g.Retries.Exact = false
		}
		reports, exact := m.failureReports()
		if len(reports) == 0 {
			complete = false
			continue
		}
		w := witness{m, exact, map[string]wire.FailureReport{}}
		for _, r := range reports {
			w.topics[rt.Unwrap(r.Topic)] = r
			g.Failed.N, g.Succeeded.N = g.Failed.N+r.Failed, g.Succeeded.N+r.Succeeded
			g.noteError(r.Error, time.Now().Add(-millis(r.FailedAgo)))
		}
		g.witnesses = append(g.witnesses, w)
	}
	g.Failed.Exact, g.Succeeded.Exact = complete, complete
}

// failureReports returns none for a member that does not answer, or has no handlers.
func (m *memberState) failureReports() (all []wire.FailureReport, exact bool) {
	if text, ok := m.info.Properties[wire.InfoFailureReports]; ok {
		if all, err := wire.DecodeFailureReports(text); err == nil {
			return all, true
		}
	}
	if m.Mode == "pull" {
		return nil, false
	}
	perMinute := func(rate float64) int64 {
		if !(rate > 0 && rate < 1e12) {
			return 0
		}
		return max(int64(math.Round(60*rate)), 1)
	}
	for topic, s := range m.info.Status {
		all = append(all, wire.FailureReport{Topic: topic, Failed: perMinute(s.FailedTPS), Succeeded: perMinute(s.OKTPS)})
	}
	return all, false
}

// stillFailing is the age up to which a member's last failure counts, whatever others have done since.
const stillFailing = 10 * time.Second

// byStreaks judges a topic by the reports of this SDK's members.
func (g *failingGroup) byStreaks(topic string, after time.Duration) (t FailingTopic, failing bool) {
	newest := int64(math.MaxInt64)
	for _, w := range g.witnesses {
		r := w.topics[topic]
		if r.Streak == 0 || millis(r.StreakFor) < after {
			continue
		}
		// Its retries may have gone to another member, and have succeeded there.
		if millis(r.FailedAgo) > stillFailing && slices.ContainsFunc(g.witnesses, func(other witness) bool {
			o := other.topics[topic]
			return o.Streak == 0 && o.SucceededAgo > 0 && o.SucceededAgo < r.FailedAgo
		}) {
			continue
		}
		t.For, t.Members = max(t.For, millis(r.StreakFor)), append(t.Members, w.ClientID)
		if r.FailedAgo < newest {
			newest, t.Error = r.FailedAgo, r.Error
		}
	}
	return t, len(t.Members) > 0
}

// succeeds reports whether more than a tenth of a member's recent attempts for a topic have succeeded.
func (w witness) succeeds(group, topic string) bool {
	first, again := w.topics[topic], w.topics[wire.RetryTopic(group)]
	return 9*(first.Succeeded+again.Succeeded) > first.Failed+again.Failed
}

// byRates judges a topic by the last minute of Java's members. Rates do not tell for how long messages
// have failed, so it also needs a sign that retries do not help.
func (g *failingGroup) byRates(ctx context.Context, rt *client.Runtime, brokers brokerSet, topic string) (t FailingTopic, failing bool) {
	var failed, failedAgain int64
	var some witness
	for _, w := range g.witnesses {
		if w.succeeds(g.lag.Group, topic) {
			return t, false
		}
		failedAgain += w.topics[wire.RetryTopic(g.lag.Group)].Failed
		if n := w.topics[topic].Failed; n > 0 && !w.exact {
			some, failed, t.Members = w, failed+n, append(t.Members, w.ClientID)
		}
	}
	switch {
	case failed < fewestFailing:
		return t, false
	case some.Broadcasting: // Java's first rate is that of 10 s, in which one failure looks like six
		return t, failed >= 6*fewestFailing || some.info.Status[rt.Wrap(topic)].FailedCount >= fewestFailing
	case some.Ordered: // one message can account for all failures
		return t, g.RecentDeadLetters.N >= fewestFailing
	case some.popping():
		return t, g.popRetriesFail(ctx, rt, brokers, topic)
	}
	return t, g.late+g.RecentDeadLetters.N >= fewestFailing || g.Retries == Count{} && failedAgain >= fewestFailing
}
