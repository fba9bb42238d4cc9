package send

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/heap"
)

// laneID identifies asynchronous sends that must not overtake each other: those for one
// queue, or those of a topic with one sharding key. The zero value is for sends whose
// order does not matter.
type laneID struct {
	destination
	key string
}

// laneOf returns the id of the lane of x.
func laneOf(x *async) laneID {
	switch {
	case x.opts.Fixed:
		return laneID{destination: destination{x.topic(), x.opts.Queue.Broker, x.opts.Queue.ID}}
	case x.m.ShardingKey != "":
		return laneID{destination{topic: x.topic()}, x.m.ShardingKey}
	}
	return laneID{}
}

// lanes makes the sends of each lane take turns. Apache's broker handles the requests of a
// connection in parallel, so only waiting for the answer keeps the order.
type lanes struct {
	resume func(x *async) // receives a send whose turn has come; must not block

	mu     sync.Mutex // guards all below, and the fields of all lanes
	byID   map[laneID]*lane
	places uint64 // the last async.place
	unused []*lane
}

// maxUnusedLanes is the number of lanes that are kept for reuse.
const maxUnusedLanes = 1024

// lane is a line of sends. Those that have the turn share one request. The lane exists as
// long as it has sends.
type lane struct {
	id      laneID
	active  int // sends that have the turn
	waiting heap.Heap[follower]
	unready int // of these, the ones that cannot join a batch of the backlog
	history laneHistory

	open *openBatch // has the sends that have the turn, or is nil; guarded by the lock of Pipeline.collector
}

// laneHistory is what a send learns about those before it.
type laneHistory struct {
	moved   time.Time // when the broker last stored or finally refused a message
	stored  bool      // it stored that message
	failure error     // why a send has failed since then
}

// follower is a send that waits for its turn. It ends with its context, because those
// before it may have a later deadline.
type follower struct {
	x       *async
	place   uint64
	unready bool
	claim   func() bool // false if the context has ended x; nil if it cannot end
}

// enter gives x the turn in a lane. If others have it, x waits and must not be used any more.
func (l *lanes) enter(id laneID, x *async) (ln *lane, turn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.places++
	x.place = l.places
	if ln = l.byID[id]; ln != nil {
		ln.push(x)
		return ln, false
	}
	if l.byID == nil {
		l.byID = make(map[laneID]*lane)
	}
	ln = l.newLane(id)
	l.byID[id] = ln
	ln.admit(x)
	return ln, true
}

// newLane returns an empty lane. l.mu is held.
func (l *lanes) newLane(id laneID) (ln *lane) {
	if n := len(l.unused) - 1; n >= 0 {
		ln, l.unused = l.unused[n], l.unused[:n]
	} else {
		ln = &lane{waiting: heap.New(func(a, b follower) bool { return a.place < b.place })}
	}
	ln.id, ln.history = id, laneHistory{}
	return ln
}

// takeWaiting lets the first send that waits in ln share the turn. It returns nil if there is none.
func (l *lanes) takeWaiting(ln *lane) *async {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ln.pop()
}

// ownRequest is the number of waiting sends that are worth a request of their own.
const ownRequest = 32

// needsOwnRequest reports whether the sends that wait in ln are better off without those of other lanes.
func (l *lanes) needsOwnRequest(ln *lane) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ln.unready > 0 || ln.waiting.Len() >= ownRequest
}

// putBack returns sends that have the turn to their places. Those without a lane get a common
// one without an id, so that they can share a request again.
func (l *lanes) putBack(xs ...*async) {
	var room [4]*async
	resumed := room[:0]
	var common *lane
	l.mu.Lock()
	for _, x := range xs {
		if x.lane == nil {
			if common == nil {
				common = l.newLane(laneID{})
			}
			l.places++
			x.place = l.places
			common.admit(x)
		}
	}
	for _, x := range xs {
		ln := x.lane
		ln.push(x)
		if next := l.release(ln); next != nil {
			resumed = append(resumed, next)
		}
	}
	l.mu.Unlock()
	for _, x := range resumed {
		l.resume(x)
	}
}

// leave ends the turn of a send, which has made the history h.
func (l *lanes) leave(ln *lane, h laneHistory) {
	l.mu.Lock()
	if !h.moved.IsZero() {
		ln.history = h
	} else if h.failure != nil {
		ln.history.failure = h.failure
	}
	next := l.release(ln)
	l.mu.Unlock()
	if next != nil {
		l.resume(next)
	}
}

// release notes that a send no longer has the turn. If it was the last, release returns the
// next send or removes the lane. l.mu is held.
func (l *lanes) release(ln *lane) *async {
	if ln.active--; ln.active > 0 {
		return nil
	}
	if x := ln.pop(); x != nil {
		return x
	}
	delete(l.byID, ln.id)
	if len(l.unused) < maxUnusedLanes {
		l.unused = append(l.unused, ln)
	}
	return nil
}

func (ln *lane) admit(x *async) {
	ln.active++
	x.lane, x.ahead = ln, ln.history
}

func (ln *lane) push(x *async) {
	x.lane = nil
	f := follower{x: x, place: x.place, unready: len(x.a.ids) == 0 || x.collected || x.unsettled}
	if f.unready {
		ln.unready++
	}
	if x.ctx.Done() != nil && (!x.piled || x.unsettled) {
		f.claim = context.AfterFunc(x.ctx, x.abandon)
	}
	ln.waiting.Push(f)
}

func (ln *lane) pop() *async {
	for ln.waiting.Len() > 0 {
		f := ln.waiting.Pop()
		if f.unready {
			ln.unready--
		}
		if f.claim == nil || f.claim() {
			ln.admit(f.x)
			f.x.renew()
			return f.x
		}
	}
	return nil
}
