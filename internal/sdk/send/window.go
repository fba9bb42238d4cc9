package send

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// window limits the number and the size of the asynchronous sends in progress. Senders
// that find it full wait in line. A message that is larger than the limit is sent when
// nothing else is in progress.
//
// The number may grow while sends are quick, so that a long round trip does not limit the rate. It
// shrinks again when they queue, because they would run into their timeouts.
type window struct {
	hasWaiters atomic.Bool // the line is not empty

	mu          sync.Mutex // guards all below
	size        int        // maximum number of messages
	least, most int        // bounds of size
	messages    int        // free places; negative after size has shrunk
	bytes       int        // free bytes; negative while a message larger than limit is in progress
	limit       int        // maximum of bytes

	first, last *waiter // the line
	waiters     sync.Pool
}

// waiter is a sender that waits in line.
type waiter struct {
	bytes      int
	admit      chan struct{} // has one slot, filled when it is admitted
	admitted   bool
	prev, next *waiter
	timeout    *time.Timer
}

func (w *window) init(messages, most, bytes int) {
	w.least, w.most = messages, max(most, messages)
	w.size, w.messages, w.bytes, w.limit = messages, messages, bytes, bytes
	w.waiters.New = func() any {
		wt := &waiter{admit: make(chan struct{}, 1), timeout: time.NewTimer(time.Hour)}
		wt.timeout.Stop()
		return wt
	}
}

// fits reports whether there is room. w.mu is held.
func (w *window) fits(bytes int) bool {
	return w.messages > 0 && (w.bytes >= bytes || w.bytes == w.limit)
}

// tryAcquire reserves room if there is some and nobody is waiting for it.
func (w *window) tryAcquire(bytes int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.first != nil || !w.fits(bytes) {
		return false
	}
	w.messages--
	w.bytes -= bytes
	return true
}

// count returns the number of messages in progress.
func (w *window) count() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return int64(w.size - w.messages)
}

// halfFull reports whether half of the messages or bytes are taken.
func (w *window) halfFull() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return 2*w.messages <= w.size || 2*w.bytes <= w.limit
}

// acquire waits until it can reserve room, the deadline has passed or ctx has ended. It
// calls inLine after it has joined the line.
func (w *window) acquire(ctx context.Context, bytes int, deadline time.Time, inLine func()) error {
	wt := w.waiters.Get().(*waiter)
	wt.bytes, wt.admitted = bytes, false
	w.mu.Lock()
	w.enqueue(wt)
	w.admit() // there may be room by now
	w.mu.Unlock()
	inLine()
	wt.timeout.Reset(time.Until(deadline))
	var err error
	select {
	case <-wt.admit:
	case <-ctx.Done():
		if err = contextError(ctx); err == rocketmq.ErrTimeout {
			err = errWindowFull
		}
	case <-wt.timeout.C:
		err = errWindowFull
	}
	wt.timeout.Stop()
	if err != nil {
		w.cancel(wt)
	}
	w.waiters.Put(wt)
	return err
}

// cancel removes a waiter from the line, or releases the room that it was just given.
func (w *window) cancel(wt *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if wt.admitted { // in the meantime
		<-wt.admit
		w.messages++
		w.bytes += wt.bytes
	} else {
		w.remove(wt)
	}
	w.admit()
}

func (w *window) enqueue(wt *waiter) {
	if wt.prev = w.last; wt.prev != nil {
		wt.prev.next = wt
	} else {
		w.first = wt
		w.hasWaiters.Store(true)
	}
	w.last = wt
}

func (w *window) remove(wt *waiter) {
	if wt.prev != nil {
		wt.prev.next = wt.next
	} else {
		w.first = wt.next
	}
	if wt.next != nil {
		wt.next.prev = wt.prev
	} else {
		w.last = wt.prev
	}
	wt.prev, wt.next = nil, nil
	if w.first == nil {
		w.hasWaiters.Store(false)
	}
}

// adapt changes the size after a send has ended. The release of that send admits waiters.
func (w *window) adapt(quick bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case quick && w.size < w.most && w.messages < w.size/2:
		w.size++
		w.messages++
	case !quick && w.size > w.least:
		w.size--
		w.messages--
	}
}

// release gives back room.
func (w *window) release(bytes int) {
	w.mu.Lock()
	w.messages++
	w.bytes += bytes
	w.admit()
	w.mu.Unlock()
}

// admit gives room to the first waiters in line. w.mu is held.
func (w *window) admit() {
	for wt := w.first; wt != nil && w.fits(wt.bytes); wt = w.first {
		w.messages--
		w.bytes -= wt.bytes
		w.remove(wt)
		wt.admitted = true
		wt.admit <- struct{}{} // does not block
	}
}

// errWindowFull matches both ErrTimeout and ErrBusy: the time is over, and sending less
// helps.
var errWindowFull = &windowFull{}

type windowFull struct{}

func (*windowFull) Error() string {
	return "too many asynchronous sends are in progress; send less, or raise WithMaxInFlight and WithMaxInFlightBytes"
}

func (*windowFull) Unwrap() []error { return []error{rocketmq.ErrTimeout, rocketmq.ErrBusy} }
