package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	maxReasons = 100 // of one group
	// reasonReaders is how many groups are read at a time. Each holds pages of messages.
	reasonReaders = 4
)

// DeadLetterReason counts the pending dead letters of a group that have failed in the same way.
type DeadLetterReason struct {
	Group string
	// Reason is the first 200 characters of their error, with "<n>" for numbers and for words with
	// digits. It is "(unknown)" for letters without an error. If the group has more than 100
	// reasons, it is "(other)" for the rest, which cannot be selected by reason.
	Reason      string
	Example     string // the error of the newest letter
	Count       int
	First, Last time.Time // when the oldest and the newest became dead letters
}

// DeadLetterReasons counts the dead letters that are neither resent nor discarded, by group and
// reason. The largest count comes first. Without groups, it covers all. It reads the letters, and
// takes a request for each that is pending.
//
// If a group cannot be read completely, it returns what it has counted together with the error.
func (a *Client) DeadLetterReasons(ctx context.Context, groups ...string) (all []DeadLetterReason, err error) {
	if groups != nil && len(groups) == 0 {
		return nil, invalid("the list of groups is empty; for all groups, pass no list")
	}
	if groups == nil {
		var topics []Topic
		topics, err = a.Topics(ctx)
		for _, t := range topics {
			if group, ok := strings.CutPrefix(t.Name, wire.DLQPrefix); ok {
				groups = append(groups, group)
			}
		}
	}
	for chunk := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(groups))), reasonReaders) {
		var counts []*reasonCounts
		for _, group := range chunk {
			counts = append(counts, &reasonCounts{group: group, by: map[string]*DeadLetterReason{}})
		}
		for i, failure := range run.Each(ctx, counts, a.countReasons) {
			for _, r := range counts[i].by {
				all = append(all, *r)
			}
			err = errors.Join(err, failure)
		}
		if err != nil && ctx.Err() != nil {
			break
		}
	}
	slices.SortFunc(all, func(a, b DeadLetterReason) int {
		return cmp.Or(b.Count-a.Count, strings.Compare(a.Reason, b.Reason), strings.Compare(a.Group, b.Group))
	})
	return all, err
}

// reasonCounts has the counts of one group. All brokers share it.
type reasonCounts struct {
	group string
	mu    sync.Mutex
	by    map[string]*DeadLetterReason
}

func (a *Client) countReasons(ctx context.Context, counts *reasonCounts) error {
	_, err := a.eachDeadQueue(ctx, counts.group, "counting", func(ctx context.Context, s *resending, c *cursor) error {
		s.batchSize = maxResendBatch
		err := s.eachPending(ctx, c, func(batch []*letter) error {
			for _, l := range batch {
				if l.err != nil {
					return l.err
				}
				if !l.skip {
					counts.add(l.record)
				}
			}
			return nil
		}, func() error { return nil })
		return errors.Join(err, damage(c))
	})
	if _, partial := errors.AsType[*PartialError](err); err == nil || partial {
		return err
	}
	if errors.Is(err, rocketmq.ErrNotFound) && errors.Is(err, rocketmq.ErrTopicNotFound) { // it has no dead letters
		return nil
	}
	return fmt.Errorf("group %s: %w", counts.group, err)
}

func (c *reasonCounts) add(letter *record) {
	text, stored := letter.reason(), time.UnixMilli(letter.StoreTime)
	reason := errtext.Pattern(text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.by[reason] == nil && len(c.by) >= maxReasons {
		reason = errtext.Other
	}
	r := c.by[reason]
	if r == nil {
		r = &DeadLetterReason{Group: c.group, Reason: reason, First: stored}
		c.by[reason] = r
	}
	if r.Count++; stored.Before(r.First) {
		r.First = stored
	}
	if !stored.Before(r.Last) {
		r.Last, r.Example = stored, fmt.Sprintf("%.256s", text)
	}
}

// reason is [rocketmq.MessageView.DeadLetterReason].
func (r *record) reason() string {
	return cmp.Or(r.Properties.Text(wire.PropDecodeFailure), r.Properties.Text(wire.PropDeadLetterReason))
}
