// Package longpoll holds requests that found no messages until there may be some.
//
// A request that waits costs its own memory and no goroutine. It leaves the table
// exactly once, for one of these reasons:
//
//   - a record arrives that it wants ([Table.Arrived]),
//   - something else has changed for it ([Table.Wake] and its relatives),
//   - a periodic look finds records that were not announced ([Table.Recheck]),
//   - its deadline passes, or the table is drained,
//   - its connection ends, or the table is stopped.
//
// Except in the last case one of two goroutines then calls [Request.Retry], which
// reads again. A request that still finds nothing and has time left is parked again.
package longpoll

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/heap"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
)

const (
	// MaxWait is the longest time that clients may wait.
	MaxWait = time.Hour
	// AnyQueue is the queue of a request that takes messages of all queues.
	AnyQueue = -1

	retriers = 2 // goroutines that call Retry
	// forgetAfter is how many arrivals a group may miss, because none of its requests
	// waits, before the table forgets it.
	forgetAfter = 100
)

// Request is a request that can wait.
type Request interface {
	// Wants reports whether the request may want a record that has arrived. It runs
	// on the store's dispatcher, with the table locked, and must not block.
	Wants(a store.Arrival) bool
	// Retry reads again, and then answers the request or parks it once more.
	Retry()
	// Discard frees the request without an answer.
	Discard()
}

// Conn is the connection of a request. Err returns nil as long as it is open.
type Conn interface{ Err() error }

// Place is what a request waits for: messages of a queue, or of [AnyQueue], for a
// consumer group.
type Place struct {
	Topic, Group string
	Queue        int32
}

// Wait describes how a request waits. The request sets the exported fields before it
// is parked. While it waits everything belongs to the table.
type Wait struct {
	Place
	Offset int64     // records of the queue before this offset do not matter
	Until  time.Time // the deadline
	Conn   Conn

	request    Request
	queue      *queue
	prev, next *Wait // in queue, or in Table.ready
	seq        uint64
	conn       *conn
	connIndex  int // in conn.waits
	heapIndex  int
}

// conn holds the requests of one connection.
type conn struct{ waits []*Wait }

// group holds the requests of a consumer group for one topic.
type group struct {
	topic, name string
	wakers      []string // the topics whose records wake its requests
	queues      map[int32]*queue
	waiting     int
	missed      int // arrivals since a request waited
}

// queue is the requests of a group for one queue, in the order in which they came.
type queue struct {
	list
	group *group
}

// list is a linked list, so that removing one of many requests is cheap.
type list struct {
	first, last *Wait
	len         int
}

func (l *list) add(w *Wait) {
	w.prev, w.next = l.last, nil
	if l.last == nil {
		l.first = w
	} else {
		l.last.next = w
	}
	l.last = w
	l.len++
}

func (l *list) remove(w *Wait) {
	if w.prev == nil {
		l.first = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		l.last = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.prev, w.next = nil, nil
	l.len--
}

// Config configures a [Table].
type Config struct {
	Clock clock.Clock
	// OneAtATime wakes only the request that has waited longest when there is
	// something for several of a group. That one wakes the next if it leaves messages
	// over. Otherwise all of them are woken.
	OneAtATime bool
	// RetryTopics returns further topics whose records matter to a group's requests for
	// a topic. It may be nil.
	RetryTopics func(topic, group string) []string
	// Max and MaxPerPlace limit how many requests wait. Zero means no limit.
	Max, MaxPerPlace int
}

// Table holds the requests that wait. All methods are safe for concurrent use, but
// Start, Drain and Stop must not run at the same time.
type Table struct {
	cfg     Config
	waiting atomic.Int64  // written under mu
	wake    chan struct{} // one value per retrier that has work
	workers *run.Group    // nil: stopped

	mu     sync.Mutex // guards the fields below; only the clock's lock is taken under it
	open   bool
	topics map[string][]*group // by the topics whose records wake them
	groups map[groupKey]*group
	conns  map[Conn]*conn
	heap   heap.Heap[*Wait] // by deadline
	timer  clock.Timer
	ready  list // for Retry
	seq    uint64
}

type groupKey struct{ topic, group string }

// New returns a table that accepts no requests until [Table.Start].
func New(cfg Config) *Table {
	return &Table{
		cfg: cfg, wake: make(chan struct{}, retriers),
		topics: map[string][]*group{}, groups: map[groupKey]*group{}, conns: map[Conn]*conn{},
		heap: heap.NewIndexed(func(a, b *Wait) bool { return a.Until.Before(b.Until) }, func(w *Wait) *int { return &w.heapIndex }),
	}
}

// Start begins to accept requests. A table can be started again after it was drained
// or stopped.
func (t *Table) Start() {
	if t.workers != nil {
		return
	}
	t.workers = run.NewGroup(context.Background())
	for range retriers {
		t.workers.Go(t.retry)
	}
	t.mu.Lock()
	t.open = true
	t.mu.Unlock()
}

// Drain refuses further requests, and lets those that wait read a last time and
// answer. It returns when they have.
func (t *Table) Drain() {
	t.close()
	for w := t.nextReady(); w != nil; w = t.nextReady() {
		w.request.Retry()
	}
	t.stopWorkers()
}

// Stop refuses further requests and discards those that wait.
func (t *Table) Stop() {
	t.close()
	for w := t.nextReady(); w != nil; w = t.nextReady() {
		w.request.Discard()
	}
	t.stopWorkers()
}

func (t *Table) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open = false
	for t.heap.Len() > 0 {
		t.release(t.heap.First())
	}
	if t.timer != nil {
		t.timer.Stop()
	}
}

func (t *Table) stopWorkers() {
	if t.workers != nil {
		t.workers.Stop()
		t.workers = nil
	}
}

// Result is the outcome of [Table.Park].
type Result uint8

// Results.
const (
	Parked  Result = iota // the request belongs to the table now
	Refused               // its deadline has passed, or the table is closed
	Full                  // too many requests wait already
)

// Park makes a request wait as w says, which must be part of the request. Unless the
// result is [Parked], the caller answers.
//
// A record may have arrived between the caller's read and Park. So after Park the
// caller has to look once more whether there is something, and if so call [Table.Wake].
// It must not use the request for that, which may have been answered already.
func (t *Table) Park(r Request, w *Wait) Result {
	c := w.Conn
	t.mu.Lock()
	if !t.open || !w.Until.After(t.cfg.Clock.Now()) {
		t.mu.Unlock()
		return Refused
	}
	g := t.groups[groupKey{w.Topic, w.Group}]
	if g == nil {
		g = t.addGroup(w.Topic, w.Group)
	}
	q := g.queues[w.Queue]
	if q == nil {
		q = &queue{group: g}
		g.queues[w.Queue] = q
	}
	if t.cfg.Max > 0 && int(t.waiting.Load()) >= t.cfg.Max || t.cfg.MaxPerPlace > 0 && q.len >= t.cfg.MaxPerPlace {
		t.mu.Unlock()
		return Full
	}
	w.request = r
	t.insert(w, q)
	t.mu.Unlock()
	if c.Err() != nil {
		t.Disconnected(c) // the call for the connection's end may have come too early
	}
	return Parked
}

func (t *Table) addGroup(topic, name string) *group {
	g := &group{topic: topic, name: name, wakers: []string{topic}, queues: map[int32]*queue{}}
	if t.cfg.RetryTopics != nil {
		g.wakers = append(g.wakers, t.cfg.RetryTopics(topic, name)...)
	}
	t.groups[groupKey{topic, name}] = g
	for _, waker := range g.wakers {
		t.topics[waker] = append(t.topics[waker], g)
	}
	return g
}

// removeGroup forgets a group, which has no requests.
func (t *Table) removeGroup(g *group) {
	delete(t.groups, groupKey{g.topic, g.name})
	for _, waker := range g.wakers {
		groups := t.topics[waker]
		i := slices.Index(groups, g)
		if groups = slices.Delete(groups, i, i+1); len(groups) == 0 {
			delete(t.topics, waker)
		} else {
			t.topics[waker] = groups
		}
	}
}

func (t *Table) insert(w *Wait, q *queue) {
	t.seq++
	w.queue, w.seq = q, t.seq
	q.add(w)
	q.group.waiting++
	q.group.missed = 0
	c := t.conns[w.Conn]
	if c == nil {
		c = &conn{}
		t.conns[w.Conn] = c
	}
	w.conn, w.connIndex = c, len(c.waits)
	c.waits = append(c.waits, w)
	if t.heap.Push(w) {
		t.setTimer()
	}
	t.waiting.Add(1) // last: whoever sees it may move a manual clock
}

// remove takes a request out of the table. Groups and connections without requests
// stay, because the next request comes soon.
func (t *Table) remove(w *Wait) {
	w.queue.remove(w)
	w.queue.group.waiting--
	c, last := w.conn, len(w.conn.waits)-1
	c.waits[w.connIndex] = c.waits[last]
	c.waits[w.connIndex].connIndex = w.connIndex
	c.waits[last] = nil
	c.waits = c.waits[:last]
	t.heap.Remove(w)
	w.queue, w.conn = nil, nil
	t.waiting.Add(-1)
}

// release hands a request to the goroutines that call Retry.
func (t *Table) release(w *Wait) {
	t.remove(w)
	t.ready.add(w)
}

// unlockAndNotify unlocks the table and wakes a retrier if there is work for one.
func (t *Table) unlockAndNotify() {
	work := t.ready.first != nil
	t.mu.Unlock()
	if work {
		t.notify()
	}
}

func (t *Table) notify() {
	select {
	case t.wake <- struct{}{}:
	default: // all of them know
	}
}

// Arrived is the store's notice of one or more records of a queue that can be read. The store's
// dispatcher calls it for all records.
func (t *Table) Arrived(as ...store.Arrival) {
	if t.waiting.Load() == 0 {
		return
	}
	a := &as[0]
	t.mu.Lock()
	groups := t.topics[string(a.Topic)]
	for _, g := range slices.Backward(groups) { // backwards, because removeGroup closes gaps
		switch {
		case g.waiting == 0:
			if g.missed++; g.missed > forgetAfter {
				t.removeGroup(g)
			}
		case g.topic != string(a.Topic):
			for range min(len(as), g.waiting) {
				t.releaseOldest(g)
			}
		default:
			t.offer(g.queues[AnyQueue], as)
			t.offer(g.queues[a.QueueID], as)
		}
	}
	t.unlockAndNotify()
}

// offer releases, for each record, the requests that want it, or the first of them.
func (t *Table) offer(q *queue, as []store.Arrival) {
	for ; q != nil && q.first != nil && len(as) > 0; as = as[1:] {
		for w := q.first; w != nil; {
			next := w.next
			if w.Offset <= as[0].Offset && w.request.Wants(as[0]) {
				if t.release(w); t.cfg.OneAtATime {
					break
				}
			}
			w = next
		}
	}
}

// releaseOldest releases the request of a group that has waited longest.
func (t *Table) releaseOldest(g *group) {
	var oldest *Wait
	for _, q := range g.queues {
		if q.first != nil && (oldest == nil || q.first.seq < oldest.seq) {
			oldest = q.first
		}
	}
	if oldest != nil {
		t.release(oldest)
	}
}

// releaseQueue releases the requests of a queue, or the one that has waited longest.
func (t *Table) releaseQueue(q *queue) {
	for q != nil && q.first != nil {
		t.release(q.first)
		if t.cfg.OneAtATime {
			return
		}
	}
}

// Wake makes the requests at a place read again, or the one that has waited longest.
func (t *Table) Wake(p Place) {
	if t.waiting.Load() == 0 {
		return
	}
	t.mu.Lock()
	if g := t.groups[groupKey{p.Topic, p.Group}]; g != nil {
		t.releaseQueue(g.queues[p.Queue])
	}
	t.unlockAndNotify()
}

// WakeReaders makes a group's requests read again that would read a queue: those for
// the queue, those for any queue, and if the topic is one of the group's retry topics,
// those for all queues. Of the requests for the same queue it may wake only one.
func (t *Table) WakeReaders(p Place) {
	if t.waiting.Load() == 0 {
		return
	}
	t.mu.Lock()
	for _, g := range t.topics[p.Topic] {
		if g.name != p.Group {
			continue
		}
		for id, q := range g.queues {
			if g.topic != p.Topic || id == AnyQueue || id == p.Queue {
				t.releaseQueue(q)
			}
		}
	}
	t.unlockAndNotify()
}

// Recheck looks for records that were not announced. It calls ready for the place and
// the offset of each request that waits, and wakes the places for which that is true.
func (t *Table) Recheck(ready func(p Place, offset int64) bool) {
	if t.waiting.Load() == 0 {
		return
	}
	type waiting struct {
		Place
		offset int64
	}
	var all []waiting
	t.mu.Lock()
	for _, g := range t.groups {
		for _, q := range g.queues {
			for w := q.first; w != nil; w = w.next {
				all = append(all, waiting{w.Place, w.Offset})
			}
		}
	}
	t.mu.Unlock()
	for _, w := range all {
		if ready(w.Place, w.offset) {
			t.Wake(w.Place)
		}
	}
}

// Expire ends the wait of a group's requests for a topic, as if their deadlines had
// passed.
func (t *Table) Expire(topic, group string) {
	t.mu.Lock()
	if g := t.groups[groupKey{topic, group}]; g != nil {
		for _, q := range g.queues {
			for w := q.first; w != nil; w = q.first {
				t.release(w)
				w.Until = time.Time{}
			}
		}
	}
	t.unlockAndNotify()
}

// ExpireAll ends the wait of all requests, as if their deadlines had passed.
func (t *Table) ExpireAll() {
	t.mu.Lock()
	for t.heap.Len() > 0 {
		w := t.heap.First()
		t.release(w)
		w.Until = time.Time{}
	}
	t.unlockAndNotify()
}

// TopicDeleted makes all requests for a topic read again.
func (t *Table) TopicDeleted(topic string) {
	t.mu.Lock()
	for _, g := range slices.Clone(t.topics[topic]) {
		for _, q := range g.queues {
			for q.first != nil {
				t.release(q.first)
			}
		}
		if g.topic == topic {
			t.removeGroup(g)
		}
	}
	t.unlockAndNotify()
}

// Disconnected discards the requests of a connection that has ended.
func (t *Table) Disconnected(c Conn) {
	t.mu.Lock()
	var waits []*Wait
	if ended := t.conns[c]; ended != nil {
		waits = slices.Clone(ended.waits)
	}
	for _, w := range waits {
		t.remove(w)
	}
	delete(t.conns, c)
	t.mu.Unlock()
	for _, w := range waits {
		w.request.Discard()
	}
}

// Len returns how many requests wait.
func (t *Table) Len() int { return int(t.waiting.Load()) }

// Count returns how many requests wait at a place.
func (t *Table) Count(p Place) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[groupKey{p.Topic, p.Group}]; g != nil && g.queues[p.Queue] != nil {
		return g.queues[p.Queue].len
	}
	return 0
}

// expire releases the requests whose deadline has passed.
func (t *Table) expire() {
	t.mu.Lock()
	now := t.cfg.Clock.Now()
	for t.heap.Len() > 0 && !t.heap.First().Until.After(now) {
		t.release(t.heap.First())
	}
	t.setTimer()
	t.unlockAndNotify()
}

// setTimer sets the timer to the earliest deadline.
func (t *Table) setTimer() {
	if t.heap.Len() == 0 || !t.open {
		return
	}
	d := t.heap.First().Until.Sub(t.cfg.Clock.Now())
	if t.timer == nil {
		t.timer = t.cfg.Clock.AfterFunc(d, t.expire)
	} else {
		t.timer.Reset(d)
	}
}

// retry is the goroutine that lets released requests read again.
func (t *Table) retry(ctx context.Context) {
	for {
		select {
		case <-t.wake:
		case <-ctx.Done():
			return
		}
		for w := t.nextReady(); w != nil; w = t.nextReady() {
			w.request.Retry()
		}
	}
}

// nextReady returns the next released request, nil if there is none.
func (t *Table) nextReady() *Wait {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.ready.first
	if w == nil {
		return nil
	}
	t.ready.remove(w)
	if t.ready.first != nil {
		t.notify() // another retrier may help
	}
	return w
}

// Own copies what the fields point to into buf, lets them point there, and returns buf.
// A request needs that to wait: the memory of its frame is reused.
func Own(buf []byte, fields ...*[]byte) []byte {
	buf = buf[:0]
	for _, f := range fields {
		buf = append(buf, *f...)
	}
	rest := buf
	for _, f := range fields {
		n := len(*f)
		*f, rest = rest[:n:n], rest[n:]
	}
	return buf
}
