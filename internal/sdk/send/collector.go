package send

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// linger delays asynchronous sends for a short time and collects those for the same
// destination. A send keeps the turn in its lane meanwhile, so no key is in two batches.
type linger struct {
	p       *Pipeline
	after   time.Duration
	limit   int          // maximum size of a batch in bytes
	delayed atomic.Int64 // messages in open batches

	mu   sync.Mutex // guards open and its batches; lanes.mu is taken under it
	open map[destination]*lingerBatch
}

// destination is a queue, or any queue of the topic if id is -1.
type destination struct {
	topic  string
	broker string
	id     int
}

// lingerBatch is a batch that is being filled.
type lingerBatch struct {
	destination destination
	members     []*async
	bytes       int
	timer       *time.Timer
}

func newLinger(p *Pipeline, after time.Duration, limit int) *linger {
	return &linger{p: p, after: after, limit: limit, open: make(map[destination]*lingerBatch)}
}

// add adds x to a batch, with what waits behind it. It returns false if the destination of x
// cannot be determined without blocking.
func (l *linger) add(x *async, mode remoting.Mode) bool {
	dest := destination{x.topic(), "", -1}
	if !x.anyQueue() {
		if !x.known() && x.tb == nil || !x.tryChoose() {
			return false
		}
		dest.broker, dest.id = x.last.Broker, x.last.ID
	}
	var before, full []*async
	l.mu.Lock()
	b := l.open[dest]
	if b != nil && !l.fits(b, x) {
		before, b = l.close(b), nil
	}
	if b == nil {
		b = l.begin(dest)
	}
	l.join(b, x)
	if !l.fill(b, x.lane) || x.flushes != l.p.flushes.Load() {
		full = l.close(b)
	}
	l.mu.Unlock()
	l.send(before, mode)
	l.send(full, mode)
	l.flushIfBlocked(mode)
	return true
}

// extend is called when a send has begun to wait in ln. If those before it linger, it joins them.
func (l *linger) extend(ln *lane) {
	var full []*async
	l.mu.Lock()
	if b := ln.open; b != nil && !l.fill(b, ln) {
		full = l.close(b)
	}
	l.mu.Unlock()
	l.send(full, remoting.Later)
	l.flushIfBlocked(remoting.Later)
}

// begin opens a batch. Close does not need to wait for its timer, because it waits for the
// messages. l.mu is held.
func (l *linger) begin(dest destination) *lingerBatch {
	b := &lingerBatch{destination: dest}
	b.timer = time.AfterFunc(l.after, func() {
		var due []*async
		l.mu.Lock()
		if l.open[dest] == b {
			due = l.close(b)
		}
		l.mu.Unlock()
		l.send(due, remoting.Later)
	})
	l.open[dest] = b
	return b
}

// fits reports whether b has room for x, and whether their deadlines are close enough.
func (l *linger) fits(b *lingerBatch, x *async) bool {
	return b.bytes+x.size <= l.limit && b.members[0].deadline.Sub(x.deadline).Abs() <= l.p.cfg.Attempt/2
}

// join adds x to b. l.mu is held.
func (l *linger) join(b *lingerBatch, x *async) {
	x.lingered = true
	if x.lane != nil {
		x.lane.open = b
	}
	b.members = append(b.members, x)
	b.bytes += x.size
	l.delayed.Add(1)
}

// fill adds the sends that wait in ln, which may be nil. It returns false if b is full or holds
// up a send. l.mu is held.
func (l *linger) fill(b *lingerBatch, ln *lane) bool {
	for ln != nil {
		x := l.p.lanes.takeWaiting(ln)
		if x == nil {
			break
		}
		if !x.lingers() || !l.fits(b, x) {
			l.p.lanes.putBack(x)
			return false
		}
		l.join(b, x)
	}
	return b.bytes < l.limit
}

// close removes b and returns its members, which the caller must send. l.mu is held.
func (l *linger) close(b *lingerBatch) []*async {
	b.timer.Stop()
	delete(l.open, b.destination)
	l.delayed.Add(-int64(len(b.members)))
	for _, x := range b.members {
		if x.lane != nil {
			x.lane.open = nil
		}
	}
	return b.members
}

func (l *linger) send(members []*async, mode remoting.Mode) {
	if members != nil {
		l.p.sendTogether(members, mode)
	}
}

// flushIfBlocked sends all batches if a sender waits for room in the window and only
// delayed messages are in it. The sender would otherwise wait until a batch expires.
func (l *linger) flushIfBlocked(mode remoting.Mode) {
	if w := &l.p.window; w.hasWaiters.Load() && w.count() <= l.delayed.Load() {
		l.flush(mode)
	}
}

// flush sends all delayed messages.
func (l *linger) flush(mode remoting.Mode) {
	l.mu.Lock()
	all := make([][]*async, 0, len(l.open))
	for _, b := range l.open {
		all = append(all, l.close(b))
	}
	l.mu.Unlock()
	for _, members := range all {
		l.send(members, mode)
	}
}
