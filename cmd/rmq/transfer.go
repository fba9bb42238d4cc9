package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
	"github.com/gorocketmq/rocketmq/producer"
)

// repeatedSends counts the messages that were stored at a later attempt.
type repeatedSends struct{ atomic.Int64 }

// OnSend implements [rocketmq.HookSend].
func (r *repeatedSends) OnSend(_ context.Context, s rocketmq.SendInfo) {
	if s.Attempts > 1 && s.Err == nil {
		r.Add(1)
	}
}

// transfer is the sending half of an import or a copy.
type transfer struct {
	*checkpoint
	call        *call
	client      *rocketmq.Client
	topic, verb string
	typed       bool                        // the user types the input, so progress would disturb
	advance     func(*msgfile.Entry)        // moves the checkpoint past an entry that is stored
	describe    func(*msgfile.Entry) string // for errors
	stopped     func()                      // if not nil, may move the checkpoint once more after a failure
	refused     func(*msgfile.Entry, error) // see msgfile.Sender
}

// entrySource yields the entries after those that Messages counts, and tells the progress how many there are.
type entrySource func(*progressLine) iter.Seq2[*msgfile.Entry, error]

// run sends the entries, and finishes the checkpoint.
func (t *transfer) run(ctx context.Context, entries entrySource) error {
	if t.found && !t.resumed && !t.call.cmd.Bool("force") {
		t.release()
		return errors.New("the same command has stopped halfway; continue with --resume, or send all again with --force")
	}
	if t.Sending {
		t.Unsure += msgfile.RoundMessages
	}
	err := t.send(ctx, entries)
	if n := t.call.repeated.Load(); n > 0 {
		t.call.notef("Sent %s again after a failure. The topic may have duplicates.", count(n, "message"))
	}
	if t.Unsure > 0 {
		t.call.notef("Up to %s may have been stored without an answer from the broker. The topic may get duplicates of those.", count(t.Unsure, "message"))
	}
	failed, begun := errors.AsType[*msgfile.SendError](err)
	if begun = begun && (t.total() > 0 || exitCode(err) != exitDenied); begun {
		err = fmt.Errorf("%s: %w", t.describe(failed.Entry), err)
	}
	if begun {
		route, _ := admin.New(t.client).Route(ctx, t.topic) // without it, the error of the send must do
		if i := slices.IndexFunc(t.Queues, func(q rocketmq.Queue) bool { return slices.Contains(route.Missing, q.Broker) }); i >= 0 {
			err = fmt.Errorf("%w\n%s is missing from the name servers", err, t.Queues[i].Broker)
		}
	}
	if errors.Is(err, rocketmq.ErrNotDurable) {
		err = fmt.Errorf("%w\nThe master has stored these messages, so they count as sent", err)
	}
	return t.finish(err, t.total() > 0 || t.resumed || begun)
}

func (t *transfer) send(ctx context.Context, entries entrySource) (err error) {
	// An attempt that is given up early may be stored nevertheless, and so twice.
	limit := t.call.cmd.Duration("timeout")
	p, err := producer.New(t.client, producer.WithTimeout(2*limit), producer.WithAttemptTimeout(limit), producer.WithMaxBody(msgfile.MaxBody))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close(context.WithoutCancel(ctx))) }()
	if len(t.Queues) == 0 {
		t.Queues, err = p.Queues(ctx, t.topic)
		if route, _ := admin.New(t.client).Route(ctx, t.topic); len(route.Missing) > 0 {
			t.call.notef("The target lacks %s, which is missing from the name servers. All messages go to the other brokers, so "+
				"sharding keys may be in other queues than producers choose when it is back.", words(route.Missing))
		}
	} else if t.Unsure > 0 {
		err = t.stillHanging(ctx)
	}
	if err != nil {
		return err
	}
	t.Sending = true
	if err := t.save(); err != nil {
		return err
	}
	shown := new(progressLine)
	if !t.typed {
		shown = t.call.startProgress(t.verb, "message", 0)
	}
	defer shown.stop()
	shown.resumeAt(t.total())
	save := func() error {
		shown.done.Store(t.total())
		return t.save()
	}
	s := msgfile.Sender{Producer: p, Queues: t.Queues, Refused: t.refused}
	s.Stored = func(entries []*msgfile.Entry) error {
		for _, e := range entries {
			if t.advance(e); e.Ahead {
				takeOne(t.Ahead, e.Identity())
			}
			if !e.Refused {
				t.Messages++
			}
		}
		return save()
	}
	s.Ahead = func(entries []*msgfile.Entry) error {
		if t.Ahead == nil {
			t.Ahead = map[uint64]int{}
		}
		for _, e := range entries {
			t.Ahead[e.Identity()]++
		}
		return save()
	}
	if err = s.Send(ctx, markAhead(entries(shown), maps.Clone(t.Ahead))); err == nil {
		return nil
	}
	if failed, ok := errors.AsType[*msgfile.SendError](err); ok {
		t.Unsure += failed.Unsure
	}
	if t.Sending = false; t.stopped != nil {
		t.stopped()
	}
	return errors.Join(err, t.save())
}

// stillHanging returns an error if a broker of the target does not answer. When it wakes up, it
// stores what each run has sent it meanwhile.
func (t *transfer) stillHanging(ctx context.Context) error {
	_, err := admin.New(t.client).TopicStats(ctx, t.topic)
	if some, ok := errors.AsType[*admin.PartialError](err); ok &&
		!slices.ContainsFunc(t.Queues, func(q rocketmq.Queue) bool { return errors.Is(some.Failed[q.Broker], rocketmq.ErrTimeout) }) {
		return nil
	}
	if errors.Is(err, rocketmq.ErrTimeout) {
		return fmt.Errorf("nothing was sent, because the target does not answer: %w", err)
	}
	return nil // sending needs no right to ask
}

// markAhead marks the entries that earlier runs have stored. Equal lines go to the same queue, so the
// first of them are the stored ones.
func markAhead(entries iter.Seq2[*msgfile.Entry, error], ahead map[uint64]int) iter.Seq2[*msgfile.Entry, error] {
	return func(yield func(*msgfile.Entry, error) bool) {
		for e, err := range entries {
			if err == nil && len(ahead) > 0 {
				e.Ahead = takeOne(ahead, e.Identity())
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// takeOne lowers a count, and reports whether there was one.
func takeOne(counts map[uint64]int, id uint64) bool {
	n := counts[id]
	if counts[id]--; n <= 1 {
		delete(counts, id)
	}
	return n > 0
}
