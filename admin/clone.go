package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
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
	if slices.Contains(groups, group) {
		return nil
	}
	return cmp.Or(whole(err), notFound("group %s does not consume topic %s", group, topic))
}

// CloneOffset gives the group to the offsets that the group from has in a topic, and returns
// them. It works like [Client.ResetOffset] with an offset for each queue. Queues in which from has
// no offset are left alone.
func (a *Client) CloneOffset(ctx context.Context, from, to, topic string) ([]QueueOffset, error) {
	if err := a.checkConsumes(ctx, from, topic); err != nil {
		return nil, err
	}
	return a.reset(ctx, to, topic, func(ctx context.Context, s *resetting, broker, addr string, ids []int32) error {
		for _, id := range ids {
			offset, found, err := offsetAt(ctx, s.rt, addr, s.rt.Wrap(from), s.topic, id)
			if err != nil {
				return err
			}
			if !found {
				continue
			}
			oldest, err := queueEnd(ctx, s.rt, addr, s.topic, id, wire.ReqGetMinOffset)
			if err != nil {
				return err
			}
			s.to = rocketmq.AtOffset(max(offset, oldest))
			if err := s.broker(ctx, broker, addr, []int32{id}); err != nil {
				return err
			}
		}
		return nil
	})
}
