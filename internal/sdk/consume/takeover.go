package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

const (
	// claimPoll is how often the next owner of a queue tests the claim of the previous one.
	claimPoll = 100 * time.Millisecond

	// An owner that makes no claims, such as Java's client, commits when it hears that the group has changed.
	// handoverFirst is enough for a notice, a list of members and that commit.
	handoverFirst = 100 * time.Millisecond
	// handoverAgain: as long as the offset moves, that owner is still at work.
	handoverAgain = 50 * time.Millisecond
	// handoverLimit is when the offset is read last. That request has its whole timeout, because the broker may pause.
	handoverLimit = time.Second
)

// takeOver waits for the previous owner of an unordered queue, and sets the cursor to its last commit.
// The consumer is ready before that, because the offset will not be lost.
func (q *queue) takeOver(ctx context.Context, cur *cursor) {
	heard := time.Now() // when the previous owner knows of the change
	if q.topic.proxied() {
		heard = heard.Add(memberPoll)
	}
	// This comes first, because an owner that has only just started may not have sent its claim yet.
	clock.Sleep(ctx, clock.Real(), time.Until(heard.Add(handoverFirst-claimPause)))
	q.awaitClaims(ctx, heard.Add(max(q.c.drainTimeout, 2*handoverFirst)))
	until := time.Now().Add(handoverLimit - handoverFirst)
	for ctx.Err() == nil {
		moved, err := q.followOffset(ctx, cur)
		last := time.Until(until) < handoverAgain
		if last && err != nil && ctx.Err() == nil {
			q.c.log.Warn("last commit of a queue's previous owner not read, so messages may be handled twice", "queue", q.key, "err", err)
		}
		if last || err == nil && !moved {
			break
		}
		clock.Sleep(ctx, clock.Real(), handoverAgain)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	cur.pending = cur.pulling.Err() != nil // a queue that has not begun commits nothing
}

// awaitClaims waits until no other member of the group claims the queue, or the broker refuses to tell.
func (q *queue) awaitClaims(ctx context.Context, until time.Time) {
	limit, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	candidates := slices.Clone(*q.topic.otherMembers.Load())
	for !q.readsReplica() {
		claimants, err := q.c.claims.claimants(limit, q, candidates)
		switch {
		case err == nil:
			candidates = claimants
		case limit.Err() == nil && !mayPass(err):
			return
		}
		listed := *q.topic.otherMembers.Load()
		candidates = slices.DeleteFunc(candidates, func(id string) bool { return !slices.Contains(listed, id) })
		if len(candidates) == 0 {
			return
		}
		if !clock.Sleep(limit, clock.Real(), claimPoll) {
			if ctx.Err() == nil {
				q.c.log.Warn("no release of a queue seen in time, so messages may be handled twice", "queue", q.key, "members", candidates)
			}
			return
		}
	}
}

// readsReplica reports whether the queue must go on without its master, which has the claims.
func (q *queue) readsReplica() bool {
	master := q.topic.masterOnly(q.host())
	return q.replicated() && (master == "" || q.c.cfg.Runtime.Down(master))
}

// followOffset sets a cursor that has not begun to the group's offset.
func (q *queue) followOffset(ctx context.Context, cur *cursor) (moved bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, q.c.requestTimeout())
	defer cancel()
	if err := q.topic.requests.Acquire(ctx, 1); err != nil {
		return false, err
	}
	off, stored, err := q.c.storedOffset(ctx, q.topic, q.key)
	q.topic.requests.Release(1)
	if err != nil || !stored || off == cur.Next() {
		return false, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	cur.skipLocked(off)
	cur.noteStoredLocked(off)
	return true, nil
}
