package dispatch

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// With an order or a limit for each key, a page first waits in the lane of its queue. A worker finds the keys and
// puts the messages into the lanes of these keys. The source does not do that, because the key may come from the application's code.
//
// With order, a message without a key may belong to any: Java's producers choose a queue by a key that they do not store. So
// the messages of a queue are divided into runs with and without keys, and a run waits until the one before is done.

// keyedQueue is a queue that has messages in the lanes of keys. Handler.mu guards it.
type keyedQueue struct {
	lanes   int  // of keys
	keyless bool // the run that they have
	later   fifo.Queue[keyRun]
}

// keyRun is consecutive messages of a page, either all with a key or all without.
type keyRun struct {
	*work
	keys []string
}

func (r keyRun) keyless() bool { return r.keys[0] == "" }

// hasKeys reports whether the handler sorts the messages of a feed by key.
func (h *Handler) hasKeys(f *Feed) bool { return f.byKey || h.sub.PerKey > 0 }

// sorts reports whether the work of a lane has yet to be sorted by key.
func (h *Handler) sorts(l *lane) bool { return l.parent == nil && h.hasKeys(l.feed) }

// sortByKey takes a piece of work from the lane of its queue to the lanes of its keys.
func (h *Handler) sortByKey(me *worker, w *work) {
	if w.feed.byKey {
		h.sortInOrder(me, w)
		return
	}
	if rest := w.takeRest(); rest != nil { // Other workers may have taken some of it.
		keys := make([]string, len(rest.views))
		if !h.findKeys(me, rest, keys) {
			w.feed.Stop()
		}
		if !h.pushByKey(me.lane, rest, keys) {
			rest.failUnclaimed()
		}
	}
	if !w.stays {
		h.moveIfFull(w.feed)
	}
}

// pushByKey refuses the work of a feed without a Handler if the subscription was removed.
func (h *Handler) pushByKey(l *lane, w *work, keys []string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed && w.feed.Handler == nil {
		return false
	}
	h.pushByKeyLocked(l, w, keys)
	return true
}

func (h *Handler) sortInOrder(me *worker, w *work) {
	keys := make([]string, len(w.views))
	if !h.findKeys(me, w, keys) {
		w.pos.Store(int32(len(keys)))
		w.feed.Stop()
		return
	}
	h.pushRuns(me.lane, w, keys)
}

// findKeys sets the key of each message of the work, and tells the page. It leaves a key empty if it cannot be derived. It
// returns false if keys may be missing because the context of the feed has ended.
func (h *Handler) findKeys(me *worker, w *work, keys []string) bool {
	if h.sub.Key == nil {
		for i, v := range w.views {
			keys[i] = v.ShardingKey
		}
	} else {
		h.deriveKeys(me, w, keys)
	}
	w.page.SetKeys(keys, w.at)
	return w.feed.Cache.Context().Err() == nil
}

func (h *Handler) deriveKeys(me *worker, w *work, keys []string) {
	for i := 0; i < len(keys); i++ { // A second round only follows a mistake of the application.
		err := guard.Call[guard.Panic](func() error {
			for ; i < len(keys); i++ {
				keys[i] = h.keyOf(me, w, i)
			}
			return nil
		})
		if err != nil {
			guard.Log(h.d.log, err, "the function for keys panicked, the message has no key", "message", w.views[i])
		}
	}
}

// keyOf calls the application's function for message i of the work. The decompressed body counts against the budget meanwhile.
func (h *Handler) keyOf(me *worker, w *work, i int) string {
	if !w.page.NeedsDecoding(w.at(i)) {
		return h.sub.Key(w.views[i])
	}
	b := h.sub.Budget
	getTurn := func(size int64) bool {
		return me.tryInflating(b, size) || me.awaitInflating(w.feed.Cache.Context(), b, size)
	}
	if !getTurn(0) {
		return ""
	}
	opened, err := w.page.Open(&h.d.inflate, w.at(i), w.views[i], getTurn)
	if err != nil {
		me.endInflating(b)
		return "" // it is reported when its turn has come
	}
	size := int64(cap(opened.Body))
	me.holdBodies(b, size, size)
	defer me.holdBodies(b, 0, 0)
	me.endInflating(b)
	return h.sub.Key(opened)
}

// pushRuns divides a page into runs, and starts those that need not wait. It wakes no worker: the caller is one,
// and starts others as needed.
func (h *Handler) pushRuns(l *lane, all *work, keys []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if all.pos.Swap(int32(len(keys))) != 0 { // it has been recalled
		return
	}
	id := all.page.Lane
	q := l.queues[id]
	if q == nil {
		if l.queues == nil {
			l.queues = make(map[string]*keyedQueue)
		}
		q = new(keyedQueue)
		l.queues[id] = q
	}
	for from, to := 0, 0; from < len(keys); from = to {
		for to < len(keys) && (keys[to] == "") == (keys[from] == "") {
			to++
		}
		q.later.Push(keyRun{all.part(from, to), keys[from:to]})
	}
	h.startRunsLocked(l, id)
}

// startRunsLocked starts the next runs of a queue, unless one of the other kind is not done.
func (h *Handler) startRunsLocked(l *lane, id string) {
	q := l.queues[id]
	for q.later.Len() > 0 {
		run := q.later.First()
		recalled := run.left() <= 0
		if !recalled && q.lanes > 0 && q.keyless != run.keyless() {
			return
		}
		q.later.Pop()
		if !recalled {
			before := len(l.keys)
			h.pushByKeyLocked(l, run.work, run.keys)
			q.lanes += len(l.keys) - before
			q.keyless = run.keyless()
		}
	}
	if q.lanes == 0 {
		delete(l.queues, id)
	}
}

// retireLocked removes the lane of a key if it has nothing left to do. That may end a run.
func (h *Handler) retireLocked(l *lane) {
	if !l.retire() {
		return
	}
	if !l.feed.byKey {
		h.leaveKeyLocked(l)
		l.calls = nil
		return
	}
	q := l.parent.queues[l.page]
	q.lanes--
	if q.lanes == 0 {
		h.startRunsLocked(l.parent, l.page)
	}
}

// pushByKeyLocked gives the lane of each key one piece of work with its messages of a run.
func (h *Handler) pushByKeyLocked(l *lane, all *work, keys []string) {
	views, index, lanes := make([]*rocketmq.MessageView, len(keys)), make([]int32, len(keys)), make([]*lane, len(keys))
	distinct := 0
	for i, key := range keys {
		lanes[i] = l.ofKey(laneID{all.page.Lane, key})
		h.joinKeyLocked(lanes[i])
		if lanes[i].incoming++; lanes[i].incoming == 1 {
			distinct++
		}
	}
	works := make([]work, distinct)
	for i, k := range lanes {
		if n := k.incoming; k.filling == nil {
			k.filling, works = &works[0], works[1:]
			k.filling.feed, k.filling.origin, k.filling.page = all.feed, all.origin, all.page
			k.filling.arrived, k.filling.stays = all.arrived, all.stays
			k.filling.views, views = views[:0:n], views[n:]
			k.filling.index, index = index[:0:n], index[n:]
		}
		w := k.filling
		w.views, w.index = append(w.views, all.views[i]), append(w.index, int32(all.at(i)))
		if k.incoming--; k.incoming == 0 {
			k.filling = nil
			k.items.Push(w)
			h.offerLocked(k)
		}
	}
}
