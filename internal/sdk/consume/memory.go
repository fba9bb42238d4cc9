package consume

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
)

// How consumers keep within the [client.Budget] of their client, if it has one. The size of an answer
// is unknown when a pull is sent, and the long polls of idle queues must not hold any of the budget.
// So a page is admitted when it arrives. If there is no room it is dropped, and pulled again once
// its size has been reserved. A queue with a backlog reserves the size of its last page in advance.

// chargePerMessage is the memory that a message in a page needs besides its record.
const chargePerMessage = int64(unsafe.Sizeof(rocketmq.MessageView{}) + unsafe.Sizeof(meta{}) + view.OffsetIDLen)

// admit returns the bytes that are charged for a page, and false if it must be dropped.
func (q *queue) admit(body []byte) (charge int64, ok bool) {
	if q.c.budget == nil {
		return 0, true
	}
	charge = int64(len(body)) + int64(view.Count(body))*chargePerMessage
	q.pageSize.Store(charge)
	return charge, q.c.budget.Admit(q.reserved.Swap(0), charge)
}

// mustReserveLocked reports whether the next pull has to wait for a reservation.
func (q *queue) mustReserveLocked() bool {
	return q.c.budget != nil && q.next < q.max && q.failures == 0 && q.reserved.Load() == 0 && q.pageSize.Load() > 0
}

// spareEvery is how often a full queue looks whether others have made room.
const spareEvery = 250 * time.Millisecond

// watchBudget keeps a full queue from waiting for its own handlers alone, which may hang.
func (q *queue) watchBudget() {
	if q.c.budget == nil || q.watching.Swap(true) {
		return
	}
	q.c.timers.after(spareEvery, func() {
		q.watching.Store(false)
		if q.pullIfRoom(); q.full.Load() && !q.stopped.Load() {
			q.watchBudget()
		}
	})
}

// granted ends phaseReserving.
func (q *queue) granted(bytes int64) {
	q.reserved.Add(bytes)
	q.mu.Lock()
	if q.phase == phaseReserving {
		q.phase = phaseIdle
	}
	q.mu.Unlock()
	q.startPull()
	q.mu.Lock()
	pulling := q.phase == phasePulling
	q.mu.Unlock()
	if !pulling {
		q.unreserve()
	}
}

func (q *queue) unreserve() { q.c.budget.Release(q.reserved.Swap(0)) }

// release returns the bytes of a page to the budget, unless that has been done.
func (p *page) release() { p.q.c.budget.Release(p.charge.Swap(0)) }

// inflateLimit returns the size of inflated bodies at which a batch of the topic ends.
func (t *topic) inflateLimit() int64 {
	if b := t.c.budget; b != nil {
		return min(t.limits.bytes.Load(), b.Limit()/2)
	}
	return t.limits.bytes.Load()
}

// beginInflating waits for the turn to inflate bodies. It returns false if the queue's context has ended.
func (w *worker) beginInflating(q *queue) bool {
	var over atomic.Bool // the turn or the end of the context has come
	b, granted := q.c.budget, make(chan struct{})
	b.BeginInflating(func() {
		if over.Swap(true) {
			b.EndInflating()
		}
		close(granted)
	})
	select {
	case <-granted:
		w.inflating = true
	case <-q.ctx.Done():
		w.inflating = over.Swap(true)
	}
	return q.ctx.Err() == nil
}

func (w *worker) endInflating(b *client.Budget) {
	if w.inflating {
		w.inflating = false
		b.EndInflating()
	}
}

// holdBodies notes the size of the inflated bodies that the worker has, and of the last one. It
// reports whether there is room for another.
func (w *worker) holdBodies(b *client.Budget, bytes, last int64) bool {
	if b == nil || bytes == w.held && last == 0 {
		return true
	}
	from := w.held
	w.held = bytes
	return b.ResizeBodies(from, bytes, last)
}
