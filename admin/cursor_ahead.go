package admin

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What windows pull ahead: messages for each cursor, and bytes for all that are read together.
// The pages of the cursors are extended up to half as many bytes again.
const (
	aheadMessages = 2000
	aheadBytes    = 32 << 20
)

// lowMessages is the length below which a cursor's page is extended while another cursor pulls.
const lowMessages = aheadMessages / 4

// cursorWindow pulls ahead of a cursor. It needs no closing: pulls that are on their way end by themselves.
type cursorWindow struct {
	*readahead.Window
	bytes int64
	ready chan struct{} // has one slot
}

// Room implements [readahead.Reader].
func (w *cursorWindow) Room() readahead.Room {
	return readahead.Room{MaxMessages: aheadMessages, MaxBytes: w.bytes, MaxPage: aheadMessages / 8}
}

// Ready implements [readahead.Reader].
func (w *cursorWindow) Ready() {
	select {
	case w.ready <- struct{}{}:
	default: // nobody has waited for the one before
	}
}

// OffsetReset implements [readahead.Reader]. A cursor does not follow the offsets of its group.
func (w *cursorWindow) OffsetReset(int64) {}

// refill fills the cursor that needs a pull. Meanwhile, those that are running low pull a page, too.
// Otherwise a read of many queues would wait for the pulls of one queue after the other.
func refill(ctx context.Context, cursors []*cursor) error {
	wanting := slices.DeleteFunc(slices.Clone(cursors), func(c *cursor) bool { return !c.needsPull() && !c.runsLow() })
	_, err := collect(ctx, wanting, func(ctx context.Context, c *cursor) ([]struct{}, error) {
		if c.needsPull() {
			return nil, c.fill(ctx)
		}
		c.failure = c.extend(ctx)
		return nil, nil
	})
	return err
}

// runsLow reports whether the cursor should pull before its page is used up.
func (c *cursor) runsLow() bool {
	if c.proxied || c.failure != nil || c.next >= c.end || len(c.page) >= lowMessages {
		return false
	}
	var size int64
	for _, r := range c.page {
		size += int64(len(r.Body) + len(r.Properties))
	}
	return size < c.aheadShare()/2
}

// aheadShare returns the cursor's part of aheadBytes.
func (c *cursor) aheadShare() int64 { return aheadBytes / int64(max(c.sharers, 1)) }

// tellWindow passes on a page that the cursor has pulled itself.
func (c *cursor) tellWindow(ctx context.Context, req *wire.PullRequest, h wire.PullResponse, body []byte, took time.Duration) {
	if c.ahead == nil {
		if c.proxied || c.end-h.NextOffset <= readahead.UsualPage {
			return
		}
		c.ahead = &cursorWindow{bytes: c.aheadShare(), ready: make(chan struct{}, 1)}
		c.ahead.Window = readahead.New(readahead.Config{
			Runtime: c.rt, Reader: c.ahead, Count: view.Count, End: c.end,
			Budget: budget.New(0), // aheadBytes is its limit; that of the client is for consumers
		})
	}
	if conn := c.rt.Connected(ctx, c.addr); conn != nil {
		c.ahead.Answered(conn, req, &h, body, took)
	}
}

// nextPage is like pull without waiting, but takes the page from the window if that has it.
func (c *cursor) nextPage(ctx context.Context) ([]*record, error) {
	for c.ahead != nil {
		p, wait := c.ahead.Take(c.rt.Connected(ctx, c.addr), c.next)
		c.ahead.Fill()
		if p != nil {
			page, err := c.decode(p.From, &p.Header, p.Body)
			if err == nil {
				c.next = p.Header.NextOffset
			}
			return page, err
		}
		if !wait {
			break
		}
		select {
		case <-c.ahead.ready:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return c.pull(ctx, 0)
}
