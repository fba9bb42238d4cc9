package dispatch

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// worker is the state of a goroutine that calls handlers. It is reused by
// later goroutines.
type worker struct {
	lane *lane // Handler.mu guards it, and the worker reads it
	work *work
	key  *keyCalls // for which it counts as a call; Handler.mu guards it, and the worker reads it

	// With a batch wait, a call has pieces of work from several lanes. work is then the first piece, and lane is its lane.
	pieces    []*work
	moreLanes []*lane

	goroutine atomic.Uint64 // its number in stack traces
	header    [32]byte      // for noteGoroutine

	since      atomic.Int64 // when the current call began, ns since 1970; 0: none runs; negative: it has been read. See tick.
	calls      int          // since then
	quick      bool         // calls are too short to measure each of them
	ok         int          // messages done since the statistics were updated
	held       int64        // bytes of the client's budget, for inflated bodies
	bodiesFull bool         // there is no room for another body in this call
	inflating  bool         // it has a turn of that budget
	turnSize   int64        // what that turn is for; 0: bodies of the usual size

	pause atomic.Pointer[pause]  // usually nil
	leave atomic.Pointer[func()] // see [Handler.admit]; nil unless it has been admitted

	mu   sync.Mutex // guards call
	call call       // kept only if it has a time limit or can be cancelled
}

// call is one call of a handler.
type call struct {
	w         *work
	from      int
	msgs      []*rocketmq.MessageView
	began     time.Time
	cancel    context.CancelCauseFunc // may be nil
	runs      bool
	abandoned bool // its messages have failed without it

	mayPostpone bool
	spareUntil  time.Time // its time to return after that
}

// noteGoroutine notes the calling goroutine, so that a report can show where a handler hangs.
func (w *worker) noteGoroutine() { w.goroutine.Store(run.GoroutineID(&w.header)) }

type workerKey struct{}

// MayPostpone says whether the handler with this context waits for something whose failure it would report
// as [Postponed]. Its call is not abandoned meanwhile, because that would count as an attempt.
func MayPostpone(ctx context.Context, may bool) {
	if w, ok := ctx.Value(workerKey{}).(*worker); ok {
		w.mu.Lock()
		if c := &w.call; c.runs && c.waitsLong() && c.w.feed.Handler != nil {
			c.w.feed.Handler.lastPostponed.Store(time.Now().UnixNano())
		}
		w.call.mayPostpone, w.call.spareUntil = may, time.Now().Add(overdueGrace)
		w.mu.Unlock()
	}
}

// waitsLong reports whether such a wait has lasted for overdueGrace.
func (c *call) waitsLong() bool { return c.mayPostpone && time.Now().After(c.spareUntil) }

func (w *worker) waitsLong() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.call.waitsLong()
}

// beginCall notes that a handler is called.
func (w *worker) beginCall(c call) {
	c.runs = true
	w.mu.Lock()
	w.call = c
	w.mu.Unlock()
}

// endDelivery is called when the worker has settled the messages of a call, or put them back.
func (w *worker) endDelivery() {
	w.leaveIsolation()
	if w.pause.Load() != nil {
		w.pause.Store(nil)
	}
}

// endCall notes that it has returned. It returns false if the call was abandoned before.
func (w *worker) endCall() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	ok := !w.call.abandoned
	w.call = call{}
	return ok
}

// cancelCall ends the context of the current call if that has a message.
func (w *worker) cancelCall(m cache.Message, cause error) {
	w.mu.Lock()
	c := w.call
	w.mu.Unlock()
	if c.cancel != nil && c.w.has(m, c.from, len(c.msgs)) {
		c.cancel(cause)
	}
}

// hasPage reports whether the worker is at work on a page. The caller holds Handler.mu.
func (w *worker) hasPage(p *cache.Page) bool {
	return w.work.page == p || slices.ContainsFunc(w.pieces, func(piece *work) bool { return piece.page == p })
}

// abandonCall abandons the current call if it began before a time.
func (w *worker) abandonCall(before time.Time) (call, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.call.runs || w.call.began.After(before) || w.call.mayPostpone || time.Now().Before(w.call.spareUntil) {
		return call{}, false
	}
	w.call.runs, w.call.abandoned = false, true
	return w.call, true
}

// Reading the clock costs as much as the rest of a quick call. So it is read only every callsPerTick
// calls while they take at most slowCall on average, and after each look at the worker. If calls become
// slow, the reported beginning of one is thus early by at most the interval of the watchdog.
const (
	callsPerTick = 16
	slowCall     = 50 * time.Microsecond
)

// tick notes that a call begins.
func (w *worker) tick(s *Stats) {
	if w.calls++; w.quick && w.calls < callsPerTick && w.since.Load() > 0 {
		return
	}
	now := time.Now().UnixNano()
	if last := w.since.Swap(now); last != 0 {
		took := time.Duration(now - max(last, -last))
		w.quick = took <= slowCall*time.Duration(w.calls)
		s.handled(w.calls, took, w.ok)
		w.ok = 0
	}
	w.calls = 0
}

// callBegan returns when tick has last read the clock, in ns since 1970, or 0 before the first call.
func (w *worker) callBegan() int64 {
	ns := w.since.Load()
	return max(ns, -ns)
}

// idle notes that the worker has left its work.
func (w *worker) idle(s *Stats) {
	if last := w.since.Swap(0); last != 0 {
		took := time.Duration(time.Now().UnixNano() - max(last, -last))
		w.quick = took <= slowCall*time.Duration(w.calls+1)
		s.handled(w.calls+1, took, w.ok)
	}
	w.calls, w.ok = 0, 0
}

// noteIfOlder sets t to the beginning of the current call, if one runs and t is zero or later.
func (w *worker) noteIfOlder(t *time.Time) bool {
	ns := w.since.Load()
	if ns > 0 {
		w.since.CompareAndSwap(ns, -ns)
	}
	ns = max(ns, -ns)
	older := ns != 0 && (t.IsZero() || ns < t.UnixNano())
	if older {
		*t = time.Unix(0, ns)
	}
	return older
}

// tryInflating reports whether the worker has a turn for a size, or gets one at once. Otherwise it has none afterwards.
func (w *worker) tryInflating(b *budget.Budget, size int64) bool {
	if w.inflating && size <= w.turnSize {
		return true
	}
	w.endInflating(b)
	w.inflating, w.turnSize = b.TryInflating(size), size
	return w.inflating
}

// awaitInflating waits for the turn that tryInflating has not got. It reports false if ctx has ended first.
func (w *worker) awaitInflating(ctx context.Context, b *budget.Budget, size int64) bool {
	w.inflating, w.turnSize = b.AwaitInflating(ctx, size) == nil, size
	return w.inflating
}

func (w *worker) endInflating(b *budget.Budget) {
	if w.inflating {
		w.inflating = false
		b.EndInflating(w.turnSize)
	}
}

// holdBodies notes the size of the inflated bodies that the worker has, and of the last one. It
// reports whether there is room for another.
func (w *worker) holdBodies(b *budget.Budget, bytes, last int64) bool {
	if bytes == w.held && last == 0 {
		return true
	}
	from := w.held
	w.held = bytes
	return b.ResizeBodies(from, bytes, last)
}
