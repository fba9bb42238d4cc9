package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	dispatchRetryInterval = time.Second // between attempts
	rejectAfterAttempts   = 30          // failed attempts until new messages are rejected

	// maxInlineGroup is the size in bytes up to which dispatching a group of records is faster
	// than waking the dispatcher.
	maxInlineGroup = 16 << 10

	// maxSeries is how many records are dispatched together at most.
	maxSeries = 256
)

// follower is derived from the log, such as the consume queues. The dispatcher calls it in log
// order with series of records: neighbours in the log with the same queue and transaction state,
// such as those of a batch. After a restart or an error it may receive records again and must
// recognise them. It returns how many it is done with; the others are dispatched again.
type follower interface {
	follow(series []record) (int, error)
}

// record is a record with the properties that followers need, so that they are searched only once.
type record struct {
	wire.Record
	id, keys []byte
	// tagsCode is the third field of its unit: the hash of its tag, or the time at which a delayed
	// message is due.
	tagsCode int64
}

// readProperties sets the fields that come from the properties.
func (r *record) readProperties(delays []time.Duration) {
	var tags []byte
	r.id, r.keys = nil, nil
	for p := []byte(r.Properties); len(p) > 0; {
		e := p
		if i := bytes.IndexByte(p, propertyEnd); i >= 0 {
			e, p = p[:i], p[i+1:]
		} else {
			p = nil
		}
		switch {
		case isProperty(e, wire.PropUniqKey):
			r.id = e[len(wire.PropUniqKey)+1:]
		case isProperty(e, wire.PropKeys):
			r.keys = e[len(wire.PropKeys)+1:]
		case isProperty(e, wire.PropTags):
			tags = e[len(wire.PropTags)+1:]
		}
	}
	r.tagsCode = wire.TagsCode(tags)
	if string(r.Topic) == wire.TopicSchedule {
		if level, err := strconv.Atoi(r.Properties.Text(wire.PropDelay)); err == nil && level > 0 {
			r.tagsCode = dueTime(r.StoreTime, level, delays)
		}
	}
}

// isProperty reports whether an entry of encoded properties has the given name, and a value.
func isProperty(entry []byte, name string) bool {
	return len(entry) > len(name)+1 && entry[len(name)] == propertyName && string(entry[:len(name)]) == name
}

func (r *record) end() int64 { return r.PhyOffset + int64(r.Size) }

func (r *record) unit() cq.Unit { return cq.Unit{Phy: r.PhyOffset, Size: r.Size, Tags: r.tagsCode} }

// dispatcher passes each record of the log to the followers. Only the goroutine
// that holds owner dispatches. Usually that is the goroutine that appended the
// record, since waking another one would take longer than the work itself.
// Everything that cannot be done at once (barriers, failures, records that had to
// wait) is left to the dispatcher's own goroutine, or to DispatchAcknowledged.
type dispatcher struct {
	log       *commitLog
	clock     clock.Clock
	logger    *slog.Logger
	delays    []time.Duration
	followers []follower
	queues    *queueFollower  // also in followers
	onArrival func([]Arrival) // called after all followers; nil during recovery

	// dispatched is the log position up to which everything has been dispatched.
	dispatched atomic.Int64
	// storeTime is the store time of the newest dispatched record in ms.
	storeTime atomic.Int64
	// failure is why dispatching has stopped, nil if it has not.
	failure atomic.Pointer[error]
	// lastErr is the error of the last attempt, before it counts as a failure.
	lastErr atomic.Pointer[error]

	owner         sync.Mutex    // held while dispatching; also guards the next three and the followers
	inlineStopped bool          // the store is closing, so appenders no longer dispatch
	series        []record      // reused
	arrivals      []Arrival     // reused
	kick          chan struct{} // one slot; wakes the goroutine

	mu           sync.Mutex // guards barriers
	barriers     []barrier
	barrierCount atomic.Int32 // len(barriers)
}

// barrier is a function that the dispatcher calls after it has dispatched
// everything before a log position, and nothing after it.
type barrier struct {
	at   int64
	f    func()
	done chan struct{}
}

// wake tells the dispatcher that the log has grown.
func (d *dispatcher) wake() {
	select {
	case d.kick <- struct{}{}:
	default: // it has been woken already
	}
}

// dispatchInline dispatches what the caller has appended, up to log position end,
// on the caller's goroutine, unless another goroutine is dispatching. If the caller
// appended one record, one has that record as it is in the log and q is its queue;
// otherwise one is nil.
func (d *dispatcher) dispatchInline(end int64, one []record, q *queue) {
	if !d.beginInline() {
		return
	}
	var err error
	switch {
	case d.inlineStopped:
	case one != nil && d.dispatched.Load() == one[0].PhyOffset && d.barrierCount.Load() == 0 && end <= d.log.visible.Load():
		d.queues.nextQueue = q
		err = d.dispatchSeries(one)
		d.queues.nextQueue = nil
	default:
		err = d.advance(context.Background(), min(end, d.log.visible.Load()), false)
	}
	d.endInline(err)
}

// dispatchReceived is like dispatchInline for the records b, which a replica has written at
// log position pos in a file that ends at fileEnd. Reading them from the log instead would
// cost page faults.
func (d *dispatcher) dispatchReceived(b []byte, pos, fileEnd int64) {
	if !d.beginInline() {
		return
	}
	var err error
	if !d.inlineStopped && d.dispatched.Load() == pos {
		err = d.dispatchAll(context.Background(), b, pos, fileEnd)
	}
	d.endInline(err)
}

// dispatchGroup dispatches the n bytes before end, which have just been flushed or committed.
// A large group is left to the dispatcher's goroutine, so that the next one need not wait.
func (d *dispatcher) dispatchGroup(end, n int64) {
	if n <= maxInlineGroup {
		d.dispatchInline(end, nil, nil)
	} else {
		d.wake()
	}
}

// DispatchAcknowledged makes all records that puts have acknowledged readable through the consume
// queues, on the caller's goroutine. It does nothing while dispatching fails. OnArrival must not call it.
func (s *Store) DispatchAcknowledged() {
	d := s.dispatch
	if d.dispatched.Load() >= d.log.visible.Load() || d.lastErr.Load() != nil {
		return
	}
	d.owner.Lock()
	var err error
	if !d.inlineStopped {
		err = d.advance(context.Background(), d.log.visible.Load(), true)
	}
	d.endInline(err)
}

// beginInline locks owner, or returns false and leaves the work to another goroutine.
func (d *dispatcher) beginInline() bool {
	if d.barrierCount.Load() > 0 || d.failure.Load() != nil {
		d.wake()
		return false
	}
	return d.owner.TryLock() // another owner checks for more work when it is done
}

// endInline unlocks owner, and leaves what remains to the dispatcher's goroutine.
func (d *dispatcher) endInline(err error) {
	d.owner.Unlock()
	if err != nil || d.hasWork() {
		d.wake()
	}
}

// hasWork reports whether there is something to dispatch. It must be called after
// owner has been unlocked: an appender that could not lock owner had appended
// before that, so its record is seen here.
func (d *dispatcher) hasWork() bool {
	pos := d.dispatched.Load()
	return pos < d.log.visible.Load() || d.barrierDue(pos)
}

// run is the dispatcher's goroutine. It dispatches until ctx ends.
func (d *dispatcher) run(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		d.owner.Lock()
		err := d.advance(ctx, d.log.visible.Load(), true)
		d.owner.Unlock()
		if err != nil {
			failures++
			d.retryLater(ctx, err, failures)
			continue
		}
		if failures > 0 {
			failures = 0
			d.failure.Store(nil)
			d.lastErr.Store(nil)
			d.logger.Info("consume queues are being updated again")
		}
		if d.hasWork() {
			continue
		}
		select {
		case <-ctx.Done():
		case <-d.kick:
		}
	}
}

// stopInline stops appenders from dispatching and waits for the current one.
func (d *dispatcher) stopInline() {
	d.owner.Lock()
	d.inlineStopped = true
	d.owner.Unlock()
}

// whileIdle calls f while nothing is being dispatched.
func (d *dispatcher) whileIdle(f func()) {
	d.owner.Lock()
	f()
	d.owner.Unlock()
	if d.hasWork() {
		d.wake() // an appender may have tried to dispatch meanwhile
	}
}

// retryLater waits before the next attempt.
func (d *dispatcher) retryLater(ctx context.Context, err error, failures int) {
	if failures == 1 || failures%rejectAfterAttempts == 0 {
		d.logger.Error("cannot update consume queues; trying again",
			"err", err, "attempt", failures, "phy", d.dispatched.Load())
	}
	d.lastErr.Store(&err)
	if failures >= rejectAfterAttempts {
		d.failure.Store(&err)
	}
	clock.Sleep(ctx, d.clock, dispatchRetryInterval)
}

// advance dispatches up to log position end. With barriers it calls their functions
// on the way, without it stops at the first one. It returns early when ctx ends.
// The caller must hold owner.
func (d *dispatcher) advance(ctx context.Context, end int64, barriers bool) error {
	for {
		pos := d.dispatched.Load()
		switch {
		case barriers:
			d.runBarriers(pos)
		case d.barrierDue(pos):
			return nil
		}
		if pos >= end || ctx.Err() != nil {
			return nil
		}
		if b := d.log.begin(); pos < b {
			d.dispatched.Store(b) // removed before it was dispatched
			continue
		}
		f, b := d.log.acquire(pos)
		if f == nil {
			return nil // closed, or removed just now
		}
		if have := end - pos; int64(len(b)) > have {
			b = b[:have]
		}
		err := d.dispatchAll(ctx, b, pos, f.End())
		f.Release()
		if err != nil {
			return err
		}
	}
}

// dispatchAll dispatches the records in b, which starts at log position pos in a
// file that ends at fileEnd. It stops at a barrier.
func (d *dispatcher) dispatchAll(ctx context.Context, b []byte, pos, fileEnd int64) error {
	for len(b) > 0 && ctx.Err() == nil && !d.barrierDue(pos) {
		d.series = slices.Grow(d.series[:0], 1)[:1]
		what, n, reason := scan(b, pos, false, &d.series[0].Record)
		switch what {
		case foundFiller:
			d.dispatched.Store(fileEnd)
			return nil
		case foundEnd:
			n = d.log.skipDamage(b, pos, fileEnd-pos, reason)
			d.queues.skipped = pos
			d.dispatched.Store(pos + n)
		default:
			n = d.extendSeries(b, pos, n)
			if err := d.dispatchSeries(d.series); err != nil {
				return err
			}
		}
		b, pos = b[n:], pos+n
	}
	return nil
}

// extendSeries adds the records that belong to the first one in b, which is at log position pos
// and has n bytes. It returns the bytes of the whole series.
func (d *dispatcher) extendSeries(b []byte, pos, n int64) int64 {
	const queueID = 12 // its place in a record; comparing it first saves decoding most others twice
	for i := 1; i < maxSeries && int64(len(b))-n >= minRecord && [4]byte(b[n+queueID:]) == [4]byte(b[queueID:]); i++ {
		d.series = slices.Grow(d.series, 1)
		first, r := &d.series[0], &d.series[:i+1][i]
		what, size, _ := scan(b[n:], pos+n, false, &r.Record)
		if what != foundRecord || !bytes.Equal(r.Topic, first.Topic) || (r.SysFlag^first.SysFlag)&wire.SysTranMask != 0 || d.barrierDue(pos+n) {
			break
		}
		d.series, n = d.series[:i+1], n+size
	}
	return n
}

// dispatchSeries passes the next records to all followers. The caller must hold
// owner.
func (d *dispatcher) dispatchSeries(series []record) (err error) {
	for i := range series {
		series[i].readProperties(d.delays)
	}
	for _, f := range d.followers {
		n, ferr := f.follow(series)
		if ferr != nil {
			if series, err = series[:n], ferr; n == 0 {
				return err
			}
		}
	}
	last := &series[len(series)-1]
	d.storeTime.Store(last.StoreTime)
	d.dispatched.Store(last.end())
	if d.onArrival != nil && inQueue(last.SysFlag) {
		d.announce(series)
	}
	return err
}

// announce calls onArrival for records that can now be read.
func (d *dispatcher) announce(series []record) {
	d.arrivals = slices.Grow(d.arrivals[:0], len(series))[:len(series)]
	for i := range series {
		r, a := &series[i], &d.arrivals[i]
		a.Topic, a.QueueID, a.Offset = r.Topic, r.QueueID, r.QueueOffset
		a.TagsCode, a.StoreTime, a.Properties = r.tagsCode, r.StoreTime, r.Properties
	}
	d.onArrival(d.arrivals)
	clear(d.arrivals) // they may refer to an appender's memory
}

// runAt calls f with owner held, after everything before log position pos has been
// dispatched. It returns a channel that is closed after that.
func (d *dispatcher) runAt(pos int64, f func()) <-chan struct{} {
	done := d.addBarrier(pos, f)
	d.wake()
	return done
}

// addBarrier is like runAt, but the caller must wake the dispatcher after releasing
// its locks.
func (d *dispatcher) addBarrier(pos int64, f func()) <-chan struct{} {
	b := barrier{at: pos, f: f, done: make(chan struct{})}
	d.mu.Lock()
	d.barriers = append(d.barriers, b)
	d.barrierCount.Store(int32(len(d.barriers)))
	d.mu.Unlock()
	return b.done
}

// limitBarriers moves barriers that are beyond end to there.
func (d *dispatcher) limitBarriers(end int64) {
	d.mu.Lock()
	for i := range d.barriers {
		d.barriers[i].at = min(d.barriers[i].at, end)
	}
	d.mu.Unlock()
	d.wake()
}

// barrierDue reports whether there is a barrier at or before pos.
func (d *dispatcher) barrierDue(pos int64) bool {
	if d.barrierCount.Load() == 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.barriers, func(b barrier) bool { return b.at <= pos })
}

func (d *dispatcher) runBarriers(pos int64) {
	if d.barrierCount.Load() == 0 {
		return
	}
	d.mu.Lock()
	var due []barrier
	d.barriers = slices.DeleteFunc(d.barriers, func(b barrier) bool {
		if b.at <= pos {
			due = append(due, b)
			return true
		}
		return false
	})
	d.barrierCount.Store(int32(len(d.barriers)))
	d.mu.Unlock()
	for _, b := range due {
		if b.f != nil {
			b.f()
		}
		close(b.done)
	}
}

// queueFollower updates the consume queues.
type queueFollower struct {
	log       *commitLog
	queues    *queueTable
	logger    *slog.Logger
	nextQueue *queue // queue of the next record, if the appender passed it
	skipped   int64  // start of the last damaged part of the log that was not dispatched
}

// follow implements follower. Half messages and rolled back messages are not in any
// queue.
func (f *queueFollower) follow(series []record) (int, error) {
	if !inQueue(series[0].SysFlag) {
		return len(series), nil
	}
	for i := 0; i < len(series); {
		q, err := f.add(&series[i])
		if err != nil {
			return i, err
		}
		if i++; q == nil || i == len(series) {
			continue
		}
		// Those that simply continue the queue need none of the checks.
		rest, next := series[i:], q.Max()
		i += q.Extend(func(k int) (cq.Unit, bool) {
			if k == len(rest) || rest[k].QueueOffset != next+int64(k) {
				return cq.Unit{}, false
			}
			return rest[k].unit(), true
		})
		if invariants {
			checkUnit(q, series[i-1].unit(), &series[i-1].Record)
		}
	}
	return len(series), nil
}

// add adds the unit of one record. It returns the queue if that now ends with the record, at the
// record's own offset.
func (f *queueFollower) add(r *record) (*cq.Queue, error) {
	// If the queue has been deleted meanwhile, the unit is useless but harmless: the
	// queue's files are removed only after all its records have been dispatched.
	q := f.nextQueue
	if q == nil {
		q = f.queues.dispatchTo(r.Topic, r.QueueID, r.PhyOffset)
	}
	if q == nil {
		return nil, nil
	}
	if f.queues.rebuilding && f.queues.strict && q.cq.Misses(r.QueueOffset) {
		return nil, fmt.Errorf("%w: topic %s queue %d has %d and not %d", errUnitsMissing, q.topic, q.id, q.cq.Max(), r.QueueOffset)
	}
	offset := r.QueueOffset
	if offset != q.cq.Max() && (offset == 0 || len(q.cq.Files()) > 0) && r.PhyOffset >= q.cq.Covered() {
		var err error
		if q, offset, err = f.realign(q, &r.Record); err != nil {
			return nil, err
		}
	}
	out, err := q.cq.Append(offset, r.unit())
	if out >= cq.Gap && err == nil {
		f.logger.Error("queue offset of a record is not the next one", "topic", q.topic, "queue", q.id,
			"offset", r.QueueOffset, "have", q.cq.Max()-1, "phy", r.PhyOffset)
	}
	if out != cq.Appended || err != nil || offset != r.QueueOffset {
		return nil, err
	}
	if invariants {
		checkUnit(q.cq, r.unit(), &r.Record)
	}
	return q.cq, nil
}

// realign returns the queue and the offset for a new record whose offset is not the next one.
// No checksum covers offsets, so the queue's next record decides whether this one is right.
func (f *queueFollower) realign(q *queue, r *wire.Record) (_ *queue, offset int64, err error) {
	want, have := q.cq.Max(), r.QueueOffset
	next := int64(-1)
	if have != 0 || oneBit(want) { // otherwise the topic has been created again
		next = f.log.nextInQueue(r)
	}
	missing := have - want
	confirmed := next == have+1
	if next < 0 { // the last record: trust it unless one bit explains the difference
		confirmed = missing == 1 || !oneBit(max(missing, -missing)) || f.skipped >= q.cq.Covered()
	}
	switch {
	case next == want+1:
		f.log.reportDamage(r.PhyOffset, "wrong queue offset", "topic", q.topic, "queue", q.id, "offset", want)
		return q, want, nil
	case have == 0 && next != want:
		q, err = f.restart(q)
	case missing > 0 && missing <= (r.PhyOffset-q.cq.Covered())/minRecord && confirmed:
		lost := f.skipped
		if lost < q.cq.Covered() {
			lost = r.PhyOffset - 1
		}
		f.log.reportDamage(lost, "records are missing in their queue", "topic", q.topic, "queue", q.id, "offset", want, "records", missing)
		err = q.cq.Skip(have, lost)
	case want-q.cq.Min() == 1 && (next == have+1 || next < 0 && oneBit(-missing)):
		f.log.reportDamage(q.cq.Covered()-1, "the first record of a queue has a wrong offset", "topic", q.topic, "queue", q.id)
		q, err = f.restart(q)
	case missing < 0 || next == want:
		f.log.reportDamage(r.PhyOffset, "wrong queue or queue offset", "topic", q.topic, "queue", q.id, "offset", have)
		have = min(have, want-1) // a duplicate gets no unit
	}
	return q, have, err
}

func oneBit(n int64) bool { return n > 0 && n&(n-1) == 0 }

// restart replaces a queue by an empty one before its first record. The queue was
// removed and created again, but on the master of this replica, or the removal was
// lost with the machine.
func (f *queueFollower) restart(q *queue) (*queue, error) {
	if err := q.cq.Destroy(); err != nil {
		return nil, err
	}
	f.log.mu.Lock()
	q.deleted = true
	f.log.mu.Unlock()
	return f.queues.replace(q), nil
}

// errUnitsMissing means that a queue lacks units it should have.
var errUnitsMissing = errors.New("units are missing before a record")

// inQueue reports whether records with these flags belong in a queue.
func inQueue(sysFlag int32) bool {
	t := sysFlag & wire.SysTranMask
	return t != wire.SysTranPrepared && t != wire.SysTranRollback
}

func dueTime(storeTime int64, level int, delays []time.Duration) int64 {
	if len(delays) == 0 {
		return storeTime + 1000
	}
	return storeTime + delays[min(level, len(delays))-1].Milliseconds()
}
