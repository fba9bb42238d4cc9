package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/base/tally"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Brokers refuse batches for retry topics, so each copy is a request. A batch here is a number of
// dead letters whose requests are on their way together.

// maxResendBatch limits a batch, also of letters that are only looked up. The first has one letter
// and each next one twice as many, so a broker that returns the copies to the dead letters gets few.
const maxResendBatch = 64

// letter is a dead letter on its way back to its group.
type letter struct {
	*record
	to       string // the retry topic
	copyID   string // the offset id of the copy; "" if there is nothing to check
	skip     bool   // it is not pending, or not selected
	left     bool   // it is not selected, and may be pending
	done     bool   // it is resent or discarded
	err      error
	parallel bool // its order does not matter
}

// nextBatch takes the letters for a batch from a list.
func (s *resending) nextBatch(records []*record) (batch []*letter, rest []*record) {
	s.batchSize = min(max(2*s.batchSize, 1), maxResendBatch)
	n := min(s.batchSize, len(records))
	for _, r := range records[:n] {
		batch = append(batch, &letter{record: r})
	}
	return batch, records[n:]
}

// markResent marks the letters that have a copy already, or that repeat an earlier pending letter.
func (s *resending) markResent(ctx context.Context, batch []*letter) {
	batch = slices.DeleteFunc(slices.Clone(batch), func(l *letter) bool { return l.skip })
	s.a.findCopies(ctx, s.group, batch)
	if s.discards { // a letter that is stored twice needs two marks
		return
	}
	for _, l := range batch {
		if ids := [2]string{l.id(), l.originID()}; !l.skip { // a resent letter that has failed again has the same ids
			l.skip, s.pending[ids] = s.pending[ids] && ids[0] != "", true
		}
	}
}

// failed reports whether the letter keeps later ones from being sent.
func (l *letter) failed() bool { return l.err != nil && !errors.Is(l.err, errNoOrigin) }

// handleBatch resends or discards letters, and notes the results. Those after one that has failed
// may be neither done nor have an error.
func (s *resending) handleBatch(ctx context.Context, batch []*letter) {
	switch {
	case s.discards:
		s.discardBatch(ctx, batch)
	case s.a.dryRun:
		for _, l := range s.address(ctx, batch) {
			l.done = true
		}
	default:
		s.sendBatch(ctx, batch)
	}
	before := len(s.done)
	for _, l := range batch {
		if l.err != nil {
			l.err = fmt.Errorf("dead letter at offset %d: %w", l.QueueOffset, l.err)
		} else if l.done {
			s.noteDone(l)
		}
	}
	tally.Add(ctx, len(s.done)-before)
}

func (s *resending) noteDone(l *letter) {
	s.done = append(s.done, ResendResult{
		ID: l.id(), OriginID: l.originID(), Topic: s.rt.Unwrap(l.originTopic()),
		Queue: rocketmq.Queue{Topic: s.rt.Unwrap(string(l.Topic)), Broker: l.broker, ID: int(l.QueueID)}, Offset: l.QueueOffset,
	})
}

// sendBatch sends letters in rounds. Apache's brokers handle the requests of a connection in parallel, so
// only waiting keeps the order: a round has one letter of each sharding key. A failure stops its key.
func (s *resending) sendBatch(ctx context.Context, batch []*letter) {
	last := map[string]*letter{} // by key
	for todo := s.address(ctx, batch); len(todo) > 0; {
		var round, later []*letter
		busy := map[string]bool{}
		for _, l := range todo {
			switch key := l.Properties.Text(wire.PropShardingKey); {
			case l.parallel:
				round = append(round, l)
			case busy[key]:
				later = append(later, l)
			case last[key] == nil || !last[key].failed():
				round, busy[key], last[key] = append(round, l), true, l
			}
		}
		s.sendTogether(ctx, round)
		todo = later
	}
	run.Each(ctx, slices.DeleteFunc(slices.Clone(batch), func(l *letter) bool { return l.copyID == "" }), func(ctx context.Context, l *letter) error {
		if l.to == wire.RetryTopic(s.group) { // for other topics, brokers do not look at the group's locks
			l.err = s.check(ctx, l.addr, l.to, l.copyID)
		}
		l.done = l.err == nil
		return nil
	})
	for _, l := range batch { // one after the other, to keep their order
		if errors.Is(l.err, errReturned) && s.canSendBack(l) {
			s.locked = true
			l.err = s.sendBack(ctx, l)
		}
	}
}

// address finds the retry topic of each letter, and returns those that can be sent.
func (s *resending) address(ctx context.Context, batch []*letter) (todo []*letter) {
	s.members = nil // they may have changed
	for _, l := range batch {
		if topic := l.originTopic(); l.err == nil && !l.skip {
			if l.err = errNoOrigin; topic != "" && !wire.IsRetryTopic(topic) {
				l.to, l.err = s.retryTopic(ctx, l.record)
			}
			if l.err == nil {
				// Ordered consumers retry in place. Whether a group has them is unknown while they are
				// offline, so a letter keeps its place unless it shows that they have not handled it.
				// Those that use POP in order read no retry topic of POP.
				l.parallel = !s.ordered && (l.to != wire.RetryTopic(s.group) || wire.IsRetryTopic(l.Properties.Text(wire.PropRealTopic)) ||
					l.Properties.Text(wire.PropDeadLetterUnordered) != "")
				todo = append(todo, l)
			}
		}
		if l.failed() {
			break
		}
	}
	return todo
}

func (s *resending) sendTogether(ctx context.Context, letters []*letter) {
	if len(letters) == 1 {
		letters[0].err = s.send(ctx, letters[0])
	} else {
		for i, err := range run.Each(ctx, letters, s.send) {
			letters[i].err = err
		}
	}
	for _, l := range letters {
		// Apache's brokers refuse the "+" in the name; older versions of ours take it for a part of the group.
		if l.err != nil && l.to == wire.PopRetryTopicV2(s.group, l.originTopic()) && (refused(l.err, rocketmq.Code(wire.RespInvalidParameter)) ||
			refused(l.err, rocketmq.CodeSystemError) || refused(l.err, rocketmq.Code(wire.RespSubscriptionGroupNotExist))) {
			if !s.refusesV2 {
				s.refusesV2 = true
				clear(s.popTopics)
			}
			if l.to, l.err = s.retryTopic(ctx, l.record); l.err == nil {
				l.err = s.send(ctx, l)
			}
		}
		if l.err == nil {
			s.markPopTopic(ctx, l)
		}
	}
}
