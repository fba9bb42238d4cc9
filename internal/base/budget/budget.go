// Package budget shares a limit of memory among the consumers of a client.
package budget

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/fifo"
)

const (
	// unlimited is the limit of a budget without one. Sums of it do not overflow.
	unlimited = 1 << 60
	// usualBody is the most that a turn inflates without knowing the size before; see compress.UsualSize.
	usualBody = 4 << 20
	// stalledAfter is how long a share may keep all of its pages before it counts as stalled.
	stalledAfter = 2 * time.Second
)

// Budget limits the bytes of the messages that all consumers of a client hold: pages as they were
// pulled, and bodies that are inflated for a handler. Each Budget is one share of the limit, and
// bytes must be released to the share that they were taken from.
//
// A page counts as at most half of the limit when it is admitted, so that one of any size gets its
// turn. Queues only read ahead within the lower half. These rules keep a share that does not move
// from starving the others:
//
//   - A share grows only to three quarters of what the others leave.
//   - The bytes of stalled shares do not count for the first page of another share, nor for its first
//     body. Then the limit can be exceeded by that much for each share.
//   - Others read ahead within half of what stalled shares leave.
type Budget struct {
	*budgetPool

	// budgetPool.mu guards these.
	held     int64
	inflated int64     // the part of held
	moved    time.Time // when it released a page last, or began to hold bytes
	stalled  bool
	pages    fifo.Queue[claim]
	bodies   fifo.Queue[claim] // they come first, because handling a message frees its page
}

// budgetPool is what the shares of a limit have in common.
type budgetPool struct {
	limit int64

	mu             sync.Mutex // guards all below
	used           int64
	stalledBytes   int64                // the part of used
	expected       int64                // not part of used; see Expect
	body           int64                // the size of the last inflated body, up to usualBody
	inflating      int64                // workers that have a turn to inflate
	inflatingBytes int64                // the most that they inflate
	holders        map[*Budget]struct{} // the shares that hold bytes
	waiting        []*Budget            // those with claims, in the order of their turns
}

// claim waits for bytes. granted must not block.
type claim struct {
	bytes   int64
	granted func(bytes int64)
}

// New returns the first share of a limit in bytes. 0 means no limit.
func New(limit int64) *Budget {
	if limit <= 0 || limit > unlimited {
		limit = unlimited
	}
	return &Budget{budgetPool: &budgetPool{limit: limit, holders: make(map[*Budget]struct{})}}
}

// Share returns a new share of the same limit. It needs no closing.
func (b *Budget) Share() *Budget { return &Budget{budgetPool: b.budgetPool} }

// Limit returns the limit in bytes.
func (b *Budget) Limit() int64 { return b.limit }

// add changes the bytes that the share holds.
func (b *Budget) add(bytes int64) {
	if bytes == 0 {
		return
	}
	if b.held == 0 {
		b.holders[b], b.moved = struct{}{}, time.Now()
	}
	b.held, b.used = b.held+bytes, b.used+bytes
	if b.stalled {
		b.stalledBytes += bytes
	}
	if b.held == 0 {
		delete(b.holders, b)
		b.stalled = false
	}
}

// free returns the bytes that are neither used nor expected. It is negative above the limit.
func (b *Budget) free() int64 { return b.limit - b.used - b.expected }

func (b *Budget) fits(bytes int64) bool {
	if bytes = min(bytes, b.limit/2); b.held == 0 {
		return bytes <= b.free()+b.stalledBytes
	}
	return b.held+bytes <= (b.free()+b.held)/4*3
}

// roomForBody reports whether there is room for a body, or no body can make room. Size 0 stands for one like the last.
func (b *Budget) roomForBody(size int64) bool {
	if cmp.Or(size, b.body) <= b.free() {
		return true
	}
	for h := range b.holders {
		if h.inflated > 0 && (h == b || !h.stalled) {
			return false
		}
	}
	return true
}

// bodyWaits reports whether pages must leave room for a body.
func (b *Budget) bodyWaits() bool {
	return slices.ContainsFunc(b.waiting, func(w *Budget) bool {
		return w.bodies.Len() > 0 && (w == b || !w.stalled) && !w.roomForBody(w.bodies.First().bytes)
	})
}

// contended reports whether there are claims that the share must not overtake.
func (b *Budget) contended() bool {
	return b.pages.Len() > 0 || b.bodyWaits() || slices.ContainsFunc(b.waiting, (*Budget).awaitsFirstPage)
}

func (b *Budget) awaitsFirstPage() bool { return b.held == 0 && b.pages.Len() > 0 }

// spare returns the bytes that are left for reading ahead.
func (b *Budget) spare() int64 {
	switch {
	case b.contended():
		return 0
	case b.stalled:
		return min(b.limit/2-b.used, b.free())
	}
	return min((b.limit+b.stalledBytes)/2-b.used, b.free()+b.stalledBytes)
}

// Spare reports whether a queue that has messages may pull more.
func (b *Budget) Spare() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.spare() > 0
}

// Expect keeps room for a response of up to bytes that cannot be dropped. It returns false unless all such responses
// fit into three quarters of the limit, besides the bytes in use. Nearly all are much smaller, so that room is taken
// from the upper end, and others go on reading ahead.
func (b *Budget) Expect(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+b.expected+bytes > b.limit/4*3 {
		return false
	}
	b.expected += bytes
	return true
}

// EndExpecting undoes a successful [Budget.Expect].
func (b *Budget) EndExpecting(bytes int64) {
	b.change(func() { b.expected -= bytes })
}

// TakeSpare takes bytes for a page that is pulled ahead, if they are in the lower half.
func (b *Budget) TakeSpare(bytes int64) bool {
	if bytes == 0 {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes > b.spare() {
		return false
	}
	b.add(bytes)
	return true
}

// Admit exchanges reserved bytes for those of a page that has arrived, and reports whether there
// is room. The reservation ends in any case.
func (b *Budget) Admit(reserved, bytes int64) (ok bool) {
	b.change(func() {
		b.add(-reserved)
		if ok = bytes <= reserved || b.fits(bytes) && (reserved > 0 || !b.contended()); ok {
			b.add(bytes)
		}
	})
	return ok
}

// TryReserve reserves room for a page if that needs no waiting. It grants no claims, so the caller
// may hold locks.
func (b *Budget) TryReserve(bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	ok := b.fits(bytes) && !b.contended()
	if ok {
		b.add(bytes)
	}
	return ok
}

// Reserve calls granted when it has reserved room for a page, possibly before it returns.
func (b *Budget) Reserve(bytes int64, granted func(bytes int64)) {
	b.change(func() { b.enqueue(&b.pages, claim{bytes, granted}) })
}

// Await is like [Budget.Reserve], but waits. After an error nothing is reserved.
func (b *Budget) Await(ctx context.Context, bytes int64) error {
	return b.await(ctx, &b.pages, bytes, func() { b.Release(bytes) })
}

// await waits until a claim is granted. If ctx ends first, undo is called after the grant.
func (b *Budget) await(ctx context.Context, claims *fifo.Queue[claim], bytes int64, undo func()) error {
	var over atomic.Bool // the grant or the end of the context has come
	granted := make(chan struct{})
	c := claim{bytes, func(int64) {
		if over.Swap(true) {
			undo()
		}
		close(granted)
	}}
	b.change(func() { b.enqueue(claims, c) })
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
		if over.Swap(true) {
			undo()
		}
		return context.Cause(ctx)
	}
}

func (b *Budget) enqueue(claims *fifo.Queue[claim], c claim) {
	if b.pages.Len()+b.bodies.Len() == 0 {
		b.waiting = append(b.waiting, b)
	}
	claims.Push(c)
}

// Release frees the bytes of a page or a reservation.
func (b *Budget) Release(bytes int64) {
	if bytes <= 0 {
		return
	}
	b.change(func() {
		if b.stalled {
			b.stalled, b.stalledBytes = false, b.stalledBytes-b.held
		}
		b.moved = time.Now()
		b.add(-bytes)
	})
}

// FindStalled marks the shares of the limit that have not released a page lately. Call it regularly.
func (b *Budget) FindStalled() {
	b.change(func() {
		for h := range b.holders {
			if !h.stalled && time.Since(h.moved) >= stalledAfter {
				h.stalled, b.stalledBytes = true, b.stalledBytes+h.held
			}
		}
	})
}

// mayInflate reports whether a worker may have a turn. Turns are only given together while there is room
// for the most that all of them inflate.
func (b *Budget) mayInflate(size int64) bool {
	if b.inflating > 0 {
		return b.used+b.inflatingBytes+max(size, usualBody) <= b.limit
	}
	return b.roomForBody(size)
}

func (p *budgetPool) beginInflating(size int64) {
	p.inflating++
	p.inflatingBytes += max(size, usualBody)
}

// TryInflating takes a turn to inflate bodies if that needs no waiting. size is 0 for bodies of the usual
// size. A larger body needs a turn for its size.
func (b *Budget) TryInflating(size int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	ok := b.bodies.Len() == 0 && b.mayInflate(size)
	if ok {
		b.beginInflating(size)
	}
	return ok
}

// AwaitInflating is like [Budget.TryInflating], but waits for the turn. One body at a time may exceed the limit.
func (b *Budget) AwaitInflating(ctx context.Context, size int64) error {
	return b.await(ctx, &b.bodies, size, func() { b.EndInflating(size) })
}

// EndInflating ends a turn for a size.
func (b *Budget) EndInflating(size int64) {
	b.change(func() {
		b.inflating--
		b.inflatingBytes -= max(size, usualBody)
	})
}

// ResizeBodies changes the bytes that a worker holds for inflated bodies. last is the size of the
// latest, 0 if there is no new one. It reports whether there is room for another of that size.
func (b *Budget) ResizeBodies(from, to, last int64) (room bool) {
	b.change(func() {
		b.add(to - from)
		b.inflated += to - from
		if last > 0 {
			b.body = min(last, usualBody)
		}
		room = b.used+last*b.inflating <= b.limit && !b.contended()
	})
	return room
}

// change calls f with the lock, and then grants the claims that fit.
func (b *Budget) change(f func()) {
	var granted []claim
	b.mu.Lock()
	f()
	for len(b.waiting) > 0 {
		i, c := b.nextClaim()
		if i < 0 {
			break
		}
		w := b.waiting[i]
		if b.waiting, granted = slices.Delete(b.waiting, i, i+1), append(granted, c); w.pages.Len()+w.bodies.Len() > 0 {
			b.waiting = append(b.waiting, w)
		}
	}
	b.mu.Unlock()
	for _, c := range granted {
		c.granted(c.bytes)
	}
}

// nextClaim takes the next claim that fits, and returns the index of its share in waiting, or -1.
func (p *budgetPool) nextClaim() (int, claim) {
	for i, w := range p.waiting {
		if w.bodies.Len() > 0 && w.mayInflate(w.bodies.First().bytes) {
			c := w.bodies.Pop()
			p.beginInflating(c.bytes)
			return i, c
		}
	}
	for i, w := range p.waiting {
		if w.pages.Len() > 0 && w.fits(w.pages.First().bytes) && !w.bodyWaits() {
			c := w.pages.Pop()
			w.add(c.bytes)
			return i, c
		}
		if w.awaitsFirstPage() {
			break // small pages would overtake a large one for ever
		}
	}
	return -1, claim{}
}
