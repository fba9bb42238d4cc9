package admin

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// DeadLetter is a message that a group has given up on.
type DeadLetter struct {
	// MessageView has the original topic, and the queue and offset of the dead letter.
	*rocketmq.MessageView
	// Resent is set if [Client.Resend] has delivered it again. If it then failed again, there is
	// another dead letter. It is false for users who may not read the group's retries, and at
	// brokers without an index.
	Resent bool
	// Discarded is set if [Client.Discard] has marked it. A letter with neither is pending.
	Discarded bool
	// ResentUnknown is set if the user may not read the group's retries, so Resent says nothing.
	ResentUnknown bool
}

// DeadLetters yields the dead letters of a group like [Client.Read]. They stay until they
// expire, even if they are resent or discarded. If there is none, the error is [rocketmq.ErrNotFound].
//
// A message can have several letters with the same ID, because a consumer stores a letter again if
// the broker does not answer in time.
func (a *Client) DeadLetters(ctx context.Context, group string, s Range) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		discarded := map[string]marks{} // by broker
		letters := read(ctx, a, wire.DLQTopic(group), s, func(r *record) (_ DeadLetter, err error) {
			rt := a.h.Runtime
			m, known := discarded[r.broker]
			if !known {
				if m, err = marksAt(ctx, rt, rt.Wrap(group), r.broker, r.addr); err != nil {
					return DeadLetter{}, err
				}
				discarded[r.broker] = m
			}
			resent, err := a.wasResent(ctx, rt.Wrap(group), r)
			return DeadLetter{a.view(r), resent, m.has(r), errors.Is(err, rocketmq.ErrNoPermission)}, unlessDenied(err)
		})
		for l, err := range letters {
			if errors.Is(err, rocketmq.ErrNotFound) {
				err = notFound("no dead letters of group %s were found", group)
			}
			if !yield(l, err) {
				return
			}
		}
	}
}

// wasResent reports whether a group's retry topic has a later copy of a dead letter.
func (a *Client) wasResent(ctx context.Context, group string, letter *record) (bool, error) {
	if letter.id() == "" {
		return false, nil
	}
	topics := []string{wire.RetryTopic(group)}
	if origin := letter.originTopic(); letter.popped() {
		topics = append(topics, wire.PopRetryTopic(group, origin), wire.PopRetryTopicV2(group, origin))
	}
	for i, topic := range topics {
		resent, err := a.hasResent(ctx, topic, letter)
		if i > 0 { // the permission for a group may not cover its topics for POP
			err = unlessDenied(err)
		}
		if resent || err != nil {
			return resent, err
		}
	}
	return false, nil
}

func (a *Client) hasResent(ctx context.Context, topic string, letter *record) (bool, error) {
	s := search{broker: letter.broker, addr: letter.addr, topic: topic, key: letter.id(), byID: true}
	copies, err := a.lookUp(ctx, s, Period{From: time.UnixMilli(letter.StoreTime)})
	// On some brokers all messages of a batch have the same id. Resend works without an index.
	if errors.Is(err, ErrTooMany) || errors.Is(err, errNoIndex) || errors.Is(err, errDamaged) || refusedDamaged(err) {
		err = nil
	}
	return slices.ContainsFunc(copies, func(r *record) bool {
		// A copy that Resend has sent has the count 0. A copy that the broker has made in sendBack counts on.
		isCopy := r.ReconsumeTimes == 0 || r.ReconsumeTimes > letter.ReconsumeTimes
		return isCopy && r.PhyOffset > letter.PhyOffset && r.originID() == letter.originID()
	}), err
}
