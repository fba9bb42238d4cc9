package admin

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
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
		for records, err := range inBatches(a.readRecords(ctx, wire.DLQTopic(group), s)) {
			var letters []DeadLetter
			if err == nil {
				letters, err = a.describeLetters(ctx, group, records, discarded)
			}
			for _, l := range letters {
				if !yield(l, nil) {
					return
				}
				if ctx.Err() != nil {
					err = context.Cause(ctx)
					break
				}
			}
			if errors.Is(err, rocketmq.ErrNotFound) {
				err = notFound("no dead letters of group %s were found", group)
			}
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
		}
	}
}

// inBatches groups records, so that requests about them can share a round trip. The batches grow from one record, because
// callers may stop early. An error comes by itself, after the records before it.
func inBatches(records iter.Seq2[*record, error]) iter.Seq2[[]*record, error] {
	return func(yield func([]*record, error) bool) {
		var batch []*record
		var failure error
		size := 1
		for r, err := range records {
			if err != nil {
				failure = err
				break
			}
			batch = append(batch, r)
			if len(batch) < size {
				continue
			}
			if !yield(batch, nil) {
				return
			}
			batch, size = nil, min(2*size, maxResendBatch)
		}
		if len(batch) > 0 && !yield(batch, nil) {
			return
		}
		if failure != nil {
			yield(nil, failure)
		}
	}
}

// describeLetters finds out which records were resent or discarded. With an error, it returns the letters
// before the first that has failed. It adds the marks of further brokers to discarded.
func (a *Client) describeLetters(ctx context.Context, group string, records []*record, discarded map[string]marks) ([]DeadLetter, error) {
	rt := a.h.Runtime
	group = rt.Wrap(group)
	var batch []*letter
	for _, r := range records {
		batch = append(batch, &letter{record: r})
	}
	a.findCopies(ctx, group, batch)
	var letters []DeadLetter
	for _, l := range batch {
		if _, known := discarded[l.broker]; !known {
			m, err := marksAt(ctx, rt, group, l.broker, l.addr)
			if err != nil {
				return letters, err
			}
			discarded[l.broker] = m
		}
		if err := unlessDenied(l.err); err != nil {
			return letters, err
		}
		letters = append(letters, DeadLetter{
			MessageView:   a.view(l.record),
			Resent:        l.skip,
			Discarded:     discarded[l.broker].has(l.record),
			ResentUnknown: errors.Is(l.err, rocketmq.ErrNoPermission),
		})
	}
	return letters, nil
}

// findCopies sets skip in the letters that were resent, and err if a lookup fails.
func (a *Client) findCopies(ctx context.Context, group string, batch []*letter) {
	run.Each(ctx, batch, func(ctx context.Context, l *letter) error {
		l.skip, l.err = a.wasResent(ctx, group, l.record)
		return nil
	})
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
