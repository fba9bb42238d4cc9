package dispatch

import (
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// mixed is the messages of a call with a batch wait, which can be of many pages and feeds. One work stands for them
// in the call, and [work.resolve] leads from an index of that work to the piece that has the message.
type mixed struct {
	refs  []messageRef // of each message
	feeds []*Feed      // each once
}

// A messageRef is a message of a piece of work.
type messageRef struct {
	w *work
	i int
}

// resolve returns the work of one page that has message i, and the index of the message there.
func (w *work) resolve(i int) (*work, int) {
	if w.mixed == nil {
		return w, i
	}
	s := w.mixed.refs[i]
	return s.w, s.i
}

// has reports whether m is among the n messages of a call that begins at index from.
func (w *work) has(m cache.Message, from, n int) bool {
	if w.mixed != nil {
		return w.mixed.has(m)
	}
	if w.index != nil {
		return w.page == m.Page && slices.Contains(w.index[from:from+n], int32(m.Index))
	}
	return w.page == m.Page && w.at(from) <= m.Index && m.Index <= w.at(from+n-1)
}

// has reports whether a message is among them. x may be nil.
func (x *mixed) has(m cache.Message) bool {
	return x != nil && slices.ContainsFunc(x.refs, func(s messageRef) bool { return s.w.page == m.Page && s.w.at(s.i) == m.Index })
}

// withdrawn reports whether the call that begins at index from must not be made: a feed has stopped, or an operator has skipped a message.
func (w *work) withdrawn(from int) bool {
	if w.mixed != nil {
		return slices.ContainsFunc(w.mixed.refs, func(s messageRef) bool { return s.w.withdrawn(s.i) })
	}
	return w.feed.halted() || w.page.Finished(w.at(from))
}

// interrupted reports whether the context of a feed has ended, and with it the context of the call. x may be nil.
func (x *mixed) interrupted() bool {
	return x != nil && slices.ContainsFunc(x.feeds, func(f *Feed) bool { return f.Cache.Context().Err() != nil })
}

func (x *mixed) messagesOf(f *Feed) (n int) {
	for _, s := range x.refs {
		if s.w.feed == f {
			n++
		}
	}
	return n
}

// limitNextCalls halves the size of the calls for the messages that a failed call leaves untried. Many handlers stop at
// their first failure. If all messages fail, each would otherwise be offered once for each message before it.
func (x *mixed) limitNextCalls() {
	for _, s := range x.refs {
		s.w.maxCall = (len(x.refs) + 1) / 2
	}
}

// countDone adds all messages to the statistics of their feeds.
func (x *mixed) countDone() {
	for _, s := range x.refs {
		s.w.feed.Stats.OK.Add(1)
	}
}

// processPieces makes one call with the pieces that a worker has claimed.
func (h *Handler) processPieces(me *worker) {
	var begun []*work
	defer func() {
		for _, w := range begun {
			w.origin.End()
			w.feed.endUse()
		}
	}()
	for _, w := range me.pieces {
		if h.begin(w) {
			begun = append(begun, w)
		} else {
			h.pushAgain(w) // Its feed has stopped, and may recall it.
		}
	}
	defer me.holdBodies(h.sub.Budget, 0, 0)
	all := h.combine(me, begun)
	if all == nil {
		return
	}
	ctx, cancel := context.WithCancelCause(all.feed.Cache.Context())
	defer cancel(nil)
	for _, f := range all.mixed.feeds[1:] {
		other := f.Cache.Context()
		stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
		defer stop()
	}
	defer me.idle(all.feed.Stats)
	me.tick(all.feed.Stats)
	h.deliver(ctx, me, h, all, 0, all.views)
}

// begin keeps the feed of a piece in use. It reports false if the feed has stopped.
func (h *Handler) begin(w *work) bool {
	if !w.feed.Cache.BeginUse() {
		h.detach(w.feed)
		return false
	}
	if _, ok := w.origin.Begin(); !ok {
		w.feed.endUse()
		return false
	}
	return true
}

// combine decompresses the pieces, and returns the work that stands for them, or nil if no message is left.
// Messages for which there is no memory go back to their lanes.
func (h *Handler) combine(me *worker, pieces []*work) *work {
	defer me.endInflating(h.sub.Budget)
	x := new(mixed)
	var views []*rocketmq.MessageView
	me.bodiesFull = false
	for _, w := range pieces {
		ctx := w.feed.Cache.Context()
		if w.page.AnyNeedsDecoding() && !me.bodiesFull {
			large := w.nextLargeSize()
			if !me.tryInflating(h.sub.Budget, large) && len(views) == 0 { // A worker that holds bodies must not wait for others to free theirs.
				me.awaitInflating(ctx, h.sub.Budget, large)
			}
			me.bodiesFull = !me.inflating
		}
		if me.bodiesFull || w.feed.halted() || h.paused.Load() {
			h.pushAgain(w)
			continue
		}
		from, msgs, err := h.take(me, w, len(w.views), me.held)
		if err == cache.ErrNoRoom {
			continue
		}
		if err != nil {
			h.settleUnreadable(ctx, me, w, from, err)
			continue
		}
		for i := range msgs {
			x.refs = append(x.refs, messageRef{w, from + i})
		}
		if !slices.Contains(x.feeds, w.feed) {
			x.feeds = append(x.feeds, w.feed)
		}
		views = append(views, msgs...)
	}
	if len(views) == 0 {
		return nil
	}
	first := x.refs[0].w
	return &work{feed: first.feed, origin: first.origin, page: first.page, views: slices.Clip(views), mixed: x}
}
