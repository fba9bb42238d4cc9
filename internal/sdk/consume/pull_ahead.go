package consume

import (
	"math"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
)

// A cursor that has been behind has a [readahead.Window]. Its pages enter the cache when the cursor
// would otherwise send a pull, so the limits of the cache and of the span apply as without it.

// commitStep is the number of messages from the window after which the offset is committed. Pulls
// that are sent ahead cannot carry it, because a broker may handle them after a later commit.
const commitStep = 500

// aheadReader is the [readahead.Reader] of a cursor.
type aheadReader struct{ cur *cursor }

// Room implements [readahead.Reader].
func (r aheadReader) Room() readahead.Room {
	cur, l := r.cur, r.cur.Limits
	room := readahead.Room{Messages: cur.Count(), Bytes: cur.Bytes(), MaxMessages: l.Messages.Load(), MaxBytes: l.MaxBytes()}
	if room.MaxPage = room.MaxMessages / 4; l.Span.Load() > 0 {
		room.MaxPage = min(room.MaxPage, l.Span.Load()/8)
	}
	if cur.q.topic.proxied() { // queues may share a connection, on which a larger page would displace more answers
		room.MaxPage = readahead.UsualPage
	}
	room.Idle = cur.feed != nil && cur.feed.WaitsForKeys()
	if cur.q.topic.paused.Load() {
		room.MaxMessages, room.MaxBytes = 0, 0
	}
	return room
}

// Ready implements [readahead.Reader].
func (r aheadReader) Ready() { run.Kick(r.cur.q.wake) }

// OffsetReset implements [readahead.Reader].
func (r aheadReader) OffsetReset(next int64) { r.cur.q.resetAnnounced(r.cur, next) }

// tellWindow passes on a page that the cursor's own pull has brought, and makes the window if the
// queue is behind.
func (p *puller) tellWindow(a *readahead.Page) {
	w := p.window.Load()
	if w == nil && a.Header.MaxOffset-a.Header.NextOffset <= readahead.UsualPage {
		return
	}
	if w == nil {
		w = readahead.New(readahead.Config{
			Runtime: p.rt, Reader: aheadReader{p.cursor}, Count: view.Count, Budget: p.Limits.Budget, PerMessage: cache.ChargePerMessage,
		})
		p.window.Store(w)
	}
	w.Answered(p.aheadConn(), &p.request.h, &a.Header, a.Body, a.Took)
}

// aheadConn returns where pulls are sent ahead. Apache's proxy drops answers when several come at once, so
// there each needs a connection of its own.
func (p *puller) aheadConn() readahead.Conn {
	if p.q.topic.proxied() {
		return p.rt.SpareConns(p.status.connAddr)
	}
	return p.status.conn
}

// pageLimits returns the most messages and bytes that the cursor's own pull asks for.
func (p *puller) pageLimits() (messages, bytes int32) {
	w := p.window.Load()
	if w == nil {
		return readahead.UsualPage, 0
	}
	left := min(p.Limits.Messages.Load()-p.Count(), math.MaxInt32)
	return max(min(w.Ask(), int32(left)), readahead.UsualPage), readahead.PageBytes
}

// takeAhead does with the window what a pull from the offset and its answer would do.
func (p *puller) takeAhead(w *readahead.Window, offset int64) error {
	p.q.mu.Lock()
	p.status.sentAt = time.Now()
	p.q.mu.Unlock()
	page, wait := w.Take(p.aheadConn(), offset)
	if wait {
		w.Fill()
		await(p.ctx, p.q.wake)
	}
	if page == nil {
		return nil
	}
	if err := p.checkFilters(); err != nil {
		p.Limits.Budget.Release(page.Charge)
		return err
	}
	err := p.store(page, offset)
	if err == nil && p.untilSync <= 0 {
		p.untilSync = commitStep
		p.commitAhead()
	}
	return err
}

func (p *puller) commitAhead() {
	if p.q.topic.proxied() { // offsets do not travel with pulls there
		p.q.c.commitSoon()
		return
	}
	p.q.mu.Lock()
	next, ok := p.offsetForPullLocked()
	p.q.mu.Unlock()
	if ok && next > p.commits.Highest() {
		p.newOffsetRequest("", next).SendAhead(p.status.conn)
	}
}

// fillWindow sends pulls ahead if there is room for them.
func (cur *cursor) fillWindow() {
	if w := cur.window.Load(); w != nil {
		w.Fill()
	}
}

// resetWindow drops what was pulled ahead.
func (p *puller) resetWindow() {
	if w := p.window.Load(); w != nil {
		w.Reset()
	}
}
