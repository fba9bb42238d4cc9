package offset

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A Start is where a member begins to pull a queue. The broker has that offset.
type Start struct {
	Offset int64
	// Chosen means that the group had no offset, and that this member has just committed one.
	// Another member may have done the same at that moment, and be reading the queue.
	Chosen bool
	// New means that the group has committed nothing in the queue, although another member may have begun to read it.
	New bool
}

// Start returns where the group has stopped in a queue. If it has no offset there, Start commits one: a member that took
// over before the first commit would choose a later start. "No offset is stored" and "the broker cannot be asked" are
// different: the second is an error and never a position. shared says that another member may have had the queue until now.
func (t *Topic) Start(ctx context.Context, q rocketmq.Queue, shared bool) (Start, error) {
	query := t.Committed
	if !shared && !t.cfg.Retry && !t.dependsOnAge() {
		query = t.committedOrYoung
	}
	committed, err := query(ctx, q)
	if err != nil {
		return Start{}, err
	}
	switch {
	case committed.State == Missing:
		return t.startMissing(ctx, q)
	case committed.State == young:
		return t.commitChosen(ctx, q, 0)
	case committed.Offset > 0:
		t.AssumeAge(Earlier)
	case committed.State == ZeroOrMissing && !t.cfg.Retry:
		return t.startAtZero(ctx, q, shared, true)
	}
	return Start{Offset: committed.Offset}, nil
}

// committedOrYoung is [Topic.Committed], but also tells a stored 0 from a young queue if the broker can. It makes both
// queries at once, which saves a new group two round trips.
func (t *Topic) committedOrYoung(ctx context.Context, q rocketmq.Queue) (Committed, error) {
	var exact Committed
	var exactErr error
	asking := run.NewGroup(ctx)
	defer asking.Stop()
	asking.Go(func(ctx context.Context) { exact, exactErr = t.query(ctx, q, true) })
	committed, err := t.Committed(ctx, q)
	if err != nil {
		return committed, err
	}
	asking.Wait()
	switch {
	case errors.Is(exactErr, client.ErrConnection): // The broker may have restarted, so an ordered queue has to confirm its lock.
		return Committed{Offset: None}, exactErr
	case committed.State != ZeroOrMissing, exactErr != nil: // A replica may refuse it. If it matters, startAtZero asks again.
		return committed, nil
	case exact.State == Missing:
		return Committed{State: young}, nil
	}
	return exact, nil
}

// startMissing is Start for a queue in which the broker has found no offset.
func (t *Topic) startMissing(ctx context.Context, q rocketmq.Queue) (Start, error) {
	arrival := t.arrivalOf(q)
	if t.dependsOnAge() {
		age, err := t.decideAge(ctx, t.startAll)
		if err != nil {
			return Start{}, err
		}
		committed, err := t.Committed(ctx, q)
		if age == Earlier && arrival != Added && committed.State == Missing {
			committed, err = t.awaitOffset(ctx, q)
		}
		switch {
		case err != nil:
			return Start{}, err
		case committed.State == Stored:
			return Start{Offset: committed.Offset}, nil
		case committed.State == ZeroOrMissing:
			return t.startAtZero(ctx, q, false, false)
		}
		arrival = max(arrival, Late) // If it was there on time, its broker could not be asked then.
	}
	from := t.StartOf(q, arrival)
	offset, err := t.Resolve(ctx, q, from)
	if err != nil {
		return Start{}, err
	}
	if from != t.group.start && !t.cfg.Retry {
		t.group.log.Info("the queue is new to the group, the start position does not apply", "queue", q, "from", from.String(), "offset", offset)
	}
	return t.commitChosen(ctx, q, offset)
}

// dependsOnAge reports whether it matters when the group has started.
func (t *Topic) dependsOnAge() bool {
	return !t.cfg.Retry && t.group.start.Kind() != rocketmq.PositionEarliest
}

// StartAlone is Start for a consumer that is given single queues, and so says nothing about the others. since is
// when it was given the queue, or zero for a queue of its configuration. added says that the topic got the queue later.
func (t *Topic) StartAlone(ctx context.Context, q rocketmq.Queue, since time.Time, added bool) (Start, error) {
	f := facts{configured: t.group.start, memberStarted: since, age: New}
	if added {
		f.arrival = Added
	} else if !since.IsZero() {
		f.arrival = Late
	}
	committed, offset, err := t.committedOr(ctx, q, startOf(f))
	switch {
	case err != nil:
		return Start{}, err
	case committed.State == Missing:
		return t.commitChosen(ctx, q, offset)
	case committed.State == ZeroOrMissing:
		return t.startAtZero(ctx, q, false, false)
	}
	return Start{Offset: offset}, nil
}

func (t *Topic) commitChosen(ctx context.Context, q rocketmq.Queue, offset int64) (Start, error) {
	err := t.rt.AcrossElection(ctx, t.replicated(q), func() error { return t.Queue(q).commit(ctx, offset, offset == 0) })
	if err != nil {
		return Start{}, fmt.Errorf("commit of queue %s: %w", q, err)
	}
	return Start{Offset: offset, Chosen: true, New: true}, nil
}

// previousCommit is how long the previous owner of a queue may take to commit when it hears that the group has changed.
const previousCommit = 100 * time.Millisecond

// startAtZero is Start for a queue whose broker has responded with ZeroOrMissing. Either way the group begins at 0,
// but the broker only responds like that while the queue is young, so the offset has to be stored. withGroup also
// starts the topic's other queues if the group is new.
func (t *Topic) startAtZero(ctx context.Context, q rocketmq.Queue, shared, withGroup bool) (Start, error) {
	mayDecide := t.dependsOnAge() && !t.hasDecided()
	committed, err := t.query(ctx, q, true)
	if refusedWith(err, rocketmq.Code(wire.RespServiceNotAvailable)) && t.replicated(q) {
		return Start{}, nil // A follower without a majority serves pulls, but takes no commit. The next master gets one.
	}
	if err == nil && committed.State == ZeroOrMissing && shared && !t.isStored(q) {
		if !clock.Sleep(ctx, clock.Real(), previousCommit) {
			return Start{}, context.Cause(ctx)
		}
		committed, err = t.query(ctx, q, true)
	}
	if err != nil || committed.State == Stored {
		return Start{Offset: committed.Offset}, err
	}
	if withGroup && mayDecide && t.arrivalOf(q) != Added {
		// This comes first: with an offset in one queue, the others would look new to the group.
		if _, err := t.decideAge(ctx, t.startAll); err != nil {
			return Start{}, err
		}
		committed, err = t.query(ctx, q, false) // Apache's brokers store any offset, so look immediately before.
	}
	if err != nil || committed.Offset > 0 || t.isStored(q) {
		return Start{Offset: max(committed.Offset, 0)}, err
	}
	if err := t.Queue(q).CommitForward(ctx, 0); err != nil {
		return Start{}, fmt.Errorf("commit of queue %s: %w", q, err)
	}
	committed, err = t.query(ctx, q, false)
	return Start{Offset: max(committed.Offset, 0), New: committed.Offset <= 0}, err
}

// awaitOffset waits a moment for the offset of a queue: another member may be starting the group in all of them.
func (t *Topic) awaitOffset(ctx context.Context, q rocketmq.Queue) (Committed, error) {
	limit, cancel := context.WithTimeout(ctx, StartLimit)
	defer cancel()
	for clock.Sleep(limit, clock.Real(), checkAgain) {
		if committed, err := t.Committed(limit, q); err == nil && committed.State != Missing {
			return committed, nil
		}
	}
	return t.Committed(ctx, q)
}

// startAll gives a group without offsets one in each queue of the first route. If a broker does not respond, its
// queues start when it does.
func (t *Topic) startAll(ctx context.Context) {
	first, _ := t.FirstRoute()
	if first == nil {
		return
	}
	t.eachBroker(ctx, first, func(ctx context.Context, _ string, queues []rocketmq.Queue) {
		// Apache's brokers can lose one of a group's first commits in a topic if they handle several at once.
		t.startEach(ctx, queues[:1])
		t.startEach(ctx, queues[1:])
	})
}

// startEach has a timeout of its own, so that a lost response leaves time for the queues of the next call.
func (t *Topic) startEach(ctx context.Context, queues []rocketmq.Queue) {
	ctx, cancel := context.WithTimeout(ctx, t.rt.RequestTimeout())
	defer cancel()
	run.EachLimited(ctx, parallelRequests, queues, func(ctx context.Context, q rocketmq.Queue) error {
		if err := t.startOne(ctx, q); err != nil {
			t.group.log.Debug("start position not committed", "queue", q, "err", err)
		}
		return nil
	})
}

// startOne commits the start of a queue, unless the group is further.
func (t *Topic) startOne(ctx context.Context, q rocketmq.Queue) error {
	committed, offset, err := t.committedOr(ctx, q, t.StartOf(q, t.arrivalOf(q)))
	if err == nil && committed.State != Stored {
		err = t.Queue(q).commit(ctx, offset, offset == 0)
	}
	if err == nil && offset == 0 {
		t.noteStored(q)
	}
	return err
}

// committedOr also returns the offset at which to continue: the group's, or that of a position if it has none.
func (t *Topic) committedOr(ctx context.Context, q rocketmq.Queue, from rocketmq.Position) (Committed, int64, error) {
	committed, err := t.Committed(ctx, q)
	if err != nil || committed.State != Missing {
		return committed, committed.Offset, err
	}
	start, err := t.Resolve(ctx, q, from)
	if err != nil || start == 0 {
		return committed, 0, err
	}
	// Apache 5.x responds with 0 for a young queue only once it has a message. If the first
	// message has arrived since the query, a start at the end would skip it.
	committed, err = t.Committed(ctx, q)
	if err != nil || committed.State != Missing {
		return committed, committed.Offset, err
	}
	return committed, start, nil
}

// Resolve returns the offset of a start position in a queue.
func (t *Topic) Resolve(ctx context.Context, q rocketmq.Queue, from rocketmq.Position) (offset int64, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("start of queue %s at %s: %w", q, from, err)
		}
	}()
	queue := t.Queue(q)
	if from.Kind() != rocketmq.PositionOffset {
		return queue.Position(ctx, from)
	}
	end, err := queue.Position(ctx, rocketmq.StrictLatest())
	return min(from.Offset(), end), err // If the first pull had to correct the offset, that would skip what has been sent until then.
}

const (
	// followAgain is the pause between two queries while an offset moves.
	followAgain = 50 * time.Millisecond
	// followLimit is when the offset is read last. That request has its whole timeout, because the broker may pause.
	followLimit = 900 * time.Millisecond
)

// AwaitLastCommit returns the offset at which the previous owner of a queue has stopped. known is the last one that
// was read. An owner that makes no claims, such as Java's client, is still at work as long as the offset moves.
// With an error, the result is the last offset that could be read.
func (t *Topic) AwaitLastCommit(ctx context.Context, q rocketmq.Queue, known int64) (int64, error) {
	until := time.Now().Add(followLimit)
	for {
		committed, err := t.committedInTurn(ctx, q)
		moved := err == nil && committed.State != Missing && committed.Offset != known
		if moved {
			known = committed.Offset
		}
		if err == nil && !moved || time.Until(until) < followAgain {
			return known, err
		}
		if !clock.Sleep(ctx, clock.Real(), followAgain) {
			return known, context.Cause(ctx)
		}
	}
}

// committedInTurn is Committed for queues that may all ask at the same moment.
func (t *Topic) committedInTurn(ctx context.Context, q rocketmq.Queue) (Committed, error) {
	ctx, cancel := context.WithTimeout(ctx, t.rt.RequestTimeout())
	defer cancel()
	if err := t.requests.Acquire(ctx, 1); err != nil {
		return Committed{}, err
	}
	defer t.requests.Release(1)
	return t.Committed(ctx, q)
}
