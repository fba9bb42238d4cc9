package send

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
)

// If a send fails, the sends of its key that wait behind it at that moment fail, too. Otherwise they would
// overtake it. So do further calls until its callback begins; see unreported.go. The application can then
// repeat all of them in their order.

// behindFailure returns the cause for a message that is not sent because an earlier one has failed. It does not
// match what was wrong with that one alone, or the application would drop a message that is valid.
func behindFailure(earlier error) error {
	if isBehindFailure(earlier) {
		return causeOf(earlier)
	}
	_, ofSelector := errors.AsType[*selectorError](earlier)
	if ofSelector || errors.Is(earlier, rocketmq.ErrInvalidMessage) || errors.Is(earlier, rocketmq.ErrTooLarge) || errors.Is(earlier, context.Canceled) {
		return fmt.Errorf("%w: %v", rocketmq.ErrEarlierFailed, causeOf(earlier))
	}
	return fmt.Errorf("%w: %w", rocketmq.ErrEarlierFailed, causeOf(earlier))
}

func isBehindFailure(err error) bool { return errors.Is(err, rocketmq.ErrEarlierFailed) }

// causeOf returns an error without the attempts of its send.
func causeOf(err error) error {
	if e, ok := err.(*rocketmq.SendError); ok && e.Cause != nil {
		return e.Cause
	}
	return err
}

// notStored reports whether a record has failed in a way that leaves a gap in the messages of its key.
func (r *record) notStored() bool { return r.err != nil && r.res.Status == rocketmq.SendUnknown }

// gap is a failure, and the place of the last follower that waited behind it.
type gap struct {
	cause error // nil: there is none
	last  int64
}

// causeAt returns why the record at a place must not be sent, or nil.
func (g gap) causeAt(place int64) error {
	if place > g.last {
		return nil
	}
	return g.cause
}

// end returns the place of the last follower. The record that made the order has place 0.
func (k *keyOrder) end() int64 { return k.passed + int64(k.waiting.Len()) }

// causeOfTurn returns why the only record that has the turn in k must not be sent, or nil. k may be nil.
func (k *keyOrder) causeOfTurn() error {
	if k == nil {
		return nil
	}
	return k.gap.causeAt(k.passed)
}

// failWatchers fails the synchronous calls that wait for the record at a place.
func (k *keyOrder) failWatchers(place int64, cause error) {
	for _, w := range k.watchers {
		if w.passed >= place && w.cause == nil {
			w.cause = cause
		}
	}
}

// failAll fails all that waits in k, which may be nil.
func (k *keyOrder) failAll(cause error) {
	if k != nil {
		k.gap = gap{cause, k.end()}
		k.failWatchers(0, cause)
	}
}

// failBehind is called when a record that has the turn in k has failed. It must come before the callback, which
// may send the message again.
func (p *Pipeline) failBehind(k *keyOrder, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	k.failAll(cause)
	p.failInMiddleware(k.id, cause)
	p.blocked.fail(k.id, cause)
}

// failInMiddleware fails the records of a key that have not passed the middleware yet. p.mu is held.
func (p *Pipeline) failInMiddleware(id orderID, cause error) {
	if p.wrapper != nil {
		p.wrapper.keys.byID[id].failAll(cause)
	}
}

// abandon notes that the context of the follower at a place has ended. The lock is held.
func (k *keyOrder) abandon(r *record, place int64) {
	r.abandoned = gap{behindFailure(contextError(r.ctx)), k.end()}
	k.failWatchers(place, r.abandoned.cause)
}

// blockedCalls has the asynchronous calls of each key that wait for room in the window. They have no place in
// an order yet, but come after all its records. Pipeline.mu guards it.
type blockedCalls map[orderID][]*record

func (b blockedCalls) fail(id orderID, cause error) {
	for _, r := range b[id] {
		r.behind = cause
	}
}

// awaitRoom waits for room in the window. It sets r.behind if an earlier send of the key fails meanwhile.
func (p *Pipeline) awaitRoom(r *record, room int) error {
	id := p.orderOf(r.m, &r.opts)
	if id == (orderID{}) {
		return p.window.acquire(r.ctx, room, r.deadline, p.unblockSenders)
	}
	p.mu.Lock()
	p.blocked[id] = append(p.blocked[id], r)
	p.mu.Unlock()

	err := p.window.acquire(r.ctx, room, r.deadline, p.unblockSenders)

	p.mu.Lock()
	p.blocked[id] = slices.DeleteFunc(p.blocked[id], func(other *record) bool { return other == r })
	if len(p.blocked[id]) == 0 {
		delete(p.blocked, id)
	}
	p.mu.Unlock()
	return err
}
