package send

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// collector holds sends for a short time, and collects those for the same destination in batches. A
// send keeps the turn in its lane meanwhile, so no key is in two batches. A pipeline has two:
//
//	linger   takes all asynchronous sends, and holds them until their time is over
//	backlog  takes sends that pile up, and holds them until their queue is not busy, see [queueLoad]
type collector struct {
	p     *Pipeline
	after time.Duration // the longest that a batch is open
	limit int           // maximum size of a batch in bytes
	held  atomic.Int64  // messages in open batches

	mu   sync.Mutex // guards open and its batches; lanes.mu is taken under it
	open map[destination]*openBatch

	unused sync.Pool // *openBatch
}

// destination is a queue, or any queue of the topic if id is -1.
type destination struct {
	topic  string
	broker string
	id     int
}

// openBatch is a batch that is being filled.
type openBatch struct {
	destination destination
	load        *queueLoad // whose answers it waits for; nil if it lingers
	members     []*async
	bytes       int
	timer       *time.Timer
	expired     bool // the timer has fired, so the batch must not be reused
}

func newCollector(p *Pipeline, after time.Duration, limit int) *collector {
	return &collector{p: p, after: after, limit: limit, open: make(map[destination]*openBatch)}
}

// linger adds x to a batch. It returns false if the destination of x cannot be determined without
// blocking.
func (c *collector) linger(x *async, mode remoting.Mode) bool {
	dest := destination{x.topic(), "", -1}
	if !x.anyQueue() {
		if !x.known() && x.tb == nil || !x.tryChoose() {
			return false
		}
		dest.broker, dest.id = x.last.Broker, x.last.ID
	}
	c.add(x, dest, nil, mode)
	c.flushIfBlocked(mode)
	return true
}

// wait adds x, which has chosen its queue, to the batch that waits for that. It returns false if x
// must not share a request with those in the batch.
func (c *collector) wait(x *async, mode remoting.Mode) bool {
	load := x.r.load
	x.selectedIn = x.tb
	if !c.add(x, destination{x.last.Topic, x.last.Broker, x.last.ID}, load, mode) {
		return false
	}
	c.p.offer(load)
	return true
}

// add adds x to a batch, with what waits behind it.
func (c *collector) add(x *async, dest destination, load *queueLoad, mode remoting.Mode) bool {
	var before, full *openBatch
	c.mu.Lock()
	b := c.open[dest]
	if b != nil && !b.takes(x) {
		if load != nil {
			c.mu.Unlock()
			return false
		}
		before, b = c.close(b), nil
	}
	if b != nil && b.bytes+x.size > c.limit {
		before, b = c.close(b), nil
	}
	if b == nil {
		b = c.begin(dest, load)
	}
	c.join(b, x)
	if !c.fill(b, x.lane) || x.flushes != c.p.flushes.Load() {
		full = c.close(b)
	}
	c.mu.Unlock()
	c.send(before, mode)
	c.send(full, mode)
	return true
}

// extend is called when a send has begun to wait in ln. If those before it are in a batch, it joins them.
func (c *collector) extend(ln *lane) {
	var full *openBatch
	c.mu.Lock()
	if b := ln.open; b != nil && !c.fill(b, ln) {
		full = c.close(b)
	}
	c.mu.Unlock()
	c.send(full, remoting.Later)
	c.p.unblockSenders()
}

// begin opens a batch. Close does not need to wait for its timer, because it waits for the
// messages. c.mu is held.
func (c *collector) begin(dest destination, load *queueLoad) *openBatch {
	b, _ := c.unused.Get().(*openBatch)
	if b == nil {
		b = c.newBatch()
	} else {
		b.timer.Reset(c.after)
	}
	b.destination, b.load = dest, load
	c.open[dest] = b
	if load != nil {
		load.waiting.Store(b)
	}
	return b
}

func (c *collector) newBatch() *openBatch {
	b := new(openBatch)
	b.timer = time.AfterFunc(c.after, func() {
		var due *openBatch
		c.mu.Lock()
		if c.open[b.destination] == b {
			due = c.close(b)
		}
		c.mu.Unlock()
		c.send(due, remoting.Later)
	})
	return b
}

// takes reports whether x may share a request with the members of b.
func (b *openBatch) takes(x *async) bool {
	first := b.members[0]
	if b.load == nil {
		return x.lingers() && first.deadline.Sub(x.deadline).Abs() <= x.p.cfg.Attempt/2
	}
	// The request ends at the earliest deadline, which must make no difference to the others.
	a, c := first.timeForAttempt(x.start), x.timeForAttempt(x.start)
	return x.mayWait(b.load) && len(x.a.ids) > 0 && x.a.head.SysFlag == first.a.head.SysFlag && (a-c).Abs() <= min(a, c)/16
}

// join adds x to b. c.mu is held.
func (c *collector) join(b *openBatch, x *async) {
	x.collected, x.piled = true, b.load != nil
	if x.lane != nil {
		x.lane.open = b
	}
	b.members = append(b.members, x)
	b.bytes += x.size
	c.held.Add(1)
}

// fill adds the sends that wait in ln, which may be nil. It returns false if b is full or holds
// up a send. c.mu is held.
func (c *collector) fill(b *openBatch, ln *lane) bool {
	for ln != nil {
		x := c.p.lanes.takeWaiting(ln)
		if x == nil {
			break
		}
		if !b.takes(x) || b.bytes+x.size > c.limit {
			c.p.lanes.putBack(x)
			return false
		}
		c.join(b, x)
	}
	return b.bytes < c.limit
}

// close removes b and returns it. The caller must send it. c.mu is held.
func (c *collector) close(b *openBatch) *openBatch {
	b.expired = !b.timer.Stop()
	delete(c.open, b.destination)
	if b.load != nil {
		b.load.waiting.Store(nil)
	}
	c.held.Add(-int64(len(b.members)))
	for _, x := range b.members {
		if x.lane != nil {
			x.lane.open = nil
		}
	}
	return b
}

// take closes the batch that waits for a queue. It returns nil if there is none.
func (c *collector) take(load *queueLoad) *openBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := load.waiting.Load(); b != nil {
		return c.close(b)
	}
	return nil
}

// send sends a batch that has been closed. b may be nil.
func (c *collector) send(b *openBatch, mode remoting.Mode) {
	if b == nil {
		return
	}
	c.p.sendTogether(b.members, mode)
	if !b.expired {
		clear(b.members)
		b.members, b.bytes, b.load = b.members[:0], 0, nil
		c.unused.Put(b)
	}
}

// flushIfBlocked sends all batches if a sender waits for room in the window and only
// held messages are in it. The sender would otherwise wait until a batch expires.
func (c *collector) flushIfBlocked(mode remoting.Mode) {
	if w := &c.p.window; w.hasWaiters.Load() && w.count() <= c.held.Load() {
		c.flush(mode)
	}
}

// flush sends all batches.
func (c *collector) flush(mode remoting.Mode) {
	c.mu.Lock()
	all := make([]*openBatch, 0, len(c.open))
	for _, b := range c.open {
		all = append(all, c.close(b))
	}
	c.mu.Unlock()
	for _, b := range all {
		c.send(b, mode)
	}
}
