package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A group without an offset in a queue starts at its end, unless a member finds out that the queue was added. Members
// over gRPC and Apache's clients cannot. So the groups of a topic get the offset 0 in a queue before it takes messages.

const notStartedInAdded = "groups have no offsets in added queues; members over gRPC and Apache's clients may miss their first messages"

// StartGroup gives a group the offset of the earliest message in each queue of a topic in which it has no offset. Other
// offsets do not move. Consumers do that by themselves, except at a port that only has gRPC: there the proxy
// starts a new group near the end of the topic. Members then ignore their consumer.StartFrom.
func (a *Client) StartGroup(ctx context.Context, group, topic string) error {
	if err := wire.ValidateGroup(group); err != nil {
		return invalid("%w", err)
	}
	rt, route, err := a.directRoute(ctx, topic, "starting a group")
	if err != nil {
		return err
	}
	_, err = onMasters(ctx, rt, "starting group "+group+" in topic "+topic, brokersOf(route), func(ctx context.Context, broker, addr string) ([]client.Queue, error) {
		hosted := slices.DeleteFunc(slices.Clone(route.Readable), func(q client.Queue) bool { return route.Host(q.Broker, q.ID) != broker })
		return collectCommits(ctx, hosted, func(ctx context.Context, q client.Queue) ([]client.Queue, error) {
			queue := queueAt(rt, client.Place{Addr: addr, Broker: broker, Group: rt.Wrap(group), Topic: route.Topic, ID: q.ID})
			first, err := queue.Position(ctx, rocketmq.Earliest())
			if err == nil {
				err = startQueue(ctx, queue, first)
			}
			if err != nil {
				return nil, err
			}
			return []client.Queue{q}, nil
		})
	})
	return err
}

// startQueue commits an offset, unless the group has one in the queue.
func startQueue(ctx context.Context, queue offset.Queue, first int64) error {
	committed, err := queue.Committed(ctx) // Apache's brokers store any offset, so look immediately before.
	if err != nil || committed.State == offset.Stored {
		return err
	}
	return queue.CommitForward(ctx, first)
}

// groupsOfTopic returns the groups that a broker knows as readers of a topic, with or without offsets.
func groupsOfTopic(ctx context.Context, rt *client.Runtime, addr, topic string) ([]string, error) {
	list, err := query(ctx, rt, addr, wire.ReqQueryTopicConsumeByWho, &wire.TopicRequest{Topic: topic}, wire.DecodeGroupList)
	return slices.DeleteFunc(list.Groups, func(name string) bool {
		return wire.IsBuiltinGroup(name) || wire.IsSystemGroup(name) || name == topic && !mayExist(ctx, rt, addr, name)
	}), err
}

// startedGroups returns the groups that have an offset in one of a topic's queues at a broker.
func startedGroups(ctx context.Context, rt *client.Runtime, addr, topic string, queues int32) ([]string, error) {
	groups, err := groupsOfTopic(ctx, rt, addr, topic)
	if err != nil {
		return nil, err
	}
	return collectAll(ctx, groups, func(ctx context.Context, group string) ([]string, error) {
		for id := range queues {
			committed, err := queueAt(rt, client.Place{Addr: addr, Group: group, Topic: topic, ID: id}).Committed(ctx)
			if err != nil {
				return nil, fmt.Errorf("group %s: %w", group, err)
			}
			if committed.State == offset.Stored {
				return []string{group}, nil
			}
		}
		return nil, nil
	})
}

// commitZeros gives groups the offset 0 in those queues from first to before end in which they have none.
func commitZeros(ctx context.Context, rt *client.Runtime, addr, topic string, groups []string, first, end int32) error {
	var ids []int32
	for id := first; id < end; id++ {
		ids = append(ids, id)
	}
	_, err := collectAll(ctx, groups, func(ctx context.Context, group string) ([]string, error) {
		_, err := collectCommits(ctx, ids, func(ctx context.Context, id int32) ([]int32, error) {
			return []int32{id}, startQueue(ctx, queueAt(rt, client.Place{Addr: addr, Group: group, Topic: topic, ID: id}), 0)
		})
		if err != nil {
			return nil, fmt.Errorf("group %s: %w", group, err)
		}
		return nil, nil
	})
	return err
}

// prepareAddedQueues is called before a broker's topic has more readable queues than before. It only warns, because
// a user who may change a topic need not have permissions for its groups.
func (a *Client) prepareAddedQueues(ctx context.Context, rt *client.Runtime, addr string, cfg wire.TopicConfig, before int32) {
	if cfg.ReadQueues <= before {
		return
	}
	groups, err := startedGroups(ctx, rt, addr, cfg.Name, before)
	err = errors.Join(err, commitZeros(ctx, rt, addr, cfg.Name, groups, before, cfg.ReadQueues))
	if err != nil && ctx.Err() == nil {
		a.h.Logger.Warn(notStartedInAdded, "topic", rt.Unwrap(cfg.Name), "addr", addr, "err", err)
	}
}

// readers has the groups of a topic, each with the address of a broker at which it has offsets.
type readers map[string]string

// readersElsewhere returns the groups of a topic that a broker is about to get.
func (a *Client) readersElsewhere(ctx context.Context, rt *client.Runtime, route *client.Route) readers {
	type reader struct{ group, addr string }
	found, err := onMasters(ctx, rt, "listing the groups of topic "+route.Topic, brokersOf(route), func(ctx context.Context, broker, addr string) ([]reader, error) {
		var queues int32
		for _, q := range route.Readable {
			if q.Broker == broker {
				queues = max(queues, q.ID+1)
			}
		}
		groups, err := startedGroups(ctx, rt, addr, route.Topic, queues)
		all := make([]reader, len(groups))
		for i, group := range groups {
			all[i] = reader{group, addr}
		}
		return all, err
	})
	if err != nil && ctx.Err() == nil {
		a.h.Logger.Warn(notStartedInAdded, "topic", rt.Unwrap(route.Topic), "err", err)
	}
	all := make(readers)
	for _, r := range found {
		all[r.group] = r.addr
	}
	return all
}

// createForReaders creates a topic at a further broker. Brokers only take offsets in a topic that they have, so it
// gets its queues to write last.
func (a *Client) createForReaders(ctx context.Context, rt *client.Runtime, addr string, cfg wire.TopicConfig, attrs map[string]string, all readers) error {
	closed := cfg
	closed.WriteQueues = 0
	if err := putTopic(ctx, rt, addr, closed, attrs); err != nil {
		return err
	}
	groups, err := copyGroups(ctx, rt, addr, all)
	if err = errors.Join(err, commitZeros(ctx, rt, addr, cfg.Name, groups, 0, cfg.ReadQueues)); err != nil {
		a.h.Logger.Warn(notStartedInAdded, "topic", rt.Unwrap(cfg.Name), "addr", addr, "err", err)
	}
	if err := putTopic(context.WithoutCancel(ctx), rt, addr, cfg, nil); err != nil {
		return fmt.Errorf("the topic has no queues to write yet; create it again with %d queues: %w", cfg.WriteQueues, err)
	}
	return nil
}

// copyGroups gives a broker the settings of the groups that it lacks. It returns the names of all groups, also with an error.
func copyGroups(ctx context.Context, rt *client.Runtime, addr string, all readers) (names []string, failure error) {
	settings := make(map[string]map[string]wire.SubscriptionGroup) // by address
	find := func(addr, name string) (wire.SubscriptionGroup, bool) {
		if _, asked := settings[addr]; !asked {
			var err error
			settings[addr], err = groupsAt(ctx, rt, addr)
			failure = cmp.Or(failure, err)
		}
		g, found := settings[addr][name]
		return g, found
	}
	for name, from := range all {
		names = append(names, name)
		if _, found := find(addr, name); found || settings[addr] == nil {
			continue
		}
		if g, found := find(from, name); found {
			g.Attributes = signedChanges(nil, g.Attributes)
			_, err := request(ctx, rt, addr, &wire.Command{Code: wire.ReqUpdateAndCreateSubscriptiongroup, Body: g.AppendJSON(nil)})
			failure = cmp.Or(failure, err)
		}
	}
	return names, failure
}

// collectAll is like collect, but goes on after an error, so that one group does not keep the others from their offsets.
func collectAll(ctx context.Context, groups []string, f func(context.Context, string) ([]string, error)) ([]string, error) {
	type result struct {
		names []string
		err   error
	}
	results, err := collect(ctx, groups, func(ctx context.Context, group string) ([]result, error) {
		names, err := f(ctx, group)
		return []result{{names, err}}, nil
	})
	var all []string
	for _, r := range results {
		all = append(all, r.names...)
		err = cmp.Or(err, r.err)
	}
	return all, err
}
