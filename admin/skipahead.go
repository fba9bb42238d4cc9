package admin

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// SkipAhead is [Client.SkipMessage] for a stopped group that has not committed its way to the message. It is for a
// message that ends the process of each member that gets it. The group still handles the messages before that one.
//
// Only members of this SDK that pull and have handlers leave the message out; others are delivered it all the same. A
// reset of the queue also brings it back. The error is [rocketmq.ErrNotFound] if the group has passed the message, has
// skipped it before or has no offset in the queue, and [rocketmq.ErrUnsupported] while members are online.
func (a *Client) SkipAhead(ctx context.Context, group string, q rocketmq.Queue, offset int64) (SkipResult, error) {
	return a.skip(ctx, group, q, offset, (*skipping).ahead)
}

// ahead stores the dead letter, and adds the message to those that the group has finished.
func (s *skipping) ahead(ctx context.Context, conns []Connection) (result SkipResult, err error) {
	if len(conns) > 0 {
		return result, fmt.Errorf("member %s is online, and may have fetched the message; stop all members first: %w", conns[0].ClientID, rocketmq.ErrUnsupported)
	}
	group, topic := s.rt.Wrap(s.group), s.rt.Wrap(s.queue.Topic)
	at, known, err := s.committed(ctx)
	if err != nil {
		return result, err
	}
	if !known || at > s.offset {
		return result, s.notBlocking()
	}
	_, route, err := s.a.directRoute(ctx, s.queue.Topic, "skipping a message")
	if err != nil {
		return result, err
	}
	if route.Static() {
		return result, fmt.Errorf("topic %s is static, so a group can only skip the message at its offset: %w", s.queue.Topic, rocketmq.ErrUnsupported)
	}
	queue := queueAt(s.rt, client.Place{Addr: s.addr, Group: group, Topic: topic, ID: int32(s.queue.ID)})
	finished, err := s.finished(ctx, at)
	if err != nil {
		return result, err
	}
	if finished.Has(s.offset) {
		return result, notFound("the group has finished or skipped the message at offset %d; nothing was changed", s.offset)
	}
	m, err := s.a.messageAt(ctx, s.queue, s.offset)
	if err != nil {
		return result, err
	}
	result.ID = m.ID
	result.Note = "Members that use POP, gRPC or another client are delivered the message all the same."
	if s.a.dryRun {
		return result, nil
	}
	if err := s.storeDeadLetter(ctx, m); err != nil {
		return result, err
	}
	if err := queue.CommitFinished(ctx, finished.With(at, s.offset, offset.MarkOf(s.offset, m.StoredAt))); err != nil {
		return result, fmt.Errorf("the dead letter is stored, but the group may still get the message: %w", err)
	}
	return result, nil
}

// finished returns the messages after the group's offset that its next member will leave out.
func (s *skipping) finished(ctx context.Context, committed int64) (offset.Finished, error) {
	topic, id := s.rt.Wrap(s.queue.Topic), int32(s.queue.ID)
	list, _, err := queueAt(s.rt, client.Place{Addr: s.addr, Group: s.rt.Wrap(s.group), Topic: topic, ID: id}).Finished(ctx, committed)
	if err != nil {
		return list, err
	}
	if valid, err := queueAt(s.rt, toolsAt(s.addr, topic, id)).StillHas(ctx, list); !valid {
		return offset.Finished{}, err
	}
	return list, nil
}
