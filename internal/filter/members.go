package filter

import (
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Members of a consumer group share its messages on the assumption that all of them have
// the same subscriptions and different client ids. Otherwise messages wait, are lost or are
// handled twice, without an error. Brokers and consumers log these warnings.
const (
	SameClientID = "two members of a consumer group have the same client id, so both handle the same messages; " +
		"give each client its own instance name, or none"
	DifferentSubscriptions = "members of a consumer group have different subscriptions, so some messages wait or are skipped; " +
		"give all members the same subscriptions, or use several groups"
	DifferentModels = "some members of a consumer group broadcast and some do not, so messages are lost or repeated; " +
		"use one group for each"
)

// Subscriptions are the subscriptions of one member: expressions by topic, in the form of
// [Normalize]. Retry topics are left out because not all kinds of consumers have one.
type Subscriptions map[string]string

// SubscriptionsOf returns the subscriptions of a heartbeat.
func SubscriptionsOf(list []wire.Subscription) Subscriptions {
	s := make(Subscriptions, len(list))
	for _, x := range list {
		if !wire.IsRetryTopic(x.Topic) {
			s[x.Topic] = Normalize(x.ExprType, x.Expr)
		}
	}
	return s
}

// Difference returns a topic to which two members subscribe differently, "" if there is
// none. missing is true if one of them does not subscribe to it at all; that is only
// returned if there is no other difference.
func (s Subscriptions) Difference(other Subscriptions) (topic string, missing bool) {
	if maps.Equal(s, other) {
		return "", false
	}
	topics := slices.AppendSeq(slices.Collect(maps.Keys(s)), maps.Keys(other))
	slices.Sort(topics)
	for _, t := range slices.Compact(topics) {
		ours, a := s[t]
		theirs, b := other[t]
		switch {
		case a && b && ours != theirs:
			return t, false
		case a != b && !missing:
			topic, missing = t, true
		}
	}
	return topic, missing
}
