package main

import (
	"context"
	"errors"
	"iter"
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

// place says how far a queue is read.
type place struct {
	next  int64 // after the messages that were read, selected or not
	taken int64 // after those that this run has selected
}

// positions has the places of queues, which have no topic.
type positions map[rocketmq.Queue]*place

func newPositions(list []admin.QueueOffset) positions {
	p := positions{}
	for _, o := range list {
		p.of(o.Queue).next = o.Offset
	}
	return p
}

func (p positions) of(q rocketmq.Queue) *place {
	q.Topic = ""
	at := p[q]
	if at == nil {
		at = new(place)
		p[q] = at
	}
	return at
}

func (p positions) list() (list []admin.QueueOffset) {
	for q, at := range p {
		list = append(list, admin.QueueOffset{Queue: q, Offset: at.next})
	}
	return list
}

var errNoMatch = notFoundf("no message matches")

// source reads the selected messages of a topic for an export or a copy.
type source struct {
	*selection
	call *call
	next positions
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
	next := newPositions(k.Offsets)
	s.OnStart = func(o admin.QueueOffset) { next.of(o.Queue).next = o.Offset }
	s.OnGap = func(q rocketmq.Queue, gap error) {
		if s.broker == "" || q.Broker == s.broker {
			k.noteGap(gap)
		}
	}
	return &source{s, c, next}, nil
}

// messages ends with an error unless it has yielded all that are selected, and the whole run has at least one.
// Those that cannot be read are no error here, but gaps in the checkpoint.
func (s *source) messages(ctx context.Context) iter.Seq2[*rocketmq.MessageView, error] {
	return func(yield func(*rocketmq.MessageView, error) bool) {
		if s.accepted > 0 && s.full() {
			return
		}
		var failure error
		for m, err := range s.call.admin.Read(ctx, s.call.arg(0), s.Range) {
			if err != nil {
				if nothingLeft := exitCode(err) == exitNotFound && !errors.Is(err, rocketmq.ErrTopicNotFound); !nothingLeft {
					failure = err
				}
				break
			}
			at := s.next.of(m.Queue)
			if at.next = m.Offset + 1; !s.accept(m) {
				continue
			}
			if at.taken = at.next; !yield(m, nil) {
				return
			}
			if s.full() {
				failure = s.missedBrokers(ctx, s.call)
				break
			}
		}
		if failure == nil && s.accepted == 0 {
			failure = errNoMatch
		}
		if failure != nil {
			yield(nil, failure)
		}
	}
}
