package consume

import (
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// lockState is the [modeState] of an ordered queue.
type lockState struct {
	doneState
	epoch    time.Time    // what lease counts from
	lease    atomic.Int64 // when the lock expires, as time since epoch; 0: this member does not have it
	released atomic.Bool  // the lock was released, for good

	// Set before the queue is in the table.
	offsetSet        bool // an operator or the broker has set the offset
	movedWithoutLock bool // likewise, but another member had the lock, and has to apply the new offset

	dispatcher *dispatcher // that has the messages of a retry queue; only deliver uses it

	// queue.mu guards these.
	lost     bool  // there was a lock
	starting bool  // locked.begin runs
	failure  error // of the last request for the lock
	lockedAt time.Time
	previous *queue // the queue that this one has replaced, while a handler of it may still run
}

func lockOf(q *queue) *lockState { return q.state.(*lockState) }

// held reports whether this member has the lock, by its own clock: a process that was
// suspended must not start a handler with a lock that has expired.
func (s *lockState) held() bool {
	end := s.lease.Load()
	return end != 0 && int64(time.Since(s.epoch)) < end
}

// expires returns when the lock expires, false if this member does not have it.
func (s *lockState) expires() (time.Time, bool) {
	end := s.lease.Load()
	return s.epoch.Add(time.Duration(end)), end != 0
}

// extend notes that the lock was taken or renewed by a request that left at a time.
func (s *lockState) extend(q *queue, at time.Time) {
	s.lease.Store(int64(at.Add(lockLease).Sub(s.epoch)))
	q.mu.Lock()
	s.lockedAt = at
	q.mu.Unlock()
}

// renewed is extend for a queue in the table. waits says that the queue is not pulled yet,
// and begin that the caller must start it.
func (s *lockState) renewed(q *queue, at time.Time) (waits, begin bool) {
	s.extend(q, at)
	q.mu.Lock()
	defer q.mu.Unlock()
	waits = q.phase == phaseAcquiring
	begin = waits && !s.starting
	s.starting = s.starting || begin
	return waits, begin
}

// noteRequest notes whether a request for the lock has failed. A refusal is no failure.
func (s *lockState) noteRequest(q *queue, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s.failure = err
	if q.phase == phaseAcquiring {
		q.lastErr = err
	}
}

// inherit takes over the lock of a queue whose offset was moved. It returns false if there
// is none.
func (s *lockState) inherit(old *queue) bool {
	before := lockOf(old)
	old.mu.Lock()
	s.lost = before.lost
	old.mu.Unlock()
	s.lease.Store(before.lease.Load())
	s.offsetSet = s.held()
	s.movedWithoutLock = !s.offsetSet
	return s.offsetSet
}

// doneBefore returns the offset up to which the queues that q has replaced are done, since
// the offset was moved last.
func doneBefore(q *queue) int64 {
	var off int64
	for p := q; p != nil && !lockOf(p).movedWithoutLock; p = p.replaced() {
		if p != q {
			off = max(off, p.lowest())
		}
		if lockOf(p).offsetSet {
			break
		}
	}
	return off
}

// commitOffsetLocked returns no offset without the lock: its owner commits.
func (s *lockState) commitOffsetLocked(q *queue) int64 {
	if !s.held() {
		return -1
	}
	return q.lowestLocked()
}

func (s *lockState) replacedLocked() *queue { return s.previous }

func (s *lockState) waitingLocked(*queue) (QueueState, rocketmq.StuckReason) {
	why := rocketmq.StuckLock
	if s.failure != nil {
		why = rocketmq.StuckBroker
	}
	switch {
	case s.held():
		return StateWaitingHandler, rocketmq.StuckEarlierHandler
	case s.lost:
		return StateLockLost, why
	}
	return StateWaitingLock, why
}

// describe counts messages that a handler has as transactions: Java's ordered consumer
// does not have those in its cache.
func (s *lockState) describe(q *queue, i *wire.ProcessQueueInfo) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i.Locked, i.LastLockTime = s.held(), millis(s.lockedAt)
	i.CachedCount, i.CachedMinOffset, i.CachedMaxOffset = q.unfinishedLocked(func(p *page, k int) bool { return !p.begun(k) })
	i.TransactionCount, i.TransactionMin, i.TransactionMax = q.unfinishedLocked((*page).begun)
}
