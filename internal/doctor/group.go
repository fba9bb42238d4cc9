package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func (k *checkup) checkGroup(ctx context.Context, d admin.Diagnosis) {
	what := "group " + d.Lag.Group
	lite := d.Lag.LiteParent != "" // no member is listed, and it is normal that some names have none
	if !lite {
		k.unchecked(what, d.Err)
	}
	for _, m := range d.Members {
		k.unchecked(what+", member "+m.ClientID, m.Err)
	}
	if len(d.Lag.Stale) > 0 {
		k.unchecked("consumer groups", fmt.Errorf("only a slave of %s answers", strings.Join(d.Lag.Stale, ",")))
	}
	if lite {
		k.checkExpiry(ctx, d)
		return
	}
	k.checkQueues(d)
	k.checkPostponed(d)
	k.checkUnlisted(ctx, d)
	k.checkListedSessions(d)
	if k.unlisted[d.Lag.Group] == nil {
		k.checkAbsent(d)
	}
	k.checkFailures(d)
	k.checkClientIDs(d)
	k.checkSubscriptions(d)
	k.checkIdle(ctx, d)
	k.checkExpiry(ctx, d)
}

func (k *checkup) checkClientIDs(d admin.Diagnosis) {
	for _, m := range d.Members {
		if m.Duplicates > 0 && !m.Broadcasting && m.Mode != "pop" {
			k.add(Finding{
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
		var sides []string
		for _, filter := range slices.Sorted(maps.Keys(by)) {
			sides = append(sides, fmt.Sprintf("%s at %s such as %s", filter, count(len(by[filter]), "member"), by[filter][0]))
		}
		k.add(Finding{
			Kind: "different-subscriptions", Group: d.Lag.Group, Topic: topic,
			Problem: fmt.Sprintf("group %s holds up or misses messages of %s: %s", d.Lag.Group, topic, strings.Join(sides, "; ")),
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
	k.add(Finding{
		Kind: "idle-members", Group: d.Lag.Group, Topic: largest.Topic,
		Problem: fmt.Sprintf("group %s has %d members, but %s has only %s", d.Lag.Group, members, largest.Topic, count(queues, "queue")),
		Advice:  "Run fewer members, or add queues, which moves sharding keys to other queues:",
		Command: command("topic update", []string{largest.Topic}, "queues", (members+brokers-1)/brokers),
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
		k.add(Finding{
			Kind: "expiring-messages", Group: d.Lag.Group, Topic: q.Queue.Topic, Broker: broker,
			Problem: fmt.Sprintf("group %s has not read messages of %s that are %v old, and %s deletes them after %.0fh",
				d.Lag.Group, q.Queue.Topic, timetext.Short(q.Behind), broker, kept.Hours()),
			Advice:  "Let the group catch up. If the disk has room, keep messages longer, and put that into the broker's configuration file:",
			Command: command("cluster config set", []string{broker, fmt.Sprintf("fileReservedTime=%.0f", 2*max(kept, q.Behind).Hours())}),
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
