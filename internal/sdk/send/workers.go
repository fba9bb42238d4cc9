package send

import (
	"context"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// workers runs a function for each item on up to max goroutines, which are started on
// demand. keep of them stay when the queue is empty. The window limits the length of
// the queue.
type workers[T any] struct {
	g    *run.Group
	late *run.Group // runs what is added after g has ended
	max  int
	keep int
	do   func(x *T)

	mu      sync.Mutex // guards all below
	queue   fifo.Queue[*T]
	running int
	idle    int           // of these, sleeping
	wake    chan struct{} // has a slot for each worker that may sleep
}

func newWorkers[T any](g *run.Group, limit, keep int, do func(x *T)) *workers[T] {
	return &workers[T]{g: g, late: run.NewGroup(context.Background()), max: limit, keep: keep, do: do, wake: make(chan struct{}, keep)}
}

func (r *workers[T]) add(x *T) {
	r.mu.Lock()
	r.queue.Push(x)
	if r.idle > 0 {
		r.idle--
		r.mu.Unlock()
		r.wake <- struct{}{} // does not block: there is a slot for each sleeping worker
		return
	}
	start := r.running < r.max
	if start {
		r.running++
	}
	r.mu.Unlock()
	if start {
		r.start()
	}
}

// start runs a worker that has been counted.
func (r *workers[T]) start() {
	if !r.g.Go(r.run) {
		r.late.Go(func(context.Context) { r.run(r.g.Context()) })
	}
}

func (r *workers[T]) run(ctx context.Context) {
	ended := false
	defer func() {
		if !ended { // The application has called runtime.Goexit, so another goroutine takes over.
			r.start()
		}
	}()
	for !ended {
		x, sleep := r.next(ctx.Err() == nil)
		switch {
		case x != nil:
			r.do(x)
		case !sleep:
			ended = true
		default:
			select {
			case <-r.wake:
			case <-ctx.Done():
				r.markAwake()
			}
		}
	}
}

// next removes the first item from the queue. If there is none, sleep says whether the
// worker must sleep or end.
func (r *workers[T]) next(may bool) (x *T, sleep bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x = r.queue.Pop(); x == nil {
		if sleep = may && r.idle < r.keep; sleep {
			r.idle++
		} else {
			r.running--
		}
	}
	return x, sleep
}

// markAwake marks a sleeping worker as awake.
func (r *workers[T]) markAwake() {
	r.mu.Lock()
	woken := r.idle == 0
	if !woken {
		r.idle--
	}
	r.mu.Unlock()
	if woken {
		<-r.wake // the signal is on its way
	}
}
