package consume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// polledState says which messages of a cursor are done in a consumer that is polled.
//
// By default those are all that polls have returned, except for the latest poll: an application
// that polls again is done with what it got before. That is decided when the offset is sent, so
// a poll only has to count itself. With manual commits the messages are done that Commit was
// called for.
type polledState struct {
	l *PollConsumer

	place    place       // PollConsumer.pollMu guards it
	unloaded atomic.Bool // see unloadPaused

	// queue.mu guards these.
	mark     int64  // manual: everything before it is committed; -1: nothing is to be committed
	lastPoll uint64 // number of the last poll that returned messages of the queue, 0 for none
	first    int64  // offset of the first message that it returned
	limit    int64  // messages from here on never become done, see limitCommits
	voided   voided
	// left is the message at first, if the application has left its loop there. Later polls do not confirm it, but return it again.
	left *leftMessage
}

// A leftMessage is the result of a poll for one message.
type leftMessage struct {
	msgs []*rocketmq.MessageView
	err  error
}

// isLatest reports whether the latest poll has returned messages of the queue, and they are not committed.
func (s *polledState) isLatest() bool { return s.lastPoll == s.l.polls.Load() }

// returnedEnd returns the offset after the messages that the application has, or has had.
func (s *polledState) returnedEnd(cur *cursor) int64 {
	end := min(cur.Lowest(), s.limit)
	if s.left != nil && !s.isLatest() {
		return min(end, s.first)
	}
	return end
}

// voided are the messages that the application was working on when an operator reset the offset.
type voided struct {
	from, to int64
	poll     uint64 // the latest at that time
}

// noteReset notes that this cursor replaces old because of a reset. s may be nil. The caller holds queue.mu.
func (s *polledState) noteReset(old *cursor) {
	if s == nil {
		return
	}
	s.voided = old.polled.voided // unless it has returned messages, it may stem from a reset, too
	if from, to := old.resumeOffsetLocked(), old.Lowest(); from < to {
		s.voided = voided{from: from, to: to, poll: s.l.polls.Load()}
	}
}

// undoesReset reports whether a Seek to an offset would repeat a message that a reset has voided, before
// any poll could have shown that reset to the application.
func (cur *cursor) undoesReset(offset int64) bool {
	cur.q.mu.Lock()
	defer cur.q.mu.Unlock()
	v := cur.polled.voided
	return v.poll == cur.polled.l.polls.Load() && v.from <= offset && offset < v.to
}

func (s *polledState) commitOffset(cur *cursor) int64 {
	switch {
	case s.l.manual:
		return s.mark
	case s.left != nil, s.isLatest():
		return s.first
	}
	return min(cur.Lowest(), s.limit)
}

// skipped advances the mark: where everything before was committed, messages that are not
// wanted need no commit of the application. s may be nil.
func (s *polledState) skipped(from, to int64) {
	if s != nil && s.mark == from {
		s.mark = to
	}
}

// returned notes that the latest poll returns messages from an offset on.
func (s *polledState) returned(offset int64) {
	s.voided = voided{}
	s.lastPoll, s.first = s.l.polls.Load(), offset
}

// manualOffsets is the [offsets] of an application that decides what is committed: nothing is
// sent that it has not asked for, and nothing twice unless the broker has lost it.
type manualOffsets struct{ brokerOffsets }

func newManualOffsets(c *core) manualOffsets { return manualOffsets{brokerOffsets{c, math.MaxInt64}} }

func (manualOffsets) withPulls() bool { return false }

// outstanding reports whether messages were returned that are not done.
func (q *queue) outstanding() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cursor == nil {
		return false
	}
	off := q.cursor.commitOffsetLocked()
	return off >= 0 && off < q.cursor.polled.returnedEnd(q.cursor)
}

// markReturned marks all messages that were returned as done. It reports whether the broker has
// not confirmed that offset yet, or may have lost it.
func (q *queue) markReturned() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	cur := q.cursor
	if cur == nil {
		return false
	}
	s := cur.polled
	if s.isLatest() {
		s.left = nil // The commit includes it.
	}
	s.mark, s.lastPoll = s.returnedEnd(cur), 0
	confirmed, _ := cur.commits.Confirmed()
	return s.mark != confirmed || cur.commits.MayBeLost()
}

// commitConfirmed reports whether the broker has confirmed all that the application committed.
func (q *queue) commitConfirmed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	cur := q.cursor
	if cur == nil {
		return true
	}
	confirmed, _ := cur.commits.Confirmed()
	return cur.polled.mark < 0 || cur.polled.mark == confirmed
}

// Commit commits what polls have returned of these queues, or of all if none are named, and
// waits until the brokers have confirmed it. A queue that is being given to another member can
// still be committed.
func (l *PollConsumer) Commit(ctx context.Context, keys []rocketmq.Queue) error {
	keys = l.publicKeys(keys)
	if l.life.Err() != nil && !l.leaving.Load() {
		return rocketmq.ErrClosed
	}
	l.commits.Store(true)
	var mine, leaving []*queue
	var errs []error
	if len(keys) == 0 {
		mine, leaving = sourcesIn[*queue](&l.table, starting|assigned), sourcesIn[*queue](&l.table, releasing)
	}
	for _, key := range keys {
		if q, ok := l.table.find(key, starting|assigned).(*queue); ok {
			mine = append(mine, q)
		} else if q, ok := l.table.find(key, releasing).(*queue); ok {
			leaving = append(leaving, q)
		} else {
			errs = append(errs, notAssigned(key))
		}
	}
	confirmed := func(q *queue) bool { return !q.markReturned() }
	if mine = slices.DeleteFunc(mine, confirmed); len(mine) > 0 {
		errs = append(errs, l.offsets.commitNow(ctx, mine, true))
	}
	for _, q := range slices.DeleteFunc(leaving, confirmed) {
		errs = append(errs, l.commitReleasing(ctx, q))
	}
	l.announce()
	return errors.Join(errs...)
}

// commitReleasing commits a queue that another member has by now, unless that one is further.
func (l *PollConsumer) commitReleasing(ctx context.Context, q *queue) error {
	stored, err := q.topic.start.Committed(ctx, q.key)
	if err != nil || stored.Offset >= q.resumeOffset() {
		return err
	}
	return l.offsets.commitNow(ctx, []*queue{q}, true)
}

var errNotAssigned = errors.New("the queue is not assigned to this consumer")

func notAssigned(key rocketmq.Queue) error {
	return fmt.Errorf("queue %s: %w (%w)", key, errNotAssigned, rocketmq.ErrRevoked)
}

// keepsOwnOffsets reports whether the application has gone on from the messages of q, and seems not to commit at all.
func (l *PollConsumer) keepsOwnOffsets(q *queue) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return l.manual && !l.commits.Load() && !q.cursor.polled.isLatest()
}

// drain implements [delivery].
func (l *PollConsumer) drain(ctx context.Context, q *queue) (takenBack bool) {
	l.notifyAndWait(ctx, Revoked, q) // the listener may commit
	timer := time.NewTimer(l.drainTimeout)
	defer timer.Stop()
	check := time.NewTicker(time.Second)
	defer check.Stop()
	for {
		changed := l.announcement()
		if !q.outstanding() {
			return false
		}
		select {
		case <-changed:
		case <-check.C:
			if !l.leases.HandsOver() || l.keepsOwnOffsets(q) { // with given queues, no next owner waits
				return false
			}
		case <-timer.C:
			return false
		case <-l.life.Done():
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// Seek continues a queue at another position. What is cached of it is dropped. If the queue is
// just being assigned, Seek waits for it.
func (l *PollConsumer) Seek(ctx context.Context, key rocketmq.Queue, to rocketmq.Position) error {
	key.Topic = l.publicName(key.Topic)
	err := l.seek(ctx, key, to)
	if err != nil && l.opened.Load() {
		leaving := releasing
		if l.life.Err() != nil {
			leaving = anyStage
		}
		if q, ok := l.table.find(key, leaving).(*queue); ok {
			q.limitCommits(to)
		}
	}
	return err
}

func (l *PollConsumer) seek(ctx context.Context, key rocketmq.Queue, to rocketmq.Position) error {
	if err := l.Open(ctx); err != nil {
		return err
	}
	q, err := l.awaitAssigned(ctx, key)
	if err != nil {
		return err
	}
	asking, cancel := l.bound(ctx)
	off, err := l.seekOffset(asking, q.topic, key, to)
	if err == nil && to.Kind() == rocketmq.PositionOffset && q.outstanding() {
		// Otherwise the offset would be committed over a pending reset, and a Close could miss its announcement.
		q.probe(asking)
	}
	cancel()
	if err != nil {
		return fmt.Errorf("seek queue %s to %s: %w", key, to, err)
	}
	sought := func(cur *cursor) {
		cur.commits.NoteSought()
		if l.manual {
			cur.polled.mark = -1 // the application decides when to commit
		}
	}
	for {
		cur := q.current()
		if to.Kind() == rocketmq.PositionOffset && cur != nil && cur.undoesReset(off) {
			l.log.Warn("Seek has no effect, because an operator or a loss at the broker has moved the offset since the last poll", "queue", key, "offset", off)
			return nil
		}
		if q.move(cur, off, sought) {
			return nil
		}
		if q, err = l.awaitAssigned(ctx, key); err != nil {
			return err
		}
	}
}

// limitCommits stands in for Seek in a revoked queue or during Close. The next poll or commit would otherwise
// confirm the messages that the application wants again, and the next owner would skip them.
func (q *queue) limitCommits(to rocketmq.Position) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cursor == nil {
		return
	}
	s := q.cursor.polled
	if s.limit = s.commitOffset(q.cursor); to.Kind() == rocketmq.PositionOffset {
		s.limit = max(s.limit, to.Offset())
	}
}

// seekOffset returns the offset of a position, and an error if the queue does not have it.
func (l *PollConsumer) seekOffset(ctx context.Context, t *topic, key rocketmq.Queue, to rocketmq.Position) (int64, error) {
	queue := t.start.Queue(key)
	off, err := queue.Position(ctx, to)
	if err != nil || to.Kind() != rocketmq.PositionOffset {
		return off, err
	}
	low, err := queue.Position(ctx, rocketmq.Earliest())
	if err != nil {
		return 0, err
	}
	high, err := queue.Position(ctx, rocketmq.StrictLatest())
	if err != nil {
		return 0, err
	}
	if off < low || off > high {
		return 0, &rocketmq.OffsetError{Queue: key, Asked: off, Min: low, Max: high}
	}
	return off, nil
}

// awaitAssigned returns an assigned queue, which may still wait for the listener. It waits for
// one that is about to be assigned.
func (l *PollConsumer) awaitAssigned(ctx context.Context, key rocketmq.Queue) (*queue, error) {
	for {
		// Seek calls again with a queue that is still in the table when closing keeps it from
		// being moved.
		if err := l.ended(ctx); err != nil {
			return nil, err
		}
		changed, ready := l.announcement(), l.rebalancer.readiness()
		select {
		case <-ready:
			ready = nil
		default:
		}
		expected := l.expected(key, ready == nil) && !l.inListener(ctx)
		if q, ok := l.table.find(key, starting|assigned).(*queue); ok {
			return q, nil
		} else if !expected {
			return nil, notAssigned(key)
		}
		select {
		case <-changed:
		case <-ready:
		case <-l.life.Done():
		case <-ctx.Done():
		}
	}
}
