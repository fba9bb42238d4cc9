package dispatch

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// With order by key, a page first waits in the lane of its queue. A worker finds the keys and
// moves the messages to the lanes of these keys, where they are handled as those of a queue would
// be. The source does not do that, because the key may come from the application's code.
//
// A message without a key may belong to any: Java's producers choose a queue by a key that they do not store. So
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

// sortByKey moves the messages of a page from the lane of their queue to those of their keys.
func (h *Handler) sortByKey(me *worker, w *work) {
	keys := make([]string, len(w.views))
	h.findKeys(me, w, keys)
	if w.feed.Cache.Context().Err() != nil { // Some keys may be missing.
		w.pos.Store(int32(len(keys)))
		w.feed.Stop()
		return
	}
	w.page.SetKeys(keys)
	h.pushRuns(me.lane, w, keys)
}

// findKeys sets the key of each message of a page. It leaves it empty if it cannot be derived.
func (h *Handler) findKeys(me *worker, w *work, keys []string) {
	if h.sub.Key == nil {
		for i, v := range w.views {
			keys[i] = v.ShardingKey
		}
		return
	}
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

// keyOf calls the application's function for message i of a page. The decompressed body counts against the budget meanwhile.
func (h *Handler) keyOf(me *worker, w *work, i int) string {
	if !w.page.NeedsDecoding(i) {
		return h.sub.Key(w.views[i])
	}
	b := h.sub.Budget
	getTurn := func(size int64) bool {
		return me.tryInflating(b, size) || me.awaitInflating(w.feed.Cache.Context(), b, size)
	}
	if !getTurn(0) {
		return ""
	}
	opened, err := w.page.Open(&h.d.inflate, i, w.views[i], getTurn)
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
	if !l.retire() || !l.feed.byKey {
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
		if lanes[i].incoming++; lanes[i].incoming == 1 {
			distinct++
		}
	}
	works := make([]work, distinct)
	for i, k := range lanes {
		if n := k.incoming; k.filling == nil {
			k.filling, works = &works[0], works[1:]
			k.filling.feed, k.filling.origin, k.filling.page = all.feed, all.origin, all.page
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
