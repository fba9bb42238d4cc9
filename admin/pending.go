package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A dead letter is pending unless it is before the group's offset in the dead-letter topic, has a
// copy in a retry topic, or has a mark. The offset only passes letters that are not pending.

// DeadLetterSelection selects dead letters for [Client.ResendSelected] and [Client.Discard]. The zero
// value selects all that are pending: neither resent nor discarded. Each field narrows that.
type DeadLetterSelection struct {
	// IDs selects letters as [Client.Resend] does, pending or not. It cannot be combined with Reason,
	// Tags or Period.
	IDs []string
	// Reason is a [DeadLetterReason.Reason], or the whole error of a letter. In it, "<n>" stands for
	// any number or id, and a number only for itself: "order <n>: HTTP 404" leaves out the 503s.
	Reason string
	Tags   []string // any of them
	Period Period   // in which they became dead letters
}

func (sel DeadLetterSelection) check() error {
	switch p := sel.Period; {
	case sel.IDs != nil && len(sel.IDs) == 0:
		return invalid("the list of ids is empty; for all dead letters, pass no list")
	case sel.Tags != nil && len(sel.Tags) == 0:
		return invalid("the list of tags is empty; for all tags, pass no list")
	case sel.IDs != nil && (sel.Reason != "" || sel.Tags != nil || !p.From.IsZero() || !p.Until.IsZero()):
		return invalid("ids cannot be combined with a reason, tags or times")
	case !p.Until.IsZero() && p.Until.Before(p.From):
		return invalid("the period ends before it begins")
	case sel.Reason != "":
		if err := errtext.CheckReason(sel.Reason); err != nil {
			return invalid("%v", err)
		}
	}
	return nil
}

// selects reports whether a letter passes the filters.
func (s *resending) selects(r *record) bool {
	from, until := s.sel.Period.millis()
	return r.StoreTime >= from && r.StoreTime <= until &&
		(s.sel.Tags == nil || slices.Contains(s.sel.Tags, r.Properties.Text(wire.PropTags))) &&
		(s.sel.Reason == "" || errtext.Matches(s.sel.Reason, r.reason()))
}

// What settle does with dead letters, as errors call it.
const (
	sendingAgain = "resending"
	discarding   = "discarding"
)

// settle resends or discards the selected letters.
func (a *Client) settle(ctx context.Context, group string, sel DeadLetterSelection, verb string) ([]ResendResult, error) {
	if err := sel.check(); err != nil {
		return nil, err
	}
	wanted := &wantedIDs{ids: sel.IDs, found: map[string]bool{}}
	done, err := a.eachDeadQueue(ctx, group, verb, func(ctx context.Context, s *resending, c *cursor) (err error) {
		if s.sel, s.discards = sel, verb == discarding; s.discards || a.dryRun {
			s.batchSize = maxResendBatch
		}
		if sel.IDs != nil {
			err = s.some(ctx, c, wanted)
		} else {
			err = errors.Join(s.all(ctx, c), damage(c))
		}
		return errors.Join(err, s.awaitMarks(ctx, c.addr))
	})
	return done, cmp.Or(err, wanted.missing(group))
}

// eachDeadQueue calls f for the queues with a group's dead letters, at their masters.
func (a *Client) eachDeadQueue(ctx context.Context, group, verb string, f func(context.Context, *resending, *cursor) error) ([]ResendResult, error) {
	rt, r, err := a.directRoute(ctx, wire.DLQTopic(group), verb+" dead letters")
	if errors.Is(err, rocketmq.ErrTopicNotFound) {
		return nil, notFound("group %s has no dead letters: %w", group, rocketmq.ErrTopicNotFound)
	}
	if err != nil {
		return nil, err
	}
	if len(r.Readable) == 0 {
		return nil, fmt.Errorf("the dead letters of group %s are not readable; change the access of topic %s: %w", group, wire.DLQTopic(group), rocketmq.ErrNoQueue)
	}
	brokers := brokersOf(r)
	return fanOut(ctx, verb+" dead letters of group "+group, brokers, func(ctx context.Context, broker string) ([]ResendResult, error) {
		var cursors []*cursor
		err := atMaster(ctx, rt, broker, brokers[broker], func(addr string) (err error) {
			cursors, err = openCursors(ctx, rt, r, broker, addr)
			return err
		})
		s := a.newResending(rt, group)
		for _, c := range cursors {
			err = errors.Join(err, f(ctx, s, c))
		}
		return s.done, err
	})
}

// eachPending passes the letters of a queue from the group's offset on to handle, in batches. Those that are
// not pending or not selected have skip set. It calls pageDone when all before c.next have been handled.
func (s *resending) eachPending(ctx context.Context, c *cursor, handle func([]*letter) error, pageDone func() error) (err error) {
	if c.next, _, err = offsetAt(ctx, s.rt, c.addr, s.group, s.topic, c.queue.QueueID); err != nil || c.next >= c.end {
		return err
	}
	discarded, err := marksAt(ctx, s.rt, s.group, c.host, c.addr)
	for ; err == nil && c.next < c.end; c.page = nil {
		if err := c.fill(ctx); err != nil {
			return err
		}
		for rest := c.page; len(rest) > 0; {
			var batch []*letter
			batch, rest = s.nextBatch(rest)
			for _, l := range batch {
				if l.skip = discarded.has(l.record); !l.skip && !s.selects(l.record) {
					l.skip, l.left = true, true
				}
			}
			s.markResent(ctx, batch)
			if err := handle(batch); err != nil {
				return err
			}
		}
		err = pageDone()
	}
	return err
}

// all resends or discards the selected letters of a queue that are pending.
func (s *resending) all(ctx context.Context, c *cursor) error {
	var skipped error // single letters
	// Discarding leaves the offset alone: it takes the right to consume, and the marks say everything.
	moves := !s.a.dryRun && !s.discards
	stopAt := func(l *letter) (err error) {
		if moves {
			err = s.commit(ctx, c, l.QueueOffset)
		}
		moves = false
		return err
	}
	err := s.eachPending(ctx, c, func(batch []*letter) (err error) {
		s.handleBatch(ctx, batch)
		for _, l := range batch {
			switch {
			case l.failed(): // the next call finds the copies of later ones
				return errors.Join(err, l.err, stopAt(l))
			case l.left:
				err = errors.Join(err, stopAt(l))
			case l.err != nil:
				skipped = errors.Join(skipped, l.err)
			}
		}
		return err
	}, func() error {
		if !moves {
			return nil
		}
		return s.commit(ctx, c, c.next)
	})
	return errors.Join(skipped, err)
}

func (s *resending) commit(ctx context.Context, c *cursor, at int64) error {
	return commitAt(ctx, s.rt, c.addr, s.group, c.queue.Topic, c.queue.QueueID, at)
}
