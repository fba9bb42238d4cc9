package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// findingQueues is how long members may take to find a new queue, and to commit an offset there.
const findingQueues = time.Minute

// topicsOf returns the topics to which a group subscribes. Without a member, only its offsets tell them.
func topicsOf(d admin.Diagnosis) []string {
	var topics []string
	if len(d.Members) > 0 {
		for _, s := range d.Members[0].Subscriptions {
			topics = append(topics, s.Topic)
		}
		return topics
	}
	for _, q := range d.Lag.Queues {
		topics = append(topics, q.Queue.Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// checkUnread finds brokers at which a group reads nothing of a topic, although it does at
// others. They have no offsets of the group, so their messages are in no lag.
func (k *checkup) checkUnread(ctx context.Context, d admin.Diagnosis, r rocketmq.Route) {
	read := map[string]bool{}
	for _, q := range d.Lag.Queues {
		if q.Queue.Topic == r.Topic {
			read[q.Queue.Broker] = true
		}
	}
	broadcasting := len(d.Members) > 0 && d.Members[0].Broadcasting
	if len(read) == 0 || broadcasting || k.disabled[d.Lag.Group] || k.lagPartial {
		return
	}
	for _, q := range d.Queues {
		if q.Queue.Topic == r.Topic && q.Stuck { // it has a finding
			read[q.Queue.Broker] = true
		}
	}
	for _, q := range slices.CompactFunc(slices.Clone(r.Readable), func(a, b rocketmq.Queue) bool { return a.Broker == b.Broker }) {
		if !read[q.Broker] && !slices.Contains(d.Lag.Stale, q.Broker) {
			k.checkUnreadAt(ctx, d, r.Topic, q.Broker)
		}
	}
}

func (k *checkup) checkUnreadAt(ctx context.Context, d admin.Diagnosis, topic, broker string) {
	group := d.Lag.Group
	oldest, err := k.oldestAt(ctx, topic, broker)
	if k.optional("oldest messages of topic "+topic, err); oldest.IsZero() {
		return
	}
	f := Finding{
		Kind: "unread-broker", Group: group, Topic: topic, Broker: broker,
		Problem: fmt.Sprintf("group %s reads nothing of %s on %s, where messages are up to %s old; its lag leaves them out",
			group, topic, broker, timetext.Short(max(time.Since(oldest), 0))),
		Advice: "Check that the members' name servers list that broker, that they can reach it, and their allocation strategy.",
	}
	g, err := k.admin.Group(ctx, group)
	settings, _ := k.admin.BrokerConfig(ctx, broker) // without them the cause is not known
	owns := func(m admin.GroupMember) bool {
		return m.Err != nil || m.Mode != "push" || slices.ContainsFunc(m.Queues, func(q rocketmq.Queue) bool { return q.Topic == topic && q.Broker == broker })
	}
	switch {
	case err == nil && !slices.Contains(g.Brokers, broker) && settings["autoCreateSubscriptionGroup"] == "false":
		f.Advice, f.Command = "That broker lacks the group, and creates none by itself:", command("group create", []string{group})
	case len(d.Members) == 0 && time.Since(oldest) >= k.StuckAfter:
		f.Advice = "The group has no offset there, and no member is listed. Start its consumers. " +
			"Apache's clients and members over gRPC may skip what is waiting, unless you first reset each queue of that broker, as here:"
		f.Command = command("group reset", []string{group, topic}, "broker", broker, "queue", 0, "to", "earliest")
	case slices.ContainsFunc(d.Members, owns): // the queues are judged with their owner
		return
	case time.Since(oldest) < findingQueues+k.StuckAfter:
		k.Young++
		return
	}
	k.add(f)
}

// oldestAt returns when the oldest message of a topic at a broker was stored, or zero if there is none.
func (k *checkup) oldestAt(ctx context.Context, topic, broker string) (time.Time, error) {
	place := rocketmq.Queue{Topic: topic, Broker: broker}
	if at, known := k.oldest[place]; known {
		return at, nil
	}
	k.oldest[place] = time.Time{}
	for m, err := range k.admin.Read(ctx, topic, admin.Range{Broker: broker}) {
		if err == nil {
			k.oldest[place] = m.StoredAt
		} else if !errors.Is(err, rocketmq.ErrNotFound) {
			return time.Time{}, err
		}
		break
	}
	return k.oldest[place], nil
}
