package dispatch

import (
	"time"
)

// With a batch wait, messages stay in their lanes until a call is due. They have not begun, so a stop, a pause and
// [Feed.Recall] treat them like any that wait for a worker. A call is due when its batch is full, when its oldest message
// has waited long enough, or when no further message can come.

// batchWait is the state of the batch wait of a handler. Handler.mu guards it.
type batchWait struct {
	longest time.Duration // 0: the handler has no batch wait

	// pending says that a worker has found no call due. No worker is started until a push or the timer clears it.
	pending bool
	// missing is the number of messages that would fill a pending batch. Each push lowers it, and at 0 a worker counts again.
	missing int

	timerAt time.Time // of the earliest timer that is set; zero: none is
}

// Filling reports whether messages wait for their batch to fill, although a worker is free.
func (h *Handler) Filling() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.fillingLocked()
}

// fillingLocked does not depend on pending, which is false for a moment whenever a worker counts again.
func (h *Handler) fillingLocked() bool {
	workerFree := h.active < h.limit || h.waking
	return h.fill.longest > 0 && workerFree && !h.blockedLocked()
}

// checkBatch makes a worker check whether a call is due.
func (h *Handler) checkBatch() {
	h.mu.Lock()
	pending := h.fill.pending
	h.fill.pending = false
	h.wakeAndUnlock(pending)
}

// notePushLocked ends the wait if new work may have made a call due.
func (h *Handler) notePushLocked(l *lane, w *work) {
	f := &h.fill
	if !f.pending {
		return
	}
	f.missing -= len(w.views)
	full := f.missing <= 0
	urgent := w.maxCall > 0 || l.cannotFill()
	dueBeforeTimer := w.arrived.Add(f.longest).Before(f.timerAt)
	if full || urgent || dueBeforeTimer {
		f.pending = false
	}
}

// cannotFill reports whether the feed of a lane gets no further messages until those that wait are handled.
func (l *lane) cannotFill() bool {
	if len(l.workers) > 0 {
		return false // The end of their calls frees capacity in the cache.
	}
	return l.feed.full()
}

// dueLocked returns the number of messages for a call that is due. If that is 0, it begins the wait.
func (h *Handler) dueLocked(now time.Time) int {
	batch := int(h.batch.Load())
	messages, urgent, oldest := 0, false, now
	for _, l := range h.ready.All() {
		if l.next() == nil {
			continue
		}
		urgent = urgent || l.cannotFill()
		for _, w := range l.items.All() {
			if w.left() <= 0 {
				continue
			}
			messages += w.left()
			if messages >= batch {
				return batch
			}
			urgent = urgent || w.maxCall > 0
			if w.arrived.Before(oldest) {
				oldest = w.arrived
			}
		}
	}
	deadline := oldest.Add(h.fill.longest)
	if messages == 0 || urgent || !now.Before(deadline) {
		return messages
	}
	h.fill.pending = true
	h.fill.missing = batch - messages
	h.setTimerLocked(deadline)
	return 0
}

// setTimerLocked makes sure that a worker checks the batch no later than at deadline.
func (h *Handler) setTimerLocked(deadline time.Time) {
	if at := h.fill.timerAt; !at.IsZero() && !at.After(deadline) {
		return
	}
	h.fill.timerAt = deadline
	h.d.timers.after(time.Until(deadline), func() {
		h.mu.Lock()
		if h.fill.timerAt.Equal(deadline) {
			h.fill.timerAt = time.Time{}
		}
		h.fill.pending = false
		h.wakeAndUnlock(h.ready.Len() > 0)
	})
}

// claimBatchLocked gives a worker the pieces of a call, and reports whether one was due.
func (h *Handler) claimBatchLocked(me *worker) bool {
	now := time.Now()
	h.fill.pending = false
	size := h.dueLocked(now)
	if size == 0 {
		return false
	}
	if wait := h.reserveRate(size, now); wait > 0 {
		h.waiting = true
		h.d.timers.after(wait, h.unblock)
		return false
	}
	taken := h.takePiecesLocked(me, size)
	if rate := h.rate.Load(); rate != nil {
		rate.giveBack(size - taken)
	}
	return taken > 0
}

// takePiecesLocked takes up to size messages off the lanes that are ready, and returns their number.
// Lanes that have more go to the end of the line, so they take turns.
func (h *Handler) takePiecesLocked(me *worker, size int) (taken int) {
	for range h.ready.Len() {
		if taken == size {
			break
		}
		l := h.ready.Pop()
		l.ready = false
		before := taken
		for w := l.next(); w != nil && taken < size; w = l.next() {
			if w.maxCall > 0 && taken >= w.maxCall {
				break
			}
			if w.maxCall > 0 {
				size = min(size, w.maxCall)
			}
			from, to := w.nextBatch(size - taken)
			if from >= to {
				continue // A worker from before the wait was tuned has taken the rest.
			}
			me.pieces = append(me.pieces, w.part(from, to))
			taken += to - from
		}
		if taken > before {
			me.enter(l)
		}
		h.offerLocked(l)
	}
	return taken
}

// enter notes that the worker has taken pieces off a lane.
func (w *worker) enter(l *lane) {
	l.workers = append(l.workers, w)
	if w.lane == nil {
		w.lane, w.work = l, w.pieces[0]
	} else {
		w.moreLanes = append(w.moreLanes, l)
	}
}
