// Package readahead keeps several pulls for one queue on their way, so that a reader with a backlog
// is not bound by the round trip.
//
// The reader sends its own pulls as it would without a [Window], and tells the window their answers.
// From these the window guesses where the following pages begin, and pulls them. Before the reader
// sends a pull, it asks the window for an answer that covers its offset.
//
// A wrong guess costs time, never a message: a page that ends early leaves a range that is pulled
// separately, and of a page that begins early the reader skips the beginning. Any answer other than
// a page empties the window, and the reader's own pull then meets the same condition.
package readahead

import (
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// maxDepth limits the pages that a window looks ahead, and maxPerClient the unanswered pulls of all windows.
	maxDepth     = 64
	maxPerClient = 256
	// pause is how long only the reader pulls after a failure or a refusal.
	pause = 2 * time.Second
)

// Reader is the owner of a [Window]. Its methods must not block. They are called without a lock.
type Reader interface {
	// Room returns the state of the reader's cache.
	Room() Room
	// Ready ends the wait that [Window.Take] has announced.
	Ready()
	// OffsetReset passes on an operator's reset, which brokers announce only once.
	OffsetReset(next int64)
}

// Room describes a cache. The window keeps within what is left of its limits.
type Room struct {
	Messages, Bytes       int64 // in the cache
	MaxMessages, MaxBytes int64
	MaxPage               int64 // messages that one pull may ask for
	Idle                  bool  // the reader could do more, although it has Messages
}

// Conn takes the pulls of a window: a [remoting.Conn], or the [client.SpareConns] of a proxy.
type Conn interface {
	Start(x remoting.Exchange, deadline time.Time, m remoting.Mode) (remoting.Token, error)
}

// Page is an answer that lets the reader continue at a later offset.
type Page struct {
	From     int64 // the offset that was pulled
	Header   wire.PullResponse
	Body     []byte
	Messages int64 // records in Body
	Took     time.Duration
	Charge   int64 // bytes of the client's budget; the reader that takes the page must release them
}

// Config configures a [Window].
type Config struct {
	Runtime *client.Runtime
	Reader  Reader
	Count   func(body []byte) int // of the records in an answer
	End     int64                 // the offset at which the reader stops; 0: none

	Budget     *budget.Budget
	PerMessage int64 // what Budget is charged for a message, besides its bytes
}

// Window is the pulls that were sent ahead for one queue. It has no goroutine, and is safe for
// concurrent use. Its lock may be taken under one of the reader only by [Window.Covers] and [Window.Ask].
type Window struct {
	cfg Config

	mu      sync.Mutex // guards all below, and the pulls
	conn    Conn       // nil: nothing is pulled until the reader has an answer
	request wire.PullRequest
	pulls   []*pull // by offset
	next    int64   // where the reader continues
	end     int64   // of the queue
	size    sizing
	paused  time.Time // until then
	closed  bool

	heldMessages, heldBytes int64 // of the pulls that have their answer

	awaited *pull // by the reader
	wake    bool  // unlock must call Ready
	freed   int64 // bytes that unlock must release
}

// New returns an empty window.
func New(cfg Config) *Window { return &Window{cfg: cfg, size: sizing{ask: UsualPage}} }

// unlock also does what must not be done with the lock.
func (w *Window) unlock() {
	wake, freed := w.wake, w.freed
	w.wake, w.freed = false, 0
	w.mu.Unlock()
	w.cfg.Budget.Release(freed)
	if wake {
		w.cfg.Reader.Ready()
	}
}

// Ask returns how many messages the reader should ask for.
func (w *Window) Ask() int32 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.size.ask
}

// Answered tells the window the page that the reader's own request has brought. Pulls that are sent
// ahead go to conn, and are copies of req that neither wait nor commit.
func (w *Window) Answered(conn Conn, req *wire.PullRequest, h *wire.PullResponse, body []byte, took time.Duration) {
	room := w.cfg.Reader.Room()
	page := Page{From: req.Offset, Header: *h, Body: body, Messages: int64(w.cfg.Count(body)), Took: took}
	w.mu.Lock()
	defer w.unlock()
	if w.closed {
		return
	}
	if conn != w.conn {
		w.reset()
	}
	w.conn, w.request, w.next, w.end = conn, *req, h.NextOffset, h.MaxOffset
	w.request.SysFlag &^= wire.PullSuspend | wire.PullCommitOffset
	w.request.CommitOffset, w.request.SuspendMillis = 0, 0
	w.size.measure(req.MaxMsgs, &page, room)
	w.size.adjust(&page, room)
}

// Covers reports whether [Window.Take] should be called before the reader pulls from an offset.
func (w *Window) Covers(offset int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.pulls) > 0 && w.pulls[0].from <= offset
}

// Take removes a page that has come over conn, begins at the offset or before it, and ends after it.
// If one is on its way, wait is true and [Reader.Ready] will be called. Otherwise the reader must pull.
func (w *Window) Take(conn Conn, offset int64) (page *Page, wait bool) {
	room := w.cfg.Reader.Room()
	w.mu.Lock()
	defer w.unlock()
	if conn != w.conn {
		w.reset()
	}
	for w.next = offset; len(w.pulls) > 0 && w.pulls[0].from <= offset; {
		p := w.pulls[0]
		if !p.answered {
			w.awaited = p
			return nil, true
		}
		w.pulls = slices.Delete(w.pulls, 0, 1)
		w.unhold(p)
		next := p.Header.NextOffset
		if !p.filler && next-offset < offset-p.from {
			w.size.halve() // most of it was pulled twice
		}
		if next > offset {
			w.next, p.Header.MaxOffset = next, max(p.Header.MaxOffset, w.end)
			w.size.adjust(&p.Page, room)
			return &p.Page, false
		}
		w.freed += p.Charge
	}
	return nil, false
}

// Fill sends the pulls for which there is room. It plans a few at a time, because the connection may take none.
func (w *Window) Fill() {
	room := w.cfg.Reader.Room()
	var few [4]*pull
	for more := true; more; {
		w.mu.Lock()
		fresh, conn := w.plan(room, few[:0]), w.conn
		w.mu.Unlock()
		for i, p := range fresh {
			p.sent = time.Now()
			if _, err := conn.Start(p, p.sent.Add(w.cfg.Runtime.RequestTimeout()), remoting.Try); err != nil {
				w.unsent(fresh[i:])
				return
			}
		}
		more = len(fresh) == len(few)
	}
}

// unsent forgets pulls that the connection has not taken. Their ranges are planned again, or pulled by the
// reader. If the connection is broken, the reader's own pull finds that out.
func (w *Window) unsent(pulls []*pull) {
	w.cfg.Runtime.PullsAhead().Add(-int32(len(pulls)))
	w.mu.Lock()
	defer w.unlock()
	for _, p := range pulls {
		if i := slices.Index(w.pulls, p); i >= 0 {
			w.drop(i, i+1)
		}
	}
}

// plan adds pulls for the ranges between the pages and after the last one, and appends them to fresh until that is full.
func (w *Window) plan(room Room, fresh []*pull) []*pull {
	usual := w.size.usual
	if w.conn == nil || usual.offsets == 0 || w.size.depth() == 0 || !w.paused.IsZero() && time.Now().Before(w.paused) {
		return fresh
	}
	at := w.next
	if len(w.pulls) == 0 || w.pulls[0].from > at {
		at += usual.offsets // the reader pulls this range
	}
	for i := 0; len(fresh) < cap(fresh); i++ {
		if i < len(w.pulls) && w.pulls[i].from <= at {
			at = max(at, w.pulls[i].until())
			continue
		}
		to, filler := at+usual.offsets, i < len(w.pulls)
		depth := w.size.depth()
		if filler { // the pages behind it are of no use without it, so they do not count
			to, depth = min(to, w.pulls[i].from), min(depth+len(w.pulls)-i, 2*maxDepth)
		}
		if to > w.end || w.cfg.End > 0 && at >= w.cfg.End || len(w.pulls) >= depth || !usual.fit(to-w.next, room) {
			return fresh
		}
		p := w.newPull(at, to, filler)
		if p == nil {
			return fresh
		}
		w.pulls, fresh, at = slices.Insert(w.pulls, i, p), append(fresh, p), to
	}
	return fresh
}

// newPull returns nil if the limits of the client allow no further pull.
func (w *Window) newPull(from, to int64, filler bool) *pull {
	usual := w.size.usual
	charge := w.charge(usual.messages, usual.bytes)
	if open := w.cfg.Runtime.PullsAhead(); open.Add(1) > maxPerClient || !w.cfg.Budget.TakeSpare(charge) {
		open.Add(-1)
		return nil
	}
	p := &pull{w: w, from: from, to: to, filler: filler, request: w.request, Charge: charge}
	p.request.Offset, p.request.MaxMsgs = from, w.size.askFor(to-from, filler)
	if p.ask = w.size.ask; filler {
		p.ask = p.request.MaxMsgs
	}
	return p
}

func (w *Window) charge(messages, bytes int64) int64 {
	return bytes + messages*w.cfg.PerMessage
}

// hold keeps the answer of p, or drops p and the pulls after it if it is larger than the room.
func (w *Window) hold(p *pull, page Page, room Room) {
	w.end = max(w.end, page.Header.MaxOffset)
	w.size.measure(p.ask, &page, room)
	size := int64(len(page.Body))
	page.Charge = max(p.Charge, w.charge(page.Messages, size))
	if room.Messages+w.heldMessages+page.Messages > room.MaxMessages || room.Bytes+w.heldBytes+size > room.MaxBytes ||
		!w.cfg.Budget.TakeSpare(page.Charge-p.Charge) {
		w.drop(slices.Index(w.pulls, p), len(w.pulls))
		w.size.halve()
		return
	}
	p.Page, p.answered = page, true
	w.heldMessages, w.heldBytes = w.heldMessages+page.Messages, w.heldBytes+size
	w.endWait(p)
}

func (w *Window) unhold(p *pull) {
	w.heldMessages, w.heldBytes = w.heldMessages-p.Messages, w.heldBytes-int64(len(p.Body))
}

func (w *Window) endWait(p *pull) {
	if w.awaited == p {
		w.awaited, w.wake = nil, true
	}
}

// drop forgets w.pulls[i:j]. They are not cancelled, because one may bring a reset.
func (w *Window) drop(i, j int) {
	for _, p := range w.pulls[i:j] {
		w.unhold(p)
		w.freed += p.Charge
		p.dropped, p.Page = true, Page{}
		w.endWait(p)
	}
	w.pulls = slices.Delete(w.pulls, i, j)
}

func (w *Window) reset() {
	w.drop(0, len(w.pulls))
	w.conn, w.size = nil, sizing{ask: UsualPage}
}

// Reset empties the window, and makes it forget what it knows about the broker.
func (w *Window) Reset() {
	w.mu.Lock()
	defer w.unlock()
	w.reset()
}

// Close empties the window for good.
func (w *Window) Close() {
	w.mu.Lock()
	defer w.unlock()
	w.closed = true
	w.reset()
}

// pull is a request that was sent ahead.
type pull struct {
	Page
	w        *Window
	from, to int64 // to is a guess
	request  wire.PullRequest
	ask      int32 // the size of pages that its answer says something about
	sent     time.Time
	filler   bool // for a range that an earlier pull has left out
	answered bool
	dropped  bool
}

var _ remoting.Extendable = (*pull)(nil)

// until returns where the next pull must begin.
func (p *pull) until() int64 {
	if p.answered {
		return p.Header.NextOffset
	}
	return p.to
}

// AppendFrame implements [remoting.Exchange].
func (p *pull) AppendFrame(dst []byte, opaque int32) []byte {
	rt := p.w.cfg.Runtime
	h := rt.Head()
	h.Encoding, h.Code, h.Opaque = rt.Encoding(), wire.ReqPullMessage, opaque
	e := wire.Begin(dst, h)
	p.request.EncodeExt(&e)
	return e.Finish(nil)
}

// Latest implements [remoting.Extendable]: another pull would only ask for the same bytes again.
func (p *pull) Latest() time.Time { return time.Time{} }

// Done implements [remoting.Exchange].
func (p *pull) Done(f *wire.Frame, err error) {
	w := p.w
	w.cfg.Runtime.PullsAhead().Add(-1)
	page := Page{From: p.from, Took: time.Since(p.sent)}
	decoded := err == nil && page.Header.DecodeExt(f) == nil
	if decoded && f.Code == wire.RespPullOffsetMoved && string(f.Remark) == wire.RemarkOffsetReset {
		w.cfg.Reader.OffsetReset(page.Header.NextOffset)
	}
	ok := decoded && IsPage(f, p.from, &page.Header)
	if ok {
		page.Body, page.Messages = f.KeepBody(), int64(w.cfg.Count(f.Body))
	}
	room := w.cfg.Reader.Room()
	w.mu.Lock()
	switch {
	case p.dropped:
	case ok:
		w.hold(p, page, room)
	default:
		w.reset()
		w.paused = time.Now().Add(pause)
	}
	w.unlock()
	w.Fill()
}

// IsPage reports whether the answer to a pull from an offset has the wanted messages of a range, which
// may be none.
func IsPage(f *wire.Frame, from int64, h *wire.PullResponse) bool {
	return h.NextOffset > from && (f.Code == wire.RespSuccess || f.Code == wire.RespPullRetryImmediately && string(f.Remark) != wire.RemarkDamaged)
}
