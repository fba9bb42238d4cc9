package dispatch

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// When a feed is full because messages wait for the limit of a slow key, a [Mover] stores them elsewhere. A moved message may
// then wait behind the backlog of another key, so a key is only moved if it stops the feed, and has proved to be slow.

// The documentation of consumer.Overflow promises these times.
const (
	// paceWindow is how long a key is watched before it is moved. A key whose waiting messages take less is never moved.
	paceWindow = 250 * time.Millisecond
	// shortBurst is how long a key may keep a feed full without being moved.
	shortBurst = 2 * time.Second
	// longestHeld is how long popped messages wait for their key in a feed that has room. Giving them back may cost an attempt.
	longestHeld = 10 * time.Second
	// quickCall is the longest call of a key that only has a burst, and must not wait behind the keys with slow calls.
	quickCall = 200 * time.Millisecond
)

const (
	// watchFullEvery is how often the keys of a full feed are judged.
	watchFullEvery = 50 * time.Millisecond
	// paceKept is how long after a move the next one need not watch the key again.
	paceKept = time.Second
	// moveAgainAfter is the pause after a copy has failed.
	moveAgainAfter = 5 * time.Second
)

// A Mover stores copies of messages in the overflow topic. Its methods must not block.
type Mover interface {
	// Ready reports whether the group would read a copy that is stored now.
	Ready() bool
	// Movable reports whether a message may be moved.
	Movable(m cache.Message) bool
	// Move stores copies of messages with one key. It calls done once with the index of each.
	Move(ctx context.Context, key MovedKey, msgs []cache.Message, done func(i int, err error))
}

// A MovedKey is the key of some messages that are moved.
type MovedKey struct {
	Name  string
	Quick bool // its calls take little time, but it has many
}

// moveSchedule is when the lane of a feed is looked at for messages to move.
type moveSchedule struct {
	timerSet  bool
	notBefore time.Time
}

// pace is how fast the calls of a key end. It is measured from when the key first stops a feed, so other calls read no clock.
type pace struct {
	since   time.Time
	window  time.Time // when calls was 0
	calls   int
	perCall time.Duration // in the last window; 0 during the first
}

func (p *pace) known() bool { return !p.since.IsZero() }

// isSlow reports whether a key needs too long for the calls that wait. running is the number of its calls at once.
func (p *pace) isSlow(now time.Time, waiting, running int) bool {
	if !p.known() {
		*p = pace{since: now, window: now}
	}
	if took := now.Sub(p.window); took >= paceWindow {
		p.perCall = took / time.Duration(p.calls+running) // The running calls might end at once.
		if p.calls > 0 {
			p.window, p.calls = now, 0
		}
	}
	left := p.perCall * time.Duration(waiting)
	return left >= paceWindow && now.Sub(p.since)+left >= shortBurst
}

// A move is the messages of one key that have left their lane.
type move struct {
	MovedKey
	calls *keyCalls
	works []*work
}

// moveIfFull moves the waiting messages of the slow keys that keep a feed full. It repeats itself until the feed has room.
func (h *Handler) moveIfFull(f *Feed) {
	if h.sub.Mover == nil || f.Overflow || f.halted() || h.paused.Load() {
		return
	}
	state := f.crowding()
	mayHoldLong := f.WholeTopic && state.cached > 0
	if !state.full && !mayHoldLong || !f.Cache.BeginUse() {
		return
	}
	defer f.endUse()
	ready := h.sub.Mover.Ready()
	var moves []move
	h.mu.Lock()
	if l := h.lanes[f]; l != nil {
		h.lookAgainLocked(l)
		if now := time.Now(); ready && !now.Before(l.moves.notBefore) {
			moves = h.takeSlowKeysLocked(l, now, state)
		}
	}
	h.mu.Unlock()
	for _, m := range moves {
		h.move(f, m)
	}
}

// crowding describes the cache of a feed.
type crowding struct {
	full         bool
	cached, next int64
}

// crowding takes a whole topic for full at half of its messages. Its source asks for
// as many as it has, so it would begin slowly again after each move.
func (f *Feed) crowding() crowding {
	c := crowding{cached: f.Cache.Count(), next: f.Cache.Next()}
	c.full = f.full() || f.WholeTopic && 2*c.cached >= f.Cache.Limits.Messages.Load()
	return c
}

// asksToMove reports whether the waiting messages of a key are in the way. first is the oldest of them.
func (c crowding) asksToMove(first *work, waiting, workers int, now time.Time) bool {
	f := first.feed
	// At most one key for each worker is at its limit. So if they fill the cache, one has at least its share of half of it.
	if c.full && int64(waiting) >= c.cached/2/int64(workers) {
		return true
	}
	if f.WholeTopic {
		return now.Sub(first.arrived) >= longestHeld
	}
	return first.views[0].Offset < c.next-f.Cache.Limits.Span.Load()/2
}

func (h *Handler) lookAgainLocked(l *lane) {
	if l.moves.timerSet {
		return
	}
	l.moves.timerSet = true
	h.d.timers.after(watchFullEvery, func() {
		h.mu.Lock()
		l.moves.timerSet = false
		h.mu.Unlock()
		h.moveIfFull(l.feed)
	})
}

// takeSlowKeysLocked takes the messages to move off the lane of a feed.
func (h *Handler) takeSlowKeysLocked(all *lane, now time.Time, state crowding) (moves []move) {
	lacksWorkers := slices.ContainsFunc(h.ready.All(), func(l *lane) bool { return l.feed == all.feed })
	batch := int(h.batch.Load())
	for k := range h.keysAtLimitLocked() {
		l := all.keys[laneID{key: k.key}]
		if l == nil || lacksWorkers && !k.pace.known() {
			continue
		}
		first, waiting := l.next(), l.waiting()
		if first == nil || !state.asksToMove(first, waiting, h.limit, now) || !k.pace.isSlow(now, (waiting+batch-1)/batch, k.running) {
			continue
		}
		m := move{MovedKey: MovedKey{k.key, k.pace.perCall*time.Duration(k.running) < quickCall}, calls: k}
		for _, w := range l.items.All() {
			if w.stays {
				continue
			}
			if rest := w.takeRest(); rest != nil {
				m.works = append(m.works, rest)
			}
		}
		if len(m.works) > 0 {
			k.recentMoves++
			moves = append(moves, m)
		}
		l.items.DeleteFunc(func(w *work) bool { return w.left() <= 0 })
		h.retireLocked(l)
	}
	return moves
}

// move finishes each message when its copy is stored, and otherwise puts it back. The feed stays in use until then.
func (h *Handler) move(f *Feed, m move) {
	var msgs []cache.Message
	var refs []messageRef
	for _, w := range m.works {
		for i := range w.views {
			if h.sub.Mover.Movable(w.message(i)) {
				msgs, refs = append(msgs, w.message(i)), append(refs, messageRef{w, i})
			} else {
				h.putBack(w, i, true)
			}
		}
	}
	if len(msgs) == 0 || !f.Cache.BeginUse() {
		for _, r := range refs {
			h.putBack(r.w, r.i, false)
		}
		h.endMove(m.calls)
		return
	}
	var ended atomic.Int64
	var warned atomic.Bool
	h.sub.Mover.Move(f.Cache.Context(), m.MovedKey, msgs, func(i int, err error) {
		if r := refs[i]; err == nil {
			r.w.finish(r.i)
		} else {
			if !f.Cache.Interrupted() && !warned.Swap(true) {
				h.d.log.Warn("messages not moved to the overflow topic, so they hold up their queue", "queue", f.Queue, "key", m.Name, "err", err)
			}
			final := IsFinalRefusal(err) || errors.Is(err, rocketmq.ErrInvalidMessage)
			if !final {
				h.pauseMoves(f)
			}
			h.putBack(r.w, r.i, final)
		}
		if ended.Add(1) == int64(len(msgs)) {
			h.endMove(m.calls)
			f.endUse()
		}
	})
}

// putBack queues message i again. With stays, it is not offered to the mover again.
func (h *Handler) putBack(w *work, i int, stays bool) {
	again := w.part(i, i+1)
	again.stays = stays
	h.pushAgain(again)
}

func (h *Handler) pauseMoves(f *Feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.lanes[f]; l != nil {
		l.moves.notBefore = time.Now().Add(moveAgainAfter)
	}
}

func (h *Handler) endMove(k *keyCalls) {
	h.d.timers.after(paceKept, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		k.recentMoves--
		h.forgetIfIdleLocked(k)
	})
}
