package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq"
)

// SkipBacklog moves the offsets of a group to the end of a topic, so that it only receives
// new messages and pending retries. Unlike [Client.ResetOffset], it fails with
// [rocketmq.ErrNotFound] if the group does not consume the topic.
func (a *Client) SkipBacklog(ctx context.Context, group, topic string) ([]QueueOffset, error) {
	if err := a.checkConsumes(ctx, group, topic); err != nil {
		return nil, err
	}
	return a.ResetOffset(ctx, group, topic, rocketmq.StrictLatest())
}

func (a *Client) checkConsumes(ctx context.Context, group, topic string) error {
	groups, err := a.TopicGroups(ctx, topic)
	if len(groups) > 0 && slices.Contains(groups, a.h.Runtime.Unwrap(group)) {
		return nil
	}
	subscribed, asking := a.subscribes(ctx, group, topic)
	if subscribed {
		return nil
	}
	return cmp.Or(flatten(err), flatten(asking), notFound("group %s does not consume topic %s", group, topic))
}

// subscribes reports whether a broker knows of a member that subscribes to the topic. Apache 5.3 may
// not list a broadcasting group among those of its topics.
func (a *Client) subscribes(ctx context.Context, group, topic string) (bool, error) {
	rt, brokers, err := a.memberHolders(ctx, group)
	if err != nil {
		return false, err
	}
	found, err := gather(ctx, "listing members of group "+group, brokers, func(ctx context.Context, _, addr string) ([]bool, error) {
		d, err := connectionsAt(ctx, rt, addr, group)
		_, ok := d.Subscriptions[rt.Wrap(topic)]
		return []bool{ok}, err
	})
	return slices.Contains(found, true), err
}

// CloneOffset copies the offsets in a topic from one group to another, and returns
// them. It works like [Client.ResetOffset] with an offset for each queue. Queues in which the
// source has no offset are left alone.
func (a *Client) CloneOffset(ctx context.Context, from, to, topic string) ([]QueueOffset, error) {
	if err := a.checkConsumes(ctx, from, topic); err != nil {
		return nil, err
	}
	return a.reset(ctx, to, topic, nil, func(ctx context.Context, s *resetting, broker, addr string, ids []int32) error {
		if err := a.refuseLite(ctx, s.rt, addr, from, liteOffsets); err != nil {
			return err
		}
		done, err := collectCommits(ctx, ids, func(ctx context.Context, id int32) ([]QueueOffset, error) {
			return cloneQueue(ctx, *s, from, broker, addr, id)
		})
		s.done = done
		return err
	})
}

// cloneQueue works on its own copy of a reset.
func cloneQueue(ctx context.Context, s resetting, from, broker, addr string, id int32) ([]QueueOffset, error) {
	offset, found, err := offsetAt(ctx, s.rt, addr, s.rt.Wrap(from), s.topic, id)
	if err != nil || !found {
		return nil, err
	}
	oldest, _, err := queueStart(ctx, s.rt, addr, s.topic, id)
	if err != nil {
		return nil, err
	}
	s.to, s.done = rocketmq.AtOffset(max(offset, oldest)), nil
	err = s.moveEach(ctx, broker, addr, []int32{id}) // it refuses an offset beyond the end
	return s.done, err
}
