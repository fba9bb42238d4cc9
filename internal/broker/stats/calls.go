package stats

import (
	"iter"
	"sync/atomic"
	"time"
)

// Upper bounds in microseconds, as in Apache's metrics.
var (
	callBounds     = []int64{1e3, 3e3, 5e3, 7e3, 10e3, 100e3, 1e6, 2e6, 3e6}
	creationBounds = []int64{10e3, 100e3, 1e6, 3e6, 5e6}
)

// Call is a kind of request with its outcome.
type Call struct {
	Request, Response int32
	Oneway            bool
	Polled            bool // it waited for messages
}

// Calls measures how long requests take. It needs no lock: it is a fixed number of lists that only
// grow. The caller has to limit the number of different calls.
type Calls struct{ lists [61]atomic.Pointer[callTimes] }

type callTimes struct {
	call  Call
	next  atomic.Pointer[callTimes]
	times histogram
}

// Add counts a request.
func (c *Calls) Add(call Call, took time.Duration) {
	link := &c.lists[uint32(call.Request)%uint32(len(c.lists))]
	for {
		switch x := link.Load(); {
		case x == nil:
			link.CompareAndSwap(nil, &callTimes{call: call})
		case x.call != call:
			link = &x.next
		default:
			x.times.add(callBounds, 1, took.Microseconds())
			return
		}
	}
}

// All returns the times of each call, in microseconds.
func (c *Calls) All() iter.Seq2[Call, Distribution] {
	return func(yield func(Call, Distribution) bool) {
		for i := range c.lists {
			for x := c.lists[i].Load(); x != nil; x = x.next.Load() {
				if !yield(x.call, x.times.read(callBounds)) {
					return
				}
			}
		}
	}
}

// Creations measures how long it takes to create topics or groups.
type Creations struct{ succeeded, failed histogram }

// Add counts a request.
func (c *Creations) Add(ok bool, took time.Duration) {
	h := &c.failed
	if ok {
		h = &c.succeeded
	}
	h.add(creationBounds, 1, took.Microseconds())
}

// Times returns the times in microseconds.
func (c *Creations) Times() (succeeded, failed Distribution) {
	return c.succeeded.read(creationBounds), c.failed.read(creationBounds)
}
