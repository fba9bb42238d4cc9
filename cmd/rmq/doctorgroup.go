package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func (k *checkup) checkGroup(ctx context.Context, d admin.Diagnosis) {
	what := "group " + d.Lag.Group
	k.unchecked(what, d.Err)
	for _, m := range d.Members {
		k.unchecked(what+", member "+m.ClientID, m.Err)
	}
	if len(d.Lag.Stale) > 0 {
		k.unchecked("consumer groups", fmt.Errorf("only a slave of %s answers", words(d.Lag.Stale)))
	}
	k.checkQueues(d)
	k.checkAbsent(d)
	k.checkClientIDs(d)
	k.checkSubscriptions(d)
	k.checkIdle(ctx, d)
	k.checkExpiry(ctx, d)
}

func (k *checkup) checkQueues(d admin.Diagnosis) {
	silent := d.Err != nil || slices.ContainsFunc(d.Members, func(m admin.GroupMember) bool { return m.Err != nil })
	for _, q := range d.Queues {
		switch {
		case q.Reason == admin.StuckNoMember, k.disabled[d.Lag.Group], k.unreadable[q.Queue]:
		case q.Stuck:
			k.Findings = append(k.Findings, k.stuckFinding(d, q))
		case q.Reason == admin.StuckUnknown && !silent:
			k.unchecked("group "+d.Lag.Group+", topic "+q.Queue.Topic, errors.New(q.Error))
		case q.For >= noticeable || failing(q):
			k.young++
		}
	}
}

func (k *checkup) stuckFinding(d admin.Diagnosis, q admin.QueueDiagnosis) finding {
	group := d.Lag.Group
	f := finding{
		Kind: "stuck-queue", Group: group, Topic: q.Queue.Topic, Broker: q.Queue.Broker, Queue: &q.Queue.ID, queueState: newQueueState(q),
		Problem: fmt.Sprintf("group %s, queue %d of %s on %s, for %v: %s", group, q.Queue.ID, q.Queue.Topic, q.Queue.Broker, millis(q.For), q.Summary()),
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
	f.Command = k.commandLine("msg skip", []string{group, f.Topic}, "broker", f.Broker, "queue", q.Queue.ID, "offset", q.Message.Offset)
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
		k.young += queues
		return
	}
	f := finding{
		Kind: "no-members", Group: d.Lag.Group, Advice: "Start its consumers.",
		Problem: fmt.Sprintf("group %s has a lag of %d, and no member that would consume it is online", d.Lag.Group, waiting),
	}
	if len(d.Members) == 0 {
		f.Advice, f.Command = f.Advice+" Only if the group is no longer needed:", k.commandLine("group delete", []string{f.Group})
	}
	k.Findings = append(k.Findings, f)
}

func (k *checkup) checkClientIDs(d admin.Diagnosis) {
	for _, m := range d.Members {
		if m.Duplicates > 0 && !m.Broadcasting && m.Mode != "pop" {
			k.Findings = append(k.Findings, finding{
				Kind: "shared-client-id", Group: d.Lag.Group,
				Problem: fmt.Sprintf("%d members of group %s have the client id %s, so they take the same queues", m.Duplicates+1, d.Lag.Group, m.ClientID),
				Advice:  "Give each process its own instance name. If there is only one, the broker drops its old connection within two minutes.",
			})
		}
	}
}

func (k *checkup) checkSubscriptions(d admin.Diagnosis) {
	i := slices.IndexFunc(d.Members, func(m admin.GroupMember) bool { return len(m.Conflicts) > 0 })
	if i < 0 {
		return
	}
	for _, topic := range d.Members[i].Conflicts {
		by := map[string][]string{}
		for _, m := range d.Members {
			filter := "no subscription"
			if s := subscriptionTo(m, topic); s != nil {
				filter = strconv.Quote(s.Filter)
			}
			if m.Err == nil {
				by[filter] = append(by[filter], m.ClientID)
			}
		}
		sides := rows(slices.Sorted(maps.Keys(by)), func(filter string) string {
			return fmt.Sprintf("%s at %s such as %s", filter, count(len(by[filter]), "member"), by[filter][0])
		})
		k.Findings = append(k.Findings, finding{
			Kind: "different-subscriptions", Group: d.Lag.Group, Topic: topic,
			Problem: fmt.Sprintf("group %s misses messages of %s: %s", d.Lag.Group, topic, strings.Join(sides, "; ")),
			Advice:  "Give all members the same subscriptions, or use several groups.",
		})
	}
}

func subscriptionTo(m admin.GroupMember, topic string) *admin.Subscription {
	if i := slices.IndexFunc(m.Subscriptions, func(s admin.Subscription) bool { return s.Topic == topic }); i >= 0 {
		return &m.Subscriptions[i]
	}
	return nil
}

// checkIdle finds a group with a member that has no queue, because its largest topic has too few.
func (k *checkup) checkIdle(ctx context.Context, d admin.Diagnosis) {
	i := slices.IndexFunc(d.Members, func(m admin.GroupMember) bool {
		return m.Err == nil && m.Mode != "pop" && !m.Broadcasting && len(m.Conflicts) == 0 &&
			!slices.ContainsFunc(m.Queues, func(q rocketmq.Queue) bool { return !wire.IsRetryTopic(q.Topic) })
	})
	if i < 0 || len(d.Members) < 2 {
		return
	}
	var largest rocketmq.Route
	for _, s := range d.Members[i].Subscriptions {
		route, err := k.admin.Route(ctx, s.Topic)
		if err != nil {
			k.unchecked("group "+d.Lag.Group+", topic "+s.Topic, err)
			return
		}
		if len(route.Readable) > len(largest.Readable) {
			largest = route
		}
	}
	members, queues, brokers := len(d.Members), len(largest.Readable), len(largest.Brokers)
	if queues == 0 || members <= queues {
		return
	}
	k.Findings = append(k.Findings, finding{
		Kind: "idle-members", Group: d.Lag.Group, Topic: largest.Topic,
		Problem: fmt.Sprintf("group %s has %d members, but %s has only %s", d.Lag.Group, members, largest.Topic, count(queues, "queue")),
		Advice:  "Run fewer members, or add queues, which moves sharding keys to other queues:",
		Command: k.commandLine("topic update", []string{largest.Topic}, "queues", (members+brokers-1)/brokers),
	})
}

// expiryShare is the part of a broker's retention after which an unread message is reported.
const expiryShare = 0.8

func (k *checkup) checkExpiry(ctx context.Context, d admin.Diagnosis) {
	oldest := map[string]admin.QueueLag{}
	for _, q := range d.Lag.Queues {
		if q.Behind > oldest[q.Queue.Broker].Behind {
			oldest[q.Queue.Broker] = q
		}
	}
	for _, broker := range slices.Sorted(maps.Keys(oldest)) {
		q := oldest[broker]
		if q.Behind.Hours() < expiryShare { // no broker keeps messages for less than an hour
			continue
		}
		kept := k.retentionOf(ctx, broker)
		if kept == 0 || q.Behind.Hours() < expiryShare*kept.Hours() {
			continue
		}
		k.Findings = append(k.Findings, finding{
			Kind: "expiring-messages", Group: d.Lag.Group, Topic: q.Queue.Topic, Broker: broker,
			Problem: fmt.Sprintf("group %s has not read messages of %s that are %v old, and %s deletes them after %.0fh",
				d.Lag.Group, q.Queue.Topic, millis(q.Behind), broker, kept.Hours()),
			Advice:  "Let the group catch up. If the disk has room, keep messages longer, and put that into the broker's configuration file:",
			Command: k.commandLine("cluster config set", []string{broker, fmt.Sprintf("fileReservedTime=%.0f", 2*max(kept, q.Behind).Hours())}),
		})
	}
}

func (k *checkup) retentionOf(ctx context.Context, broker string) time.Duration {
	if _, asked := k.retention[broker]; !asked {
		settings, err := k.admin.BrokerConfig(ctx, broker)
		hours := 0
		if err == nil {
			hours, err = strconv.Atoi(settings["fileReservedTime"])
		}
		k.unchecked("expiry of messages on "+broker, err)
		k.retention[broker] = time.Duration(hours) * time.Hour
	}
	return k.retention[broker]
}
