package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	tailWait     = 10 * time.Second // of a long poll
	tailNewQueue = 5 * time.Second  // between looks for new queues
	tailPatience = 3 * time.Second  // a shorter outage, such as an election, is not reported
)

// Tail is like [Client.Read], but then waits for new messages until ctx ends, which is not an
// error. It follows a change of masters and picks up new queues. New messages of different
// queues may overtake each other.
//
// If a broker fails for more than a few seconds, has lost the end of a queue, or has a damaged
// message, Tail yields one error and goes on. It ends after a permanent error, for example if the topic is deleted.
func (a *Client) Tail(ctx context.Context, topic string, s Range) iter.Seq2[*rocketmq.MessageView, error] {
	if s.Last == 0 && s.From.Kind() == rocketmq.PositionUnset {
		s.From = rocketmq.StrictLatest()
	}
	return func(yield func(*rocketmq.MessageView, error) bool) {
		t := &tail{
			a: a, topic: topic, span: s, yield: yield, began: time.Now(), tasks: run.NewGroup(ctx),
			pages: make(chan tailPage), followed: map[wire.MessageQueue]bool{}, failing: map[string]bool{},
		}
		defer t.tasks.Stop()
		if err := t.run(ctx); err != nil && ctx.Err() == nil {
			yield(nil, err)
		}
	}
}

// tail is the state of one loop over Tail.
type tail struct {
	a     *Client
	topic string
	span  Range
	began time.Time
	tasks *run.Group
	pages chan tailPage

	followed map[wire.MessageQueue]bool // belongs to watchQueues once that runs

	// These belong to the caller's goroutine.
	yield   func(*rocketmq.MessageView, error) bool
	failing map[string]bool // brokers whose outage was reported
}

// tailPage is the result of one pull.
type tailPage struct {
	broker  string
	records []*record
	err     error
	lost    error // the queue has become shorter, or messages were damaged
}

// run returns the error that ends the loop, or nil if the caller has left it.
func (t *tail) run(ctx context.Context) error {
	if !t.span.Until.IsZero() {
		return invalid("Tail has no end; use Read")
	}
	cursors, err := t.a.open(ctx, t.topic, t.span)
	if len(cursors) == 0 {
		return flatten(err)
	}
	if some, ok := errors.AsType[*PartialError](err); ok { // it follows a master that returns
		if maps.DeleteFunc(some.Failed, func(_ string, err error) bool { return err == errSlaveOnly }); len(some.Failed) == 0 {
			err = nil
		}
	}
	if err != nil && !t.yield(nil, err) {
		return nil
	}
	for r, err := range t.span.records(ctx, cursors) {
		if err != nil {
			break // follow tries again, and reports an error that lasts
		}
		if !t.yield(t.a.view(r), nil) {
			return nil
		}
	}
	if err := damagePassed(cursors); err != nil && !t.yield(nil, err) {
		return nil
	}
	t.start(cursors)
	t.tasks.Go(t.watchQueues)
	for {
		select {
		case <-ctx.Done():
			return nil
		case p := <-t.pages:
			if permanent(p.err) {
				return p.err
			}
			if !t.deliver(p) {
				return nil
			}
		}
	}
}

func permanent(err error) bool {
	return errors.Is(err, rocketmq.ErrClosed) || errors.Is(err, rocketmq.ErrTopicNotFound) ||
		errors.Is(err, rocketmq.ErrNoPermission) || errors.Is(err, rocketmq.ErrUnauthorized)
}

// deliver reports whether the caller wants more.
func (t *tail) deliver(p tailPage) bool {
	reported := t.failing[p.broker]
	t.failing[p.broker] = p.err != nil
	if p.err != nil {
		return reported || t.yield(nil, fmt.Errorf("reading topic %s at broker %s: %w", t.topic, p.broker, p.err))
	}
	if p.lost != nil && !t.yield(nil, p.lost) {
		return false
	}
	for _, r := range p.records {
		if !t.span.tooEarly(r) && !t.yield(t.a.view(r), nil) {
			return false
		}
	}
	return true
}

func (t *tail) start(cursors []*cursor) {
	for _, c := range cursors {
		t.followed[c.queue] = true
		t.tasks.Go(func(ctx context.Context) { t.follow(ctx, c) })
	}
}

// follow pulls one queue until ctx ends.
func (t *tail) follow(ctx context.Context, c *cursor) {
	if len(c.page) > 0 {
		c.next, c.page = c.page[0].QueueOffset, nil
	}
	var failedAt time.Time
	for ctx.Err() == nil {
		asked, from := time.Now(), c.next
		records, err := c.pull(ctx, tailWait)
		if err != nil && c.removed(ctx) {
			failedAt = time.Time{}
			clock.Sleep(ctx, clock.Real(), tailNewQueue) // it may be added again
			continue
		}
		page := tailPage{broker: c.queue.Broker, records: records, err: err, lost: damage(c)}
		if c.next < from {
			page.lost = fmt.Errorf("queue %s no longer reaches offset %d; continuing at %d", queueOf(c.rt, c.queue), from, c.next)
		}
		if err == nil {
			failedAt = time.Time{}
		} else if failedAt.IsZero() {
			failedAt = time.Now()
		}
		if err == nil || permanent(err) || time.Since(failedAt) >= tailPatience {
			select {
			case t.pages <- page:
			case <-ctx.Done():
			}
		}
		if len(records) == 0 && !errors.Is(page.lost, errDamaged) {
			if err != nil {
				c.rt.RefreshRoute(c.queue.Topic)
			}
			clock.Sleep(ctx, clock.Real(), time.Second/2-time.Since(asked))
			if r, err := c.rt.Route(ctx, c.queue.Topic); err == nil {
				c.host = r.Host(c.queue.Broker, c.queue.QueueID)
				c.addr = cmp.Or(c.rt.Reader(r.Brokers[c.host]), c.addr)
			}
		}
	}
}

// watchQueues follows queues that are added, or whose broker was down at the start.
func (t *tail) watchQueues(ctx context.Context) {
	late := Range{From: t.span.From, LiteTopic: t.span.LiteTopic}
	if k := late.From.Kind(); k != rocketmq.PositionEarliest && k != rocketmq.PositionTime {
		late.From = rocketmq.AtTime(t.began)
	}
	for clock.Sleep(ctx, clock.Real(), tailNewQueue) {
		_, r, err := t.a.topicRoute(ctx, t.topic)
		if err != nil {
			continue // the known queues need no name server
		}
		late.Queues = nil
		for _, q := range r.Readable {
			if t.span.has(q.Broker, q.ID) && !t.followed[wire.MessageQueue{Topic: r.Topic, Broker: q.Broker, QueueID: q.ID}] {
				late.Queues = append(late.Queues, rocketmq.Queue{Broker: q.Broker, ID: int(q.ID)})
			}
		}
		if len(late.Queues) > 0 {
			cursors, _ := t.a.open(ctx, t.topic, late) // the next round tries the rest again
			t.start(cursors)
		}
	}
}
