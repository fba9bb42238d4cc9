package dispatch

import (
	"slices"
	"strings"
)

// With a limit of calls for each key, the lanes of one key in all feeds share a keyCalls. Only one of them is in
// line at a time, so a key that is spread over many queues gets no more turns than another.

// keyCalls is a key that has lanes or calls. Handler.mu guards it.
type keyCalls struct {
	key     string
	running int
	// lanes are in the order of their turns. Retries come first, because they have a due time.
	lanes []*lane

	pace        pace
	recentMoves int // keep the pace known while the key has no messages here
}

// keyLocked returns the state of a key, and makes it if there is none.
func (h *Handler) keyLocked(key string) *keyCalls {
	k := h.keys[key]
	if k != nil {
		return k
	}
	if n := len(h.spareKeys); n > 0 {
		k, h.spareKeys = h.spareKeys[n-1], h.spareKeys[:n-1]
	} else {
		k = new(keyCalls)
	}
	k.key, k.pace = strings.Clone(key), pace{} // The key may be a part of a page.
	h.keys[k.key] = k
	return k
}

// joinKeyLocked puts the lane of a key under the limit of that key, if it has one.
func (h *Handler) joinKeyLocked(l *lane) {
	if h.sub.PerKey == 0 || l.key == "" || l.calls != nil || l.removed {
		return
	}
	k := h.keyLocked(l.key)
	l.calls = k
	if l.hasRetries() {
		k.lanes = slices.Insert(k.lanes, 0, l)
	} else {
		k.lanes = append(k.lanes, l)
	}
}

func (l *lane) hasRetries() bool { return l.feed.Handler == nil }

// leaveKeyLocked takes a lane that is not in line out of the turns of its key. Its running calls still count.
func (h *Handler) leaveKeyLocked(l *lane) {
	k := l.calls
	if k == nil {
		return
	}
	if i := slices.Index(k.lanes, l); i >= 0 {
		k.lanes = slices.Delete(k.lanes, i, i+1)
		h.offerKeyLocked(k, nil)
		h.forgetIfIdleLocked(k)
	}
}

func (h *Handler) forgetIfIdleLocked(k *keyCalls) {
	if len(k.lanes) == 0 && k.running == 0 && k.recentMoves == 0 {
		delete(h.keys, k.key)
		h.spareKeys = append(h.spareKeys, k)
	}
}

// offerKeyLocked puts the next lane of a key in line, if the key may have another call. except may be nil.
func (h *Handler) offerKeyLocked(k *keyCalls, except *lane) {
	if k.running >= h.sub.PerKey || slices.ContainsFunc(k.lanes, func(l *lane) bool { return l.ready }) {
		return
	}
	for _, l := range k.lanes {
		if l != except && h.mayOfferLocked(l) {
			l.ready = true
			h.ready.Push(l)
			return
		}
	}
}

// beginKeyCallLocked is called when a worker has claimed the lane of a key. leavesWork is false if its call will empty the lane.
func (h *Handler) beginKeyCallLocked(me *worker, leavesWork bool) {
	l, k := me.lane, me.lane.calls
	me.key = k
	k.running++
	if i := slices.Index(k.lanes, l); !l.hasRetries() {
		k.lanes = append(slices.Delete(k.lanes, i, i+1), l)
	}
	if leavesWork {
		h.offerKeyLocked(k, nil)
	} else {
		h.offerKeyLocked(k, l)
	}
}

// endKeyCallLocked lets a worker stop counting as a call of a key, if it does.
func (h *Handler) endKeyCallLocked(me *worker) {
	k := me.key
	if k == nil {
		return
	}
	me.key = nil
	k.running--
	k.pace.calls++
	if k.pace.known() && k.recentMoves == 0 && !slices.ContainsFunc(k.lanes, func(l *lane) bool { return l.next() != nil }) {
		k.pace = pace{} // The key has caught up.
	}
	h.offerKeyLocked(k, nil)
	h.forgetIfIdleLocked(k)
}

// keysAtLimitLocked returns the keys that may have no further call.
func (h *Handler) keysAtLimitLocked() map[*keyCalls]bool {
	keys := make(map[*keyCalls]bool)
	for _, w := range h.workers {
		if w.key != nil && w.key.running >= h.sub.PerKey {
			keys[w.key] = true
		}
	}
	return keys
}

// HeldBack counts by key the messages that wait because their key has all the calls that it may.
func (h *Handler) HeldBack(counts map[string]int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for k := range h.keysAtLimitLocked() {
		for _, l := range k.lanes {
			if n := l.waiting(); n > 0 {
				counts[k.key] += n
			}
		}
	}
}
