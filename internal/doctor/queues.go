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

const crashAdvice = `If members crash soon after each start, see "A message ends the process" in the guide to troubleshooting.`

// Failing reports whether a message that has failed holds up a queue, for however short a time.
func Failing(q admin.QueueDiagnosis) bool {
	return q.Reason == rocketmq.StuckSuspended && q.Message != nil
}

func (k *checkup) checkQueues(d admin.Diagnosis) {
	silent := d.Err != nil || slices.ContainsFunc(d.Members, func(m admin.GroupMember) bool { return m.Err != nil })
	for _, q := range d.Queues {
		switch {
		case q.Reason == admin.StuckBeyondEnd:
			k.add(beyondEndFinding(d, q))
		case q.Reason == admin.StuckNoMember, q.Reason == rocketmq.StuckPostponed, k.disabled[d.Lag.Group], k.unreadable[q.Queue]:
		case q.Reason == rocketmq.StuckBroker && slices.Contains(d.Lag.Stale, q.Queue.Broker):
			k.masterOut(q)
		case q.Stuck:
			k.add(stuckFinding(d, q))
		case q.Reason == admin.StuckHot:
			k.add(hotFinding(d, q))
		case q.Reason == admin.StuckUnknown && q.Owner != "":
			k.unchecked(placeOf(d, q), errors.New(q.Error))
		case q.Reason == admin.StuckUnknown && !silent:
			k.unchecked("group "+d.Lag.Group+", topic "+q.Queue.Topic, errors.New(q.Error))
		case q.For >= Noticeable || Failing(q):
			k.Young++
		}
	}
}

// masterOut explains the queues that stand still because only a slave answers, once for each broker. The
// checks of the cluster say more.
func (k *checkup) masterOut(q admin.QueueDiagnosis) {
	const kind = "no-master"
	switch broker := q.Queue.Broker; {
	case !q.Stuck:
		k.Young++
	case k.Group != "" && !k.noted[kind+broker]:
		k.noted[kind+broker] = true
		k.add(Finding{
			Kind: kind, Broker: broker, Problem: "only a slave of " + broker + " answers, and the group cannot read from it",
			Cause: errors.New(q.Error), Advice: "Start the master. rmq doctor without a group says more.",
		})
	}
}

func placeOf(d admin.Diagnosis, q admin.QueueDiagnosis) string {
	return fmt.Sprintf("group %s, queue %d of %s on %s", d.Lag.Group, q.Queue.ID, q.Queue.Topic, q.Queue.Broker)
}

func queueFinding(kind string, d admin.Diagnosis, q admin.QueueDiagnosis) Finding {
	place := placeOf(d, q)
	if q.For > 0 {
		place += fmt.Sprintf(", for %v", timetext.Short(q.For))
	}
	return Finding{Kind: kind, Group: d.Lag.Group, Topic: q.Queue.Topic, Broker: q.Queue.Broker, Queue: &q, Problem: place + ": " + q.Summary()}
}

// beyondEndFinding goes back to the start, because nothing tells which of the messages the group has had.
func beyondEndFinding(d admin.Diagnosis, q admin.QueueDiagnosis) Finding {
	f := queueFinding("offset-beyond-end", d, q)
	f.Advice = "The topic was created again, the broker has lost messages, or the offset was set wrongly. Consumers will jump over " +
		"what the queue has. Read it from its start, which may repeat messages, or from a time before that happened:"
	f.Command = command("group reset", []string{f.Group, f.Topic}, "broker", f.Broker, "queue", q.Queue.ID, "to", "earliest")
	return f
}

func hotFinding(d admin.Diagnosis, q admin.QueueDiagnosis) Finding {
	f := queueFinding("hot-queue", d, q)
	f.Advice = "Its messages are handled one after another, so more members or threads do not help. " +
		"Make the handler faster, let it take batches, or spread the keys over the queues. consumer.ByKey handles different keys at once."
	if q.HotKey != "" {
		f.Advice = "The messages of a key are handled one after another, so more members, threads or queues do not help. " +
			"Make the handler faster, let it take batches, or split the key where its order does not matter."
	}
	return f
}

func stuckFinding(d admin.Diagnosis, q admin.QueueDiagnosis) Finding {
	f := queueFinding("stuck-queue", d, q)
	f.Advice = cmp.Or(map[rocketmq.StuckReason]string{
		rocketmq.StuckLock:           "A lock expires 60 s after its holder has stopped. If this lasts longer, stop the process that still renews it. " + crashAdvice,
		rocketmq.StuckEarlierHandler: "Restart the owner, and make its handler return when its context ends.",
		rocketmq.StuckRetry:          "Check the brokers, and that the group may send to its retry and dead-letter topics.",
		rocketmq.StuckSuspended:      "Remove the cause of the failure. The owner keeps retrying, and its log names the messages.",
		rocketmq.StuckRate:           "Raise the rate limit of the subscription.",
		rocketmq.StuckNoFreeHandler:  "Repair the owner's other queues, or raise its concurrency.",
		rocketmq.StuckFilter:         "Finish the deployment, or stop the members whose filter is not the group's.",
		rocketmq.StuckBroker:         "Check that the owner can reach the broker, and that the group is enabled and may read the topic.",
		admin.StuckPaused:            "Resume the topic in the application.",
		admin.StuckNoOwner: "Members take up to a minute to find a queue that was just added or made readable. " +
			"If this lasts, give all of them the same subscriptions and allocation strategy, and distinct client ids.",
	}[q.Reason], "Look at the owner's log and threads, or restart it.")
	if q.Reason == rocketmq.StuckLock {
		f.Kind = "stale-lock"
	}
	if q.Reason == rocketmq.StuckSuspended && len(d.Members) > 0 && d.Members[0].Broadcasting {
		f.Advice += " Other members may be stuck, too. To go past such a message, use rmq group reset with --queue and --to."
	}
	if q.Message == nil || q.Reason == rocketmq.StuckRetry || d.Members[0].Broadcasting {
		return f
	}
	f.Advice = "Remove the cause of the failure, or make the message a dead letter and go on:"
	if q.Reason != rocketmq.StuckSuspended {
		f.Advice = "Restart the owner to try again, or make the message a dead letter:"
	}
	if q.Reason == rocketmq.StuckHandler && q.Lag > 1 && !d.Members[0].Ordered && d.Members[0].Mode != "pop" {
		f.Advice = fmt.Sprintf("Restart the owner to try again, or make the message a dead letter. A kill repeats up to %s:", count(q.Lag-1, "later message"))
	}
	f.Command = command("msg skip", []string{f.Group, f.Topic}, "broker", f.Broker, "queue", q.Queue.ID, "offset", q.Message.Offset)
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
		Kind: "no-members", Group: d.Lag.Group,
		Advice:  "Start its consumers. " + crashAdvice,
		Problem: fmt.Sprintf("group %s has a lag of %d, and no member that would consume it is online", d.Lag.Group, waiting),
	}
	if len(d.Members) == 0 {
		change := command("group change-protocol", []string{f.Group}, "to", "grpc").Line()
		f.Advice += " If they change to gRPC, run " + change + " first, or a broker may skip this lag."
		f.Advice, f.Command = f.Advice+" Only if the group is no longer needed:", command("group delete", []string{f.Group})
	}
	k.add(f)
}
