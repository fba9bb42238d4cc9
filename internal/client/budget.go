package client

import (
	"sync"

	"github.com/gorocketmq/rocketmq/internal/base/fifo"
)

// Budget limits the bytes of the messages that all consumers of a client hold: pages as they were
// pulled, and bodies that are inflated for a handler. A page counts as at most half of the limit
// when it is admitted, so that one of any size gets its turn. Queues only read ahead within the
// lower half, so that those that do not move leave room for the others.
type Budget struct {
	limit int64

	mu        sync.Mutex // guards all below
	used      int64
	inflated  int64 // the part of used
	body      int64 // the size of the last inflated body
	inflating bool  // a worker has the turn to inflate
	pages     fifo.Queue[claim]
	bodies    fifo.Queue[claim] // they come first, because handling a message frees its page
}

// claim waits for bytes. granted must not block.
type claim struct {
	bytes   int64
	granted func(bytes int64)
}

// Budget returns the budget of the client's consumers, nil if there is no limit.
func (r *Runtime) Budget() *Budget { return r.budget }

// Limit returns the limit in bytes.
func (b *Budget) Limit() int64 { return b.limit }

func (b *Budget) fits(bytes int64) bool { return b.used+min(bytes, b.limit/2) <= b.limit }

func (b *Budget) contended() bool {
	return b.pages.Len() > 0 || b.bodies.Len() > 0 && b.used+b.body > b.limit
}

// Spare reports whether a queue that has messages may pull more.
func (b *Budget) Spare() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used < b.limit/2 && !b.contended()
}

// TakeSpare takes bytes for a page that is pulled ahead, if they are in the lower half. b may be nil.
func (b *Budget) TakeSpare(bytes int64) bool {
	if bytes == 0 {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+bytes > b.limit/2 || b.contended() {
		return false
	}
	b.used += bytes
	return true
}

// Admit exchanges reserved bytes for those of a page that has arrived, and reports whether there
// is room. The reservation ends in any case.
func (b *Budget) Admit(reserved, bytes int64) (ok bool) {
	b.change(func() {
		b.used -= reserved
		if ok = bytes <= reserved || b.fits(bytes) && (reserved > 0 || !b.contended()); ok {
			b.used += bytes
		}
	})
	return ok
}

// Reserve calls granted when it has reserved room for a page, possibly before it returns.
func (b *Budget) Reserve(bytes int64, granted func(bytes int64)) {
	b.change(func() { b.pages.Push(claim{bytes, granted}) })
}

// Release frees the bytes of a page or a reservation.
func (b *Budget) Release(bytes int64) {
	if bytes > 0 {
		b.change(func() { b.used -= bytes })
	}
}

// BeginInflating calls granted when it is the caller's turn to inflate bodies, and there is room for one
// like the last. The size is unknown before, so one at a time may exceed the limit.
func (b *Budget) BeginInflating(granted func()) {
	b.change(func() { b.bodies.Push(claim{granted: func(int64) { granted() }}) })
}

// EndInflating ends the turn.
func (b *Budget) EndInflating() { b.change(func() { b.inflating = false }) }

// ResizeBodies changes the bytes that a worker holds for inflated bodies. last is the size of the
// latest, 0 if there is no new one. It reports whether there is room for another of that size.
func (b *Budget) ResizeBodies(from, to, last int64) (room bool) {
	b.change(func() {
		b.used, b.inflated = b.used+to-from, b.inflated+to-from
		if last > 0 {
			b.body = last
		}
		room = b.used+last <= b.limit && !b.contended()
	})
	return room
}

// change calls f with the lock, and then grants the claims that fit.
func (b *Budget) change(f func()) {
	var granted []claim
	b.mu.Lock()
	f()
	room := b.inflated == 0 || b.used+b.body <= b.limit
	if b.bodies.Len() > 0 && !b.inflating && room {
		b.inflating, granted = true, append(granted, b.bodies.Pop())
	}
	for (b.bodies.Len() == 0 || room) && b.pages.Len() > 0 && b.fits(b.pages.First().bytes) {
		c := b.pages.Pop()
		b.used, granted = b.used+c.bytes, append(granted, c)
	}
	b.mu.Unlock()
	for _, c := range granted {
		c.granted(c.bytes)
	}
}
