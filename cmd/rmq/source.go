package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/timetext"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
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
	call     *call
	saved    *checkpoint
	next     positions
	starts   map[rocketmq.Queue]int64 // of the queues that have something to read in this run
	unlisted []string                 // brokers that had the topic in an earlier run, but not when this one began
}

// noQueue is the id with which Range.Offsets names a broker alone, so that reading misses it. The
// offsets of a checkpoint lack a broker that has never answered, and it may be resumed where rmq remembers none.
const noQueue = -1

// newSource continues at a checkpoint, and adds the brokers of the topic to that.
func newSource(ctx context.Context, c *call, k *checkpoint) (*source, error) {
	sel, err := newSelection(c)
	if err != nil {
		return nil, err
	}
	s := &source{selection: sel, call: c, saved: k, next: newPositions(k.Offsets), starts: map[rocketmq.Queue]int64{}}
	// The flags have checked their values. Those that are not set give zero.
	s.From, _ = parsePosition(c.cmd.String("from"), k.Began)
	s.Until, _ = timetext.Parse(c.cmd.String("until"), k.Began)
	s.Offsets, s.accepted = slices.Clone(k.Offsets), int(k.Messages)
	if k.Brokers == nil {
		k.Brokers = map[string]bool{}
	}
	listed, missing, err := s.brokers(ctx)
	if err != nil && !k.resumed { // a resumed command fails when it reads, and says how far it is
		return nil, err
	}
	for _, name := range slices.Concat(listed, missing) {
		k.Brokers[name] = k.Brokers[name] || slices.Contains(listed, name)
	}
	for name := range k.Brokers {
		s.Offsets = append(s.Offsets, admin.QueueOffset{Queue: rocketmq.Queue{Broker: name, ID: noQueue}})
		if !slices.Contains(listed, name) {
			s.unlisted = append(s.unlisted, name)
		}
	}
	s.OnStart = func(o admin.QueueOffset) { s.next.of(o.Queue).next, s.starts[o.Queue] = o.Offset, o.Offset }
	s.OnGap = func(q rocketmq.Queue, gap error) {
		if q.ID != noQueue {
			k.noteGap(gap)
		}
	}
	return s, nil
}

// brokers returns the selected brokers that have queues of the topic, and the missing ones, which may have.
func (s *source) brokers(ctx context.Context) (listed, missing []string, err error) {
	route, err := s.call.admin.Route(ctx, s.call.arg(0))
	other := func(name string) bool { return s.Broker != "" && s.Broker != name }
	listed = rows(slices.Concat(route.Readable, route.Publish), func(q rocketmq.Queue) string { return q.Broker })
	return slices.DeleteFunc(slices.Compact(listed), other), slices.DeleteFunc(slices.Clone(route.Missing), other), err
}

// messages ends with an error unless it has yielded all that are selected, and the whole run has at least one.
// Those that cannot be read are no error here, but gaps in the checkpoint.
func (s *source) messages(ctx context.Context, shown *progressLine) iter.Seq2[*rocketmq.MessageView, error] {
	return func(yield func(*rocketmq.MessageView, error) bool) {
		if s.accepted > 0 && s.full() {
			return
		}
		var failure error
		first := true
		for m, err := range s.call.admin.Read(ctx, s.call.arg(0), s.Range) {
			if err != nil {
				if nothingLeft := exitCode(err) == exitNotFound && !errors.Is(err, rocketmq.ErrTopicNotFound); !nothingLeft {
					failure = err
				}
				break
			}
			if first { // all queues have told where they start
				first = false
				s.showTotal(shown)
			}
			at := s.next.of(m.Queue)
			if at.next = m.Offset + 1; !s.accept(m) {
				shown.passed.Add(1)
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
		if failure == nil && len(s.unlisted) > 0 {
			failure = s.noteRetired(ctx)
		}
		if failure == nil && s.accepted == 0 {
			failure = errNoMatch
		}
		if failure != nil {
			yield(nil, failure)
		}
	}
}

// noteRetired notes gaps for the brokers that are gone, although reading has missed none.
func (s *source) noteRetired(ctx context.Context) error {
	listed, _, err := s.brokers(ctx) // one may have returned just before it was read
	for _, name := range s.unlisted {
		// One that was missing from the start may never have had the topic. That is only known if it is back.
		back := slices.ContainsFunc(s.call.roster.Brokers(), func(e roster.Entry) bool { return e.Name == name && e.Seen.After(s.saved.Began) })
		if err == nil && !slices.Contains(listed, name) && (s.saved.Brokers[name] || !back) {
			s.saved.noteGap(fmt.Errorf("what was not yet read from %s, which is retired or no longer has the topic", name))
		}
	}
	return err
}

// showTotal has the progress show how many messages are to be read.
func (s *source) showTotal(shown *progressLine) {
	before := int64(s.accepted)
	shown.roughly.Store(!s.Until.IsZero() || s.From.Kind() == rocketmq.PositionTime)
	shown.findTotal(func(ctx context.Context) int64 {
		total, ends := before, s.ends(ctx)
		for q, start := range s.starts {
			end, known := ends[q]
			if !known {
				return 0
			}
			total += max(end-start, 0)
		}
		if unfiltered := s.key == "" && s.tags == nil && len(s.properties) == 0 && s.body.String() == ""; unfiltered && s.limit > 0 {
			return min(total, int64(s.limit))
		}
		return total
	})
}

// ends returns the offsets at which reading stops. Apache's proxy does not tell, nor do static topics.
func (s *source) ends(ctx context.Context) map[rocketmq.Queue]int64 {
	ends := map[rocketmq.Queue]int64{}
	stats, _ := s.call.admin.TopicStats(ctx, s.call.arg(0)) // progress can do without
	for _, q := range stats.Queues {
		ends[q.Queue] = q.End
	}
	if len(ends) > 0 && !s.Until.IsZero() {
		later := admin.Range{ // a range starts up to a millisecond early
			From: rocketmq.AtTime(s.Until.Add(2 * time.Millisecond)), Queues: s.Queues, Broker: s.Broker,
			OnGap: func(rocketmq.Queue, error) {}, OnStart: func(o admin.QueueOffset) { ends[o.Queue] = o.Offset },
		}
		for range s.call.admin.Read(ctx, s.call.arg(0), later) {
			break
		}
	}
	return ends
}
