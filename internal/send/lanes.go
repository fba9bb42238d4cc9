package send

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/heap"
)

// lane identifies asynchronous sends that must not overtake each other: those for one
// queue, or those of a topic with one sharding key. The zero value is for sends whose
// order does not matter.
type lane struct {
	destination
	key string
}

// laneOf returns the lane of a single message.
func laneOf(x *async) lane {
	switch {
	case x.opts.Fixed:
		return lane{destination: destination{x.m.Topic, x.opts.Queue.Broker, x.opts.Queue.ID}}
	case x.m.ShardingKey != "":
		return lane{destination{topic: x.m.Topic}, x.m.ShardingKey}
	}
	return lane{}
}

// lanes keeps sends in order at a step that may block. A send that has to wait leads its
// lane, and later ones follow it. The lane only exists until all have taken the step.
type lanes struct {
	count atomic.Int32 // len(followers); spares the lock while nothing waits

	places atomic.Uint64 // the last async.place

	mu        sync.Mutex // guards followers
	followers map[lane]*heap.Heap[follower]
}

// follower is a send that waits for its turn. It ends with its context, because the
// leader may have a later deadline.
type follower struct {
	x     *async
	place uint64
	claim func() bool // false if the context has ended x
}

// follow puts x at its place in lane k. It returns false if the lane has no leader.
func (l *lanes) follow(k lane, x *async) bool {
	if l.count.Load() == 0 || k == (lane{}) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.push(k, x)
}

// lead makes x the leader of lane k, which must call next after its step. If the lane
// has a leader, x follows it and lead returns false.
func (l *lanes) lead(k lane, x *async) bool {
	if k == (lane{}) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.push(k, x) {
		return false
	}
	if l.followers == nil {
		l.followers = make(map[lane]*heap.Heap[follower])
	}
	q := heap.New(func(a, b follower) bool { return a.place < b.place })
	l.followers[k], x.leads = &q, true
	l.count.Add(1)
	return true
}

// overtakes reports whether an earlier send than x has returned to its lane.
func (l *lanes) overtakes(x *async) bool {
	if l.count.Load() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.followers[x.lane]
	return q != nil && (!x.leads || q.Len() > 0 && q.First().place < x.place)
}

// push adds x to lane k if that exists. l.mu is held.
func (l *lanes) push(k lane, x *async) bool {
	q := l.followers[k]
	if q == nil {
		return false
	}
	if x.place == 0 {
		x.place = l.places.Add(1)
	}
	q.Push(follower{x, x.place, context.AfterFunc(x.ctx, func() { x.end(x.fail(contextError(x.ctx))) })})
	return true
}

// next returns the new leader of lane k. If there is none, it removes the lane and
// returns nil.
func (l *lanes) next(k lane) *async {
	if k == (lane{}) {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for q := l.followers[k]; q.Len() > 0; {
		if f := q.Pop(); f.claim() {
			f.x.leads = true
			return f.x
		}
	}
	delete(l.followers, k)
	l.count.Add(-1)
	return nil
}
