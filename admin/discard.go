package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Brokers cannot delete single messages, so a discarded letter gets a mark: a line in a message of
// the group's discard topic, at the letter's broker. It is later in the log than the letter, and so
// expires no sooner. Marks name positions in the log, because the offsets of a queue begin again
// when its topic is deleted. They are not in the dead-letter topic, whose consumers and alerts would
// take them for letters.

// Discard marks the selected dead letters of a group as discarded, and returns them. They are no longer
// pending, so only their ids can resend them. They stay in the results of [Client.DeadLetters] until they
// expire, and other tools do not know the marks. Errors are those of [Client.Resend].
//
// The marks are messages in the topic group%DISCARDED. They last as long as their letters, unless that
// topic is deleted. The first call creates it. From then on users need the right to send to it in order to
// discard, and the right to read it in order to list dead letters or resend pending ones.
func (a *Client) Discard(ctx context.Context, group string, sel DeadLetterSelection) ([]ResendResult, error) {
	return a.settle(ctx, group, sel, discarding)
}

// span is the dead letters of a queue between two positions in the log, both included.
type span struct {
	queue       int32
	first, last int64
}

const spanFormat = "%d %d %d\n"

func (s span) compare(o span) int {
	return cmp.Or(cmp.Compare(s.queue, o.queue), cmp.Compare(s.first, o.first))
}

// marks has the discarded letters of a group at one broker. The spans are sorted and do not overlap.
type marks []span

func (m marks) has(r *record) bool {
	at := span{queue: r.QueueID, first: r.PhyOffset}
	i := sort.Search(len(m), func(i int) bool { return m[i].compare(at) > 0 }) - 1
	return i >= 0 && m[i].queue == r.QueueID && r.PhyOffset <= m[i].last
}

// discardRoute returns the route of a group's discard topic, or nil if there is none. Name servers
// need no permission, so groups that never discard need none for that topic.
func discardRoute(ctx context.Context, rt *client.Runtime, group string) (*client.Route, error) {
	topic := wire.DiscardTopic(group)
	if wire.ValidateTopic(topic) != nil {
		return nil, nil
	}
	r, err := rt.FetchRoute(ctx, topic)
	if errors.Is(err, rocketmq.ErrTopicNotFound) {
		return nil, nil
	}
	return r, err
}

// marksAt reads the marks of a group, whose name is that on the wire, from one server.
func marksAt(ctx context.Context, rt *client.Runtime, group, broker, addr string) (m marks, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("reading which dead letters are discarded, in topic %s: %w", rt.Unwrap(wire.DiscardTopic(group)), err)
		}
	}()
	route, err := discardRoute(ctx, rt, group)
	if route == nil || err != nil {
		return nil, err
	}
	cursors, err := openCursors(ctx, rt, route, broker, addr)
	if err != nil {
		return nil, err
	}
	if _, listed := route.Brokers[broker]; listed && len(cursors) == 0 {
		return nil, rocketmq.ErrNoQueue
	}
	var all []span
	for r, err := range inOrder(ctx, cursors) {
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(r.Body) {
			// Other lines are not marks, and no mark is about a later message.
			var s span
			if _, err := fmt.Sscanf(string(line), spanFormat, &s.queue, &s.first, &s.last); err == nil && s.first <= s.last && s.last < r.PhyOffset {
				all = append(all, s)
			}
		}
	}
	slices.SortFunc(all, span.compare)
	for _, s := range all {
		if n := len(m) - 1; n >= 0 && m[n].queue == s.queue && s.first <= m[n].last {
			m[n].last = max(m[n].last, s.last)
		} else {
			m = append(m, s)
		}
	}
	return m, damage(cursors...)
}

// discardBatch stores one message with the marks for a batch.
func (s *resending) discardBatch(ctx context.Context, batch []*letter) {
	todo := slices.DeleteFunc(slices.Clone(batch), func(l *letter) bool { return l.skip || l.err != nil })
	var spans []span
	for i, l := range todo {
		if i == 0 || l.QueueOffset != todo[i-1].QueueOffset+1 {
			spans = append(spans, span{queue: l.QueueID, first: l.PhyOffset})
		}
		spans[len(spans)-1].last = l.PhyOffset
	}
	var err error
	if len(todo) > 0 && !s.a.dryRun {
		err = s.storeMarks(ctx, todo[0].broker, todo[0].addr, spans)
	}
	for _, l := range todo {
		l.done, l.err = err == nil, err
	}
}

func (s *resending) storeMarks(ctx context.Context, broker, addr string, spans []span) error {
	topic := wire.DiscardTopic(s.group)
	if !s.hasDiscardTopic {
		r, err := discardRoute(ctx, s.rt, s.group)
		if err == nil && (r == nil || r.MasterOf(broker) == "") {
			if err = wire.ValidateTopic(topic); err == nil {
				err = s.a.createAt(ctx, s.rt, addr, TopicConfig{Name: topic, Queues: 1}, nil)
			}
			if err == nil { // readers look for its route
				err = waitListed(ctx, s.rt, topic, []string{broker}, atLeast(1))
			}
		}
		if err != nil {
			return fmt.Errorf("creating topic %s: %w", s.rt.Unwrap(topic), err)
		}
		s.hasDiscardTopic = true
	}
	var body []byte
	for _, sp := range spans {
		body = fmt.Appendf(body, spanFormat, sp.queue, sp.first, sp.last)
	}
	f, err := request(ctx, s.rt, addr, &wire.Command{Code: wire.ReqSendMessageV2, Body: body, Ext: &wire.SendRequest{
		Group: []byte(s.group), Topic: []byte(topic), DefaultTopic: []byte(wire.TopicDefault), DefaultTopicQueues: 1,
		BornTime: time.Now().UnixMilli(), Properties: wire.AppendProperty(nil, wire.PropWait, "true"),
	}})
	var res wire.SendResponse
	if err == nil {
		err = res.DecodeExt(f)
	}
	if err != nil {
		return fmt.Errorf("storing its mark in topic %s: %w", s.rt.Unwrap(topic), err)
	}
	s.marksEnd = res.QueueOffset + 1
	return nil
}

// awaitMarks waits until the new marks can be read, so that a resend that follows sees them. Apache's
// brokers add messages to their queues in the background.
func (s *resending) awaitMarks(ctx context.Context, addr string) error {
	if s.marksEnd == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.rt.RequestTimeout())
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		end, err := queueEnd(ctx, s.rt, addr, wire.DiscardTopic(s.group), 0)
		if err != nil || end >= s.marksEnd {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("the marks are stored, but cannot be read yet: %w", context.Cause(ctx))
		}
	}
}
