package pop

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/heap"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/server/rounds"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The revive service (PopReviveService of Apache's broker). One goroutine reads the
// revive topic and keeps the open checkpoints in memory, those with messages that are
// not acknowledged. When their invisible time is over, the messages are redelivered
// (redeliver.go). The offset of CID_RMQ_SYS_REVIVE_GROUP in each revive queue is that of
// the last record before the first open checkpoint; a restart reads on from there. A
// checkpoint that stays open for long is written again at the end of its queue, so a
// restart never has much to read.
//
// The goroutine works in rounds: it reads the new records, then redelivers what is due.
// It sleeps until the earliest checkpoint is due, but at most a second after a record
// arrived.

const (
	readEvery = time.Second // reviveInterval
	// A checkpoint is written again after rewriteAfter, in ms, or rewriteBehind records.
	rewriteAfter  = 60 * 60 * 1000
	rewriteBehind = 100_000
	// viaTimer is how much later a checkpoint of an Apache broker is due, in ms. Its acks
	// pass the timer first, and arrive up to a second late.
	viaTimer = 3000
)

// revive is the service. Its runner may be used by any goroutine, everything else
// belongs to the runner's goroutine.
type revive struct {
	s      *Service
	runner *rounds.Runner
	sweep  atomic.Bool // there may be checkpoints of deleted topics

	// mu lets other goroutines read open and the acks in it. It is held to change them.
	mu sync.Mutex
	// cleaned has the groups that lost their offsets since the last round, and where the log ended then.
	cleaned map[string]int64

	queues [reviveQueues]reviveQueue
	open   map[checkpointKey]*checkpoint
	due    heap.Heap[*checkpoint] // the open checkpoints
	buf    []byte
	mem    scratch
}

// reviveQueue is one queue of the revive topic.
type reviveQueue struct {
	id        int32
	next      int64         // of the record to read next
	fifo      []*checkpoint // open and closed checkpoints in the queue's order; the first is open
	committed int64         // offset in the offset table; -1: none
}

// checkpointKey identifies a checkpoint. Acks have the same fields.
type checkpointKey struct {
	topic, group string
	queue        int32
	start, pop   int64
}

// checkpoint is an open checkpoint, or a closed one that is still in its queue's list.
type checkpoint struct {
	wire.PopCheckpoint
	queue  *reviveQueue
	offset int64  // of the record
	phy    int64  // of the record that was read
	read   int64  // ms: when it was written, or read after a start
	due    int64  // ms
	all    uint32 // Acked once all messages are acknowledged
	flag   int32  // of the record
	fails  int
	index  int // in due; -1: closed
}

func newRevive(s *Service) *revive {
	r := &revive{s: s}
	r.runner = rounds.NewRunner(s.clock, r.round)
	return r
}

// start continues at the group's offsets. If a queue has lost its end, it continues
// after the last record; so start must be called before new records are written.
func (r *revive) start() {
	r.mu.Lock()
	r.open = map[checkpointKey]*checkpoint{}
	r.mu.Unlock()
	r.due = heap.NewIndexed(dueBefore, func(c *checkpoint) *int { return &c.index })
	for i := range r.queues {
		q := &r.queues[i]
		*q = reviveQueue{id: int32(i), committed: -1}
		if off, ok := r.s.cfg.Offsets.Offset([]byte(wire.GroupRevive), r.s.revives, q.id); ok {
			q.committed = min(off, r.s.store.MaxOffset(r.s.reviveTopic, q.id)-1)
		}
		q.next = q.committed + 1
	}
	r.sweep.Store(true)
	r.runner.Start()
}

// dueBefore orders checkpoints by when they are due, then by offset.
func dueBefore(a, b *checkpoint) bool { return a.due < b.due || a.due == b.due && a.offset < b.offset }

// round reads the new records and redelivers what is due.
func (r *revive) round(ctx context.Context) (next int64) {
	for more := true; more; {
		// The time first: so acks that were answered before a checkpoint was due have been
		// read when it is.
		now, sweep := r.s.now(), r.sweep.Swap(false)
		r.mu.Lock()
		cleaned := r.cleaned
		r.cleaned = nil
		r.mu.Unlock()
		if r.s.store.WaitDispatched(ctx) != nil {
			return 0
		}
		r.read(now)
		if sweep || cleaned != nil {
			r.closeOrphans(cleaned)
		}
		more = false
		for r.due.Len() > 0 && r.due.First().due <= now && ctx.Err() == nil {
			r.deliver(r.due.First(), now)
			more = true
		}
	}
	for i := range r.queues {
		r.advance(&r.queues[i])
	}
	if r.due.Len() == 0 {
		return 0
	}
	return r.due.First().due
}

// closeOrphans closes the checkpoints whose messages are gone, and those of cleaned groups.
func (r *revive) closeOrphans(cleaned map[string]int64) {
	for _, c := range r.open {
		if _, u, ok := r.s.store.NextUnit(c.Topic, c.QueueID, c.Offset(0)); !ok || c.predates(u) || c.phy < cleaned[c.Group] {
			r.close(c)
		}
	}
}

// predates reports whether a message was stored after the checkpoint. If it has one of the
// checkpoint's offsets, the topic was deleted and created again.
func (c *checkpoint) predates(u cq.Unit) bool { return u.Phy > c.phy }

// read reads the revive topic to its end.
func (r *revive) read(now int64) {
	for i := range r.queues {
		q := &r.queues[i]
		for {
			var res store.GetResult
			r.buf, res = r.s.store.Get(r.buf[:0], store.GetRequest{Topic: r.s.revives, QueueID: q.id, Offset: q.next, MaxMsgs: 32})
			if res.Count == 0 {
				if res.NextOffset > q.next { // records were removed with old files
					q.next = res.NextOffset
					continue
				}
				break
			}
			for b := r.buf; len(b) > 0; {
				var rec wire.Record
				n, err := wire.DecodeRecord(b, &rec)
				if err != nil {
					break
				}
				r.readRecord(q, &rec, now)
				b = b[n:]
			}
			q.next = res.NextOffset
		}
	}
}

// readRecord reads one record of the revive topic.
func (r *revive) readRecord(q *reviveQueue, rec *wire.Record, now int64) {
	tag, _ := rec.Properties.Lookup(wire.PropTags)
	var err error
	switch string(tag) {
	case wire.PopTagCheckpoint:
		var d wire.PopCheckpoint
		if d, err = wire.DecodePopCheckpoint(rec.Body); err == nil {
			r.openCheckpoint(q, &d, rec, now)
		}
	case wire.PopTagAck, wire.PopTagBatchAck:
		var d wire.PopAck
		if d, err = wire.DecodePopAck(rec.Body); err == nil {
			r.applyAck(&d)
		}
	}
	if err != nil {
		r.s.cfg.Log.Error("skipping a record of the revive topic that cannot be read", "queue", q.id, "offset", rec.QueueOffset, "err", err)
	}
}

// openCheckpoint adds a checkpoint, or replaces it if it was written again.
func (r *revive) openCheckpoint(q *reviveQueue, d *wire.PopCheckpoint, rec *wire.Record, now int64) {
	if d.Topic == "" || d.Group == "" || d.Len() == 0 {
		return
	}
	k := checkpointKey{d.Topic, d.Group, d.QueueID, d.StartOffset, d.PopTime}
	acks := d.Acked
	if old := r.open[k]; old != nil {
		if old.offset >= rec.QueueOffset && old.queue == q {
			return // advance has written it
		}
		acks |= old.Acked
		r.close(old)
	}
	c := &checkpoint{PopCheckpoint: *d, queue: q, offset: rec.QueueOffset, phy: rec.PhyOffset, read: now, due: d.ReviveTime(), all: uint32(1<<d.Len() - 1)}
	if _, late := rec.Properties.Lookup(wire.PropTimerOutMs); late {
		c.due += viaTimer
	}
	c.Acked = acks
	c.flag = rec.Flag
	if c.Acked&c.all == c.all {
		return
	}
	q.fifo = append(q.fifo, c)
	r.mu.Lock()
	r.open[k] = c
	r.mu.Unlock()
	r.due.Push(c)
}

// applyAck applies an acknowledgement. Without an open checkpoint it is too late.
func (r *revive) applyAck(d *wire.PopAck) {
	c := r.open[checkpointKey{d.Topic, d.Group, d.QueueID, d.StartOffset, d.PopTime}]
	if c == nil {
		return
	}
	if d.Offsets == nil {
		r.markAcked(c, c.Index(d.Offset))
	}
	for _, off := range d.Offsets {
		r.markAcked(c, c.Index(off))
	}
	if c.Acked&c.all == c.all {
		r.close(c)
	}
}

// markAcked marks message i of a checkpoint. If i is negative, there is no such message.
func (r *revive) markAcked(c *checkpoint, i int) {
	if i >= 0 {
		r.mu.Lock()
		c.Acked |= 1 << i
		r.mu.Unlock()
	}
}

func (c *checkpoint) key() checkpointKey {
	return checkpointKey{c.Topic, c.Group, c.QueueID, c.StartOffset, c.PopTime}
}

// close closes a checkpoint.
func (r *revive) close(c *checkpoint) {
	r.mu.Lock()
	delete(r.open, c.key())
	r.mu.Unlock()
	if c.index >= 0 {
		r.due.Remove(c)
	}
}

// advance moves a queue's committed offset, and rewrites the checkpoints that have held
// it up for long.
func (r *revive) advance(q *reviveQueue) {
	now := r.s.now()
	for len(q.fifo) > 0 {
		c := q.fifo[0]
		if c.index < 0 {
			q.fifo[0] = nil
			q.fifo = q.fifo[1:]
			continue
		}
		if now-c.read < rewriteAfter && q.next-c.offset < rewriteBehind {
			break
		}
		res := r.s.putCheckpoint(&r.mem, q.id, &c.PopCheckpoint, c.flag)
		if !res.Status.Stored() {
			break
		}
		c.offset, c.read = res.QueueOffset, now
		q.fifo = append(q.fifo[1:], c)
	}
	off := q.next - 1
	if len(q.fifo) > 0 {
		off = q.fifo[0].offset - 1
	}
	if off > q.committed {
		q.committed = off
		r.s.cfg.Offsets.Commit([]byte(wire.GroupRevive), r.s.revives, q.id, off)
	}
}
