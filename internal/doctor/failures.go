package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// checkFailures finds topics of which all messages fail. They leave their queues, so there is no lag.
func (k *checkup) checkFailures(d admin.Diagnosis) {
	f := d.Failures
	k.optional("retries and dead letters", f.Err)
	for _, t := range f.Failing {
		if slices.ContainsFunc(d.Queues, func(q admin.QueueDiagnosis) bool {
			return q.Stuck && q.Queue.Topic == t.Topic && q.Reason == rocketmq.StuckSuspended
		}) {
			continue
		}
		found := Finding{
			Kind: "failing-group", Group: d.Lag.Group, Topic: t.Topic, Problem: "group " + d.Lag.Group,
			Advice: "Repair the handler or what it depends on. This finding ends when messages succeed.",
		}
		if n := len(t.Members); n > 0 && n < len(d.Members) {
			found.Problem += fmt.Sprintf(", at %d of %d members such as %s", n, len(d.Members), t.Members[0])
		}
		found.Problem += fmt.Sprintf(": %s (failures per minute: %v, waiting retries: %v, dead letters in 10 minutes: %v)",
			t.Summary(), f.Failed, f.Retries, f.RecentDeadLetters)
		if t.Error != "" {
			found.Cause = errors.New(t.Error)
		} else {
			found.Advice = "The error is in the members' logs. " + found.Advice
		}
		switch {
		case len(d.Members) > 0 && d.Members[0].Broadcasting:
			found.Advice += " Broadcasting has no dead letters, so the messages that a member gives up on are lost to it."
		case f.RecentDeadLetters.N > 0:
			found.Advice += " After the repair, deliver the dead letters again:"
			found.Command = command("dlq resend", []string{d.Lag.Group}, "all", true)
		}
		k.add(found)
	}
}

// optional is like unchecked, for a check that needs more permissions than the others. Users who lack
// them must still be able to get the exit code 0.
func (k *checkup) optional(what string, err error) {
	if !onlyBecauseOf(err, rocketmq.ErrNoPermission) {
		k.unchecked(what, err)
	} else if kind, _, _ := strings.Cut(what, " of "); !slices.Contains(k.Denied, kind) {
		k.Denied = append(k.Denied, kind)
	}
}
