package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// Noticeable is how long a queue stands still before its cause is shown.
const Noticeable = 3 * time.Second

// Failing reports whether a message that has failed holds up a queue, for however short a time.
func Failing(q admin.QueueDiagnosis) bool {
	return q.Reason == rocketmq.StuckSuspended && q.Message != nil
}

func (k *checkup) checkQueues(d admin.Diagnosis) {
	silent := d.Err != nil || slices.ContainsFunc(d.Members, func(m admin.GroupMember) bool { return m.Err != nil })
	for _, q := range d.Queues {
		switch {
		case q.Reason == admin.StuckNoMember, k.disabled[d.Lag.Group], k.unreadable[q.Queue]:
		case q.Stuck:
			k.add(k.stuckFinding(d, q))
		case q.Reason == admin.StuckUnknown && !silent:
			k.unchecked("group "+d.Lag.Group+", topic "+q.Queue.Topic, errors.New(q.Error))
		case q.For >= Noticeable || Failing(q):
			k.Young++
		}
	}
}

func (k *checkup) stuckFinding(d admin.Diagnosis, q admin.QueueDiagnosis) Finding {
	group := d.Lag.Group
	f := Finding{
		Kind: "stuck-queue", Group: group, Topic: q.Queue.Topic, Broker: q.Queue.Broker, Queue: &q,
		Problem: fmt.Sprintf("group %s, queue %d of %s on %s, for %v: %s", group, q.Queue.ID, q.Queue.Topic, q.Queue.Broker, timetext.Short(q.For), q.Summary()),
	}
	f.Advice = cmp.Or(map[rocketmq.StuckReason]string{
		rocketmq.StuckLock:           "A lock expires 60 s after its holder has stopped. If this lasts longer, stop the process that still renews it.",
		rocketmq.StuckEarlierHandler: "Restart the owner, and make its handler return when its context ends.",
		rocketmq.StuckRetry:          "Check the brokers, and that the group may send to its retry and dead-letter topics.",
		rocketmq.StuckRate:           "Raise the rate limit of the subscription.",
		rocketmq.StuckNoFreeHandler:  "Repair the owner's other queues, or raise its concurrency.",
		rocketmq.StuckBroker:         "Check that the owner can reach the broker, and that the group is enabled and may read the topic.",
		admin.StuckPaused:            "Resume the topic in the application.",
		admin.StuckNoOwner:           "Give all members the same subscriptions and allocation strategy, and distinct client ids.",
	}[q.Reason], "Look at the owner's log and threads, or restart it.")
	if q.Reason == rocketmq.StuckLock {
		f.Kind = "stale-lock"
	}
	if q.Message == nil || q.Reason == rocketmq.StuckRetry || d.Members[0].Broadcasting {
		return f
	}
	f.Advice = "Remove the cause of the failure, or make the message a dead letter and go on:"
	if q.Reason != rocketmq.StuckSuspended {
		f.Advice = "Restart the owner to try again, or make the message a dead letter:"
	}
	f.Command = command("msg skip", []string{group, f.Topic}, "broker", f.Broker, "queue", q.Queue.ID, "offset", q.Message.Offset)
	return f
}

// checkAbsent finds messages that wait for a member.
func (k *checkup) checkAbsent(d admin.Diagnosis) {
	waiting, queues, overdue := int64(0), 0, false
	for _, q := range d.Queues {
		if q.Reason == admin.StuckNoMember {
			waiting, queues, overdue = waiting+q.Lag, queues+1, overdue || q.Stuck || q.Behind == 0
		}
	}
	if !overdue {
		k.Young += queues
		return
	}
	f := Finding{
		Kind: "no-members", Group: d.Lag.Group, Advice: "Start its consumers.",
		Problem: fmt.Sprintf("group %s has a lag of %d, and no member that would consume it is online", d.Lag.Group, waiting),
	}
	if len(d.Members) == 0 {
		f.Advice, f.Command = f.Advice+" Only if the group is no longer needed:", command("group delete", []string{f.Group})
	}
	k.add(f)
}
