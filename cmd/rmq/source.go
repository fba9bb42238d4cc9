package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
)

// sourceFlags lack --last, which keeps its messages in memory.
func sourceFlags() []cli.Flag {
	return append(slices.DeleteFunc(selectionFlags("earliest"), func(f cli.Flag) bool { return f.Names()[0] == "last" }), untilFlag())
}

// positions has the next offset of queues, which have no topic.
type positions map[rocketmq.Queue]int64

func newPositions(list []admin.QueueOffset) positions {
	p := positions{}
	for _, o := range list {
		p[o.Queue] = o.Offset
	}
	return p
}

func (p positions) list() (list []admin.QueueOffset) {
	for q, offset := range p {
		list = append(list, admin.QueueOffset{Queue: q, Offset: offset})
	}
	return list
}

// source reads the selected messages of a topic for an export or a copy.
type source struct {
	*selection
	call *call
	next positions // after the messages that were read, selected or not
}

// newSource continues at a checkpoint.
func newSource(c *call, k *checkpoint) (*source, error) {
	s, err := newSelection(c)
	if err != nil {
		return nil, err
	}
	// The flags have checked their values. Those that are not set give zero.
	s.From, _ = parsePosition(c.cmd.String("from"), k.Began)
	s.Until, _ = timetext.Parse(c.cmd.String("until"), k.Began)
	s.Offsets, s.accepted = k.Offsets, int(k.Messages)
	return &source{s, c, newPositions(k.Offsets)}, nil
}

// messages ends with an error unless it has yielded all that are selected, and the whole run has at least one.
func (s *source) messages(ctx context.Context) iter.Seq2[*rocketmq.MessageView, error] {
	return func(yield func(*rocketmq.MessageView, error) bool) {
		if s.accepted > 0 && s.full() {
			return
		}
		topic, expected := s.call.arg(0), maps.Clone(s.next)
		var failure error
		for m, err := range s.call.admin.Read(ctx, topic, s.Range) {
			if err != nil {
				if nothingLeft := exitCode(err) == exitNotFound && !errors.Is(err, rocketmq.ErrTopicNotFound); !nothingLeft {
					failure = errors.Join(failure, err)
				}
				break
			}
			q := rocketmq.Queue{Broker: m.Queue.Broker, ID: m.Queue.ID}
			if offset, first := expected[q]; first {
				if delete(expected, q); m.Offset > offset {
					failure = errors.Join(failure, fmt.Errorf("offsets %d to %d of queue %s are gone since the command stopped", offset, m.Offset-1, m.Queue))
				}
			}
			if s.next[q] = m.Offset + 1; !s.accept(m) {
				continue
			}
			if !yield(m, nil) {
				return
			}
			if s.full() {
				failure = errors.Join(failure, s.missedBrokers(ctx, s.call))
				break
			}
		}
		if failure == nil && s.accepted == 0 {
			failure = notFoundf("no message matches")
		}
		if failure != nil {
			yield(nil, failure)
		}
	}
}
