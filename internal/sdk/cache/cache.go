// Package cache holds the messages that a consumer has received and not finished.
//
// A [Cache] belongs to the source that fills it. Whoever has a message finishes it, from any goroutine. The
// invariant is that every message before [Cache.Lowest] is finished, so that offset can be committed.
package cache

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Limits bound each cache of a topic. They can change at any time.
type Limits struct {
	Messages, Bytes atomic.Int64
	Span            atomic.Int64 // from the first unfinished offset to the next one; 0: no limit
	Budget          *budget.Budget
}

// MaxBytes returns the most bytes of a cache, and of the inflated bodies in a batch.
func (l *Limits) MaxBytes() int64 { return min(l.Bytes.Load(), l.Budget.Limit()/2) }

// A Cache has the unfinished pages of one source. Its offsets only grow, except with [Cache.Drop].
type Cache struct {
	Limits *Limits

	ctx    context.Context
	cancel context.CancelCauseFunc

	count, bytes atomic.Int64 // of unfinished messages
	stopped      atomic.Bool  // set once, before users is looked at
	revoked      atomic.Bool
	users        atomic.Int32

	mu       sync.Mutex // guards all below
	pages    []*Page    // in the order of their arrival
	next     int64
	passed   int64 // see Pass
	received int64
	doneEnd  int64 // the offset after the latest page that is finished
	doneAt   time.Time
	idle     chan struct{}
}

// New returns an empty cache whose first message will have an offset of at least next.
func New(ctx context.Context, limits *Limits, next int64) *Cache {
	c := &Cache{Limits: limits, next: next, idle: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	return c
}

// Context returns the context for handlers.
func (c *Cache) Context() context.Context { return c.ctx }

// Cancel ends that context.
func (c *Cache) Cancel(cause error) { c.cancel(cause) }

// Add takes a page that is not empty, and the bytes of the budget that were charged for it.
// next is the offset that follows it.
func (c *Cache) Add(p *Page, charge, next int64) {
	size := int64(0)
	for i := range p.meta {
		size += int64(p.meta[i].Size)
	}
	p.charge.Store(charge)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pages, c.next = append(c.pages, p), next
	c.received += int64(len(p.Views))
	c.count.Add(int64(len(p.Views)))
	c.bytes.Add(size)
}

// SetNext sets the offset that follows the messages.
func (c *Cache) SetNext(next int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next = next
}

// Finish marks message i of a page as done, and reports whether that was the last one of the page.
func (c *Cache) Finish(p *Page, i int) (last bool) {
	c.count.Add(-1) // first, so that whoever finishes the last page finds the cache empty
	c.bytes.Add(-int64(p.meta[i].Size))
	if !p.finish(i) {
		return false
	}
	c.mu.Lock()
	if at := slices.Index(c.pages, p); at >= 0 {
		c.pages = slices.Delete(c.pages, at, at+1)
	}
	c.doneAt = time.Now()
	c.doneEnd = max(c.doneEnd, p.views[len(p.views)-1].Offset+1)
	c.mu.Unlock()
	c.release(p)
	return true
}

// ReleaseBudget returns the bytes of all pages early, because some of them may never be finished.
func (c *Cache) ReleaseBudget() { c.release(c.Pages()...) }

func (c *Cache) release(pages ...*Page) {
	for _, p := range pages {
		c.Limits.Budget.Release(p.charge.Swap(0))
	}
}

// Drop empties the cache and goes back to its first unfinished message. None of its messages may be
// finished afterwards.
func (c *Cache) Drop() {
	c.ReleaseBudget()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next = c.lowestLocked()
	c.pages = nil
	c.count.Store(0)
	c.bytes.Store(0)
}

// Count returns the number of unfinished messages.
func (c *Cache) Count() int64 { return c.count.Load() }

// Bytes returns their encoded size.
func (c *Cache) Bytes() int64 { return c.bytes.Load() }

// Full reports whether the cache has as many messages or bytes as it may.
func (c *Cache) Full() bool {
	return c.count.Load() >= c.Limits.Messages.Load() || c.bytes.Load() >= c.Limits.Bytes.Load()
}

// TooWide reports whether the span is exceeded. A slow message must not let the distance between the
// committed and the newest offset grow without bound: after a crash all of it is handled again.
func (c *Cache) TooWide() bool {
	span := c.Limits.Span.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	return span > 0 && c.next-max(c.lowestLocked(), c.passed) > span
}

// Pass lets the span count from an offset, although earlier messages are unfinished. The caller has recorded which ones are not.
func (c *Cache) Pass(offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.passed = offset
}

// FirstWaiting returns the offset of the first message that has neither begun nor finished, or [Cache.Next]. ahead is
// how far that is from where the span counts.
func (c *Cache) FirstWaiting() (offset, ahead int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	offset = c.next
	for _, p := range c.pages {
		if i := p.firstWaiting(); i < len(p.views) {
			offset = p.views[i].Offset
			break
		}
	}
	return offset, offset - max(c.lowestLocked(), c.passed)
}

// Waits reports whether the cache has a message at an offset that has neither begun nor finished.
func (c *Cache) Waits(offset int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pages {
		i, found := slices.BinarySearchFunc(p.Views, offset, func(v *rocketmq.MessageView, offset int64) int { return cmp.Compare(v.Offset, offset) })
		if found {
			return !p.Begun(i) && !p.Finished(i)
		}
	}
	return false
}

// Next returns the offset that follows the messages.
func (c *Cache) Next() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.next
}

// Lowest returns the offset of the first unfinished message, or [Cache.Next] if there is none.
func (c *Cache) Lowest() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lowestLocked()
}

func (c *Cache) lowestLocked() int64 {
	if p, i := c.firstLocked(); p != nil {
		return p.views[i].Offset
	}
	return c.next
}

// First returns the first unfinished message. Its page is nil if there is none.
func (c *Cache) First() (m Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p, i := c.firstLocked(); p != nil {
		m = p.Message(i)
	}
	return m
}

func (c *Cache) firstLocked() (*Page, int) {
	for _, p := range c.pages {
		// All messages of a page are finished a moment before it is removed.
		if i := p.Lowest(); i < len(p.views) {
			return p, i
		}
	}
	return nil, 0
}

// Pages returns those that are not finished.
func (c *Cache) Pages() []*Page {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pages)
}

// Progress returns how many messages were finished, and when the last page was.
func (c *Cache) Progress() (done int64, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.received - c.count.Load(), c.doneAt
}

// Unfinished returns the offsets of the messages that have begun, or of those that have not.
func (c *Cache) Unfinished(begun bool) (offsets []int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pages {
		for i := range p.views {
			if p.Begun(i) == begun && !p.Finished(i) {
				offsets = append(offsets, p.views[i].Offset)
			}
		}
	}
	return offsets
}

// Gaps returns end, the offset after the last finished message, and the unfinished offsets before end. It raises
// end to atLeast, but not beyond the next offset that the cache will receive.
func (c *Cache) Gaps(atLeast int64) (unfinished []int64, end int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	end = max(c.doneEnd, min(atLeast, c.next))
	for _, p := range c.pages {
		for i := range p.views {
			if offset := p.views[i].Offset; p.Finished(i) {
				end = max(end, offset+1)
			} else {
				unfinished = append(unfinished, offset)
			}
		}
	}
	before, _ := slices.BinarySearch(unfinished, end)
	return unfinished[:before], end
}

// BeginUse keeps the cache from becoming idle until EndUse is called. It returns false if the cache
// was stopped.
func (c *Cache) BeginUse() bool {
	c.users.Add(1)
	if c.stopped.Load() {
		c.EndUse()
		return false
	}
	return true
}

// EndUse ends a use.
func (c *Cache) EndUse() {
	if c.users.Add(-1) == 0 && c.stopped.Load() {
		c.closeIdle()
	}
}

// InUse reports whether a use has not ended.
func (c *Cache) InUse() bool { return c.users.Load() > 0 }

func (c *Cache) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users.Load() == 0 && !c.IsIdle() {
		close(c.idle)
	}
}

// Stop keeps further messages from beginning.
func (c *Cache) Stop() {
	c.stopped.Store(true)
	c.closeIdle()
}

// Stopped reports whether Stop was called.
func (c *Cache) Stopped() bool { return c.stopped.Load() }

// Idle is closed when the cache is stopped and not in use.
func (c *Cache) Idle() <-chan struct{} { return c.idle }

// IsIdle reports whether Idle is closed.
func (c *Cache) IsIdle() bool { return run.IsClosed(c.idle) }

// Revoke notes that the unfinished messages will be delivered again, here or to another member.
func (c *Cache) Revoke() { c.revoked.Store(true) }

// Revoked reports whether Revoke was called.
func (c *Cache) Revoked() bool { return c.revoked.Load() }

// Interrupted reports whether the failure of a handler is ignored: its context was ended, or the message
// is delivered again anyway.
func (c *Cache) Interrupted() bool { return c.revoked.Load() || c.ctx.Err() != nil }
