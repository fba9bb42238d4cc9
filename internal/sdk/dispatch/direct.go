package dispatch

import "github.com/gorocketmq/rocketmq/internal/base/guard"

// The lane of a key costs more than a quick call, and nobody has to wait for a turn behind such calls. So a worker
// whose calls are quick takes messages straight from the lane of their feed, as long as their keys have a free call.

// mayCallDirectly reports whether a worker need not sort its work by key.
func (h *Handler) mayCallDirectly(me *worker) bool {
	return h.sub.PerKey > 0 && me.quick && h.batch.Load() == 1 && !me.work.page.AnyNeedsDecoding()
}

// beginDirectCall counts the worker as a call for the key of message i, which it has taken. If that key has to wait, the
// message and the rest of the work are sorted instead, and the result is false.
func (h *Handler) beginDirectCall(me *worker, w *work, i int) (ok bool) {
	defer func() {
		if !ok { // That includes a function for keys that panics or ends the goroutine, which findKeys deals with.
			h.sortByKey(me, w.part(i, i+1))
			h.sortByKey(me, w)
		}
	}()
	key := w.views[i].ShardingKey
	if h.sub.Key != nil {
		err := guard.Inline[guard.Panic](func() error {
			key = h.sub.Key(w.views[i])
			return nil
		})
		if err != nil {
			return false
		}
	}
	w.page.SetKeys([]string{key}, func(int) int { return w.at(i) })

	h.mu.Lock()
	inLine := h.ready.Len()
	h.endKeyCallLocked(me)
	ok = key == "" || h.tryKeyLocked(me, key)
	h.wakeAndUnlock(h.ready.Len() > inLine)
	return ok
}

func (h *Handler) tryKeyLocked(me *worker, key string) bool {
	k := h.keyLocked(key)
	if k.running >= h.sub.PerKey || len(k.lanes) > 0 {
		return false
	}
	me.key = k
	k.running++
	return true
}
