package client

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's brokers do not list the members behind a proxy. But since 5.1 they keep the subscription of a group's last
// pull or POP of each topic, with the time of that request as its version.

// ReadsKeptFor is how long brokers keep it by default.
const ReadsKeptFor = 10 * time.Minute

// PullTime is how long a broker is asked to hold a pull that finds no message.
const PullTime = 15 * time.Second

// PullsHeldFor is how long a broker may hold it, also after its member has stopped. Apache's checks every 5 s.
const PullsHeldFor = PullTime + 5*time.Second

// ReadsEvery is longer than any client's poll, so a group with a member reads each of its topics more often.
const ReadsEvery = 25 * time.Second

// LastSubscription returns the subscription of a group's listed members, or else the subscription of its last request
// for messages. It returns the zero value if the broker has neither.
func (r *Runtime) LastSubscription(ctx context.Context, addr, group, topic string) (wire.Subscription, error) {
	f, err := r.Call(ctx, addr, &wire.Command{Code: wire.ReqQuerySubscriptionByConsumer, Ext: &wire.GroupTopicRequest{Group: group, Topic: topic}})
	if err != nil {
		return wire.Subscription{}, err
	}
	d, err := wire.DecodeGroupSubscription(f.Body)
	if err != nil || d.Subscription == nil {
		return wire.Subscription{}, err
	}
	return *d.Subscription, nil
}

// LastRead returns when a group has last asked for one of some topics, by the broker's clock. It is zero if the broker
// does not know. Each POP counts as a request for its retry topic, too.
func (r *Runtime) LastRead(ctx context.Context, addr, group string, topics ...string) (last time.Time, err error) {
	for _, topic := range topics {
		s, err := r.LastSubscription(ctx, addr, group, topic)
		if err != nil {
			return time.Time{}, err
		}
		if at := time.UnixMilli(s.Version); s.Version > 0 && at.After(last) {
			last = at
		}
	}
	return last, nil
}
