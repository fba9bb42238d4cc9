package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/heap"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// timers runs functions later, all on one goroutine, so that a thousand lanes that wait
// need no goroutine each. The functions must not block.
type timers struct {
	mu   sync.Mutex // guards heap
	heap heap.Heap[timerEntry]
	wake chan struct{} // one slot: the heap has a new first entry
}

type timerEntry struct {
	at time.Time
	f  func()
}

func newTimers() *timers {
	return &timers{heap: heap.New(func(a, b timerEntry) bool { return a.at.Before(b.at) }), wake: make(chan struct{}, 1)}
}

// after calls f after d, unless the goroutine has ended by then.
func (t *timers) after(d time.Duration, f func()) {
	e := timerEntry{time.Now().Add(d), f}
	t.mu.Lock()
	first := t.heap.Push(e)
	t.mu.Unlock()
	if first {
		run.Kick(t.wake)
	}
}

// run is the goroutine.
func (t *timers) run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wait := t.fire()
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		case <-timer.C:
		}
	}
}

// fire runs what is due and returns the time until the next function.
func (t *timers) fire() time.Duration {
	for {
		t.mu.Lock()
		if t.heap.Len() == 0 {
			t.mu.Unlock()
			return time.Hour
		}
		if wait := time.Until(t.heap.First().at); wait > 0 {
			t.mu.Unlock()
			return wait
		}
		e := t.heap.Pop()
		t.mu.Unlock()
		e.f()
	}
}
