package cq

import (
	"fmt"
	"sort"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// reserveStep is how much disk space a queue allocates at a time. Its files are
// sparse, because a broker has many queues, and most are small.
const reserveStep = 64 << 10

// Queue is a consume queue. Offsets count units. One goroutine writes (Append, Extend,
// Truncate, RemoveFirst, Destroy, Close). The reading methods, Flush, and one
// CorrectMin at a time may run concurrently with it.
type Queue struct {
	seq *mfile.Sequence

	min atomic.Int64 // first offset whose record is in the log
	max atomic.Int64 // offset after the last unit; updated after the unit's bytes

	// covered is the log position up to which all records of this queue have units.
	// Earlier records are ignored when they are dispatched again. Owned by the writer.
	covered int64

	// removedEnd is the end, in units, of the first file if Rebuild has removed all
	// files: the queue began before that offset. Owned by the writer.
	removedEnd int64
}

// New returns a new queue in dir without accessing the directory. Files of fileSize
// bytes, a multiple of [UnitSize], are created when they are needed.
func New(fs mfile.FS, dir string, fileSize int64) *Queue {
	return &Queue{seq: mfile.NewSequence(fs, dir, fileSize)}
}

// Open opens the queue in dir without changing it. The queue is empty until
// Recover.
func Open(fs mfile.FS, dir string, fileSize int64) (*Queue, error) {
	seq, err := mfile.OpenSequence(fs, dir, fileSize)
	if err != nil {
		return nil, err
	}
	if f := seq.Last(); f != nil {
		f.SetReadAhead(false)
	}
	return &Queue{seq: seq}, nil
}

// Recover finds the end of a queue that was closed: it is before the first unit
// that was never written, starting at the third newest file. The rest of that page
// is cleared.
func (q *Queue) Recover() error {
	files := q.seq.Files()
	if len(files) == 0 {
		return nil
	}
	end := int64(0)
	for i := max(0, len(files)-3); ; i-- {
		end = files[i].Start()
		for _, f := range files[i:] {
			n, covered := scanUnits(f.Data())
			q.covered = max(q.covered, covered)
			end += n
			if n < f.Size() {
				break
			}
		}
		// An empty file says nothing about the records before it.
		if end > files[i].Start() || i == 0 {
			break
		}
	}
	if f := q.seq.Find(end); f != nil {
		in := end - f.Start()
		if err := f.Clear(in, min(in&^(mfile.PageSize-1)+mfile.PageSize, f.Size())); err != nil {
			return err
		}
	}
	q.min.Store(files[0].Start() / UnitSize)
	q.max.Store(end / UnitSize)
	return q.seq.Truncate(end)
}

// NoRecords is the argument of [Queue.Rebuild] that removes all units.
const NoRecords = -1

// Rebuild prepares a queue for being rebuilt after a crash from log position phy
// on. It keeps the units of records that end at or before phy, which are known to
// be on disk. All other units may be old or torn, and are removed. If no unit is
// left, the queue has no files and may begin at any offset.
func (q *Queue) Rebuild(phy int64) error {
	q.seq.DistrustNames()
	files := q.seq.Files()
	if len(files) == 0 {
		return nil
	}
	last := len(files) - 1
	for last > 0 && !endsBefore(files[last].Data(), phy) {
		last--
	}
	f := files[last]
	in := int64(0)
	q.covered = 0
	for data, before := f.Data(), int64(0); in+UnitSize <= f.Size(); in += UnitSize {
		if u := Get(data[in:]); u.between(q.covered, phy) {
			before, q.covered = q.covered, u.end()
		} else if in+2*UnitSize <= f.Size() && goesOnAfterDamage(u, Get(data[in+UnitSize:]), before, q.covered, phy) {
			q.covered = before
		} else {
			break
		}
	}
	if last == 0 && q.covered == 0 {
		q.min.Store(0)
		q.max.Store(0)
		q.removedEnd = f.End() / UnitSize
		return q.seq.Truncate(f.Start())
	}
	if err := f.Clear(in, f.Size()); err != nil {
		return err
	}
	end := f.Start() + in
	q.min.Store(files[0].Start() / UnitSize)
	q.max.Store(end / UnitSize)
	err := q.seq.Truncate(end)
	f.Distrust()
	return err
}

// goesOnAfterDamage reports whether u or the unit before it is damaged, while next is on disk. The two records before u
// end at before and previous. A unit that was half written when the power failed fits neither case.
func goesOnAfterDamage(u, next Unit, before, previous, phy int64) bool {
	ownDamage := u.written() && next.between(previous, phy) && (next.Phy > 0 || next.IsFiller())
	previousDamage := u.between(before, phy) && next.between(u.end(), phy)
	return ownDamage || previousDamage
}

// FirstPhy returns a log position near the start of the queue's files: the higher one of the first two
// units, since one may be damaged. It returns false if there is no unit.
func (q *Queue) FirstPhy() (int64, bool) {
	f := q.seq.First()
	if f == nil {
		return 0, false
	}
	for b := f.Data(); len(b) >= UnitSize; b = b[UnitSize:] {
		switch u := Get(b); {
		case !u.valid():
			return 0, false
		case u.IsFiller():
		case len(b) >= 2*UnitSize && Get(b[UnitSize:]).valid():
			return max(u.Phy, Get(b[UnitSize:]).Phy), true
		default:
			return u.Phy, true
		}
	}
	return 0, false
}

// Misses reports whether a queue that is being rebuilt lacks units before the given
// offset, which is the next one to be added.
func (q *Queue) Misses(offset int64) bool {
	if q.seq.Last() == nil && offset < q.removedEnd {
		return offset < q.removedEnd-q.FileUnits()
	}
	return offset > q.max.Load()
}

// endsBefore reports whether a file starts with the unit of a record that ends at
// or before phy. If the first unit is damaged, the second one decides.
func endsBefore(b []byte, phy int64) bool {
	return Get(b).between(0, phy) || len(b) >= 2*UnitSize && Get(b).written() && Get(b[UnitSize:]).between(0, phy)
}

// scanUnits returns how many bytes of b contain units, and the log position that
// they cover.
func scanUnits(b []byte) (n, covered int64) {
	for ; int(n)+UnitSize <= len(b); n += UnitSize {
		u := Get(b[n:])
		if u.valid() {
			covered = max(covered, u.end())
		} else if !u.written() && (int(n)+2*UnitSize > len(b) || u == Unit{} || !Get(b[n+UnitSize:]).valid()) {
			break
		}
	}
	return n, covered
}

// Outcome is the result of Append.
type Outcome uint8

// The outcomes.
const (
	Appended  Outcome = iota
	Duplicate         // the queue already had the unit
	Gap               // appended, but earlier units are missing
	Misplaced         // ignored: impossible offset
)

// maxOffset ensures that byte positions and file names do not overflow.
const maxOffset = 1 << 58

// Append adds the unit of the record with the given queue offset. It ignores
// records that the queue already has, so a log may be dispatched again. A queue
// without files may begin at any offset. If Append fails, nothing was added, and
// the call can be repeated.
func (q *Queue) Append(offset int64, u Unit) (Outcome, error) {
	if offset < 0 || offset > maxOffset {
		return Misplaced, nil
	}
	if u.end() <= q.covered {
		return Duplicate, nil
	}
	at, out := q.max.Load(), Appended
	switch {
	case q.seq.Last() == nil:
		at = offset
	case offset < at:
		return Duplicate, nil
	case offset > at:
		out = Gap
	}
	return out, q.put(at, u)
}

// Extend adds the units that next returns for 0, 1 and so on, and shows them to readers together. It
// stops before one that needs a new file or more disk space, and returns how many it has added. It
// may only follow an Append that has added a unit.
func (q *Queue) Extend(next func(i int) (Unit, bool)) (n int) {
	f, at := q.seq.Last(), q.max.Load()
	in := at*UnitSize - f.Start()
	for space := f.Data()[:f.Reserved()]; in+UnitSize <= int64(len(space)); in, n = in+UnitSize, n+1 {
		u, ok := next(n)
		if !ok {
			break
		}
		u.Put(space[in:])
		q.covered = u.end()
	}
	f.SetWrote(in)
	q.max.Store(at + int64(n))
	return n
}

// Skip fills the queue up to offset with units for damage at log position phy, so that later records
// keep their offsets. No record is as short as these units say.
func (q *Queue) Skip(offset, phy int64) error {
	for at := q.max.Load(); at < offset; at++ {
		if err := q.put(at, Unit{Phy: phy, Size: 1}); err != nil {
			return err
		}
	}
	return nil
}

// put writes the unit at the end of the queue, which is at offset at.
func (q *Queue) put(at int64, u Unit) error {
	f, pos := q.seq.Last(), at*UnitSize
	if f == nil || pos >= f.End() {
		var err error
		if f, err = q.grow(pos, f == nil); err != nil {
			return err
		}
	}
	in := pos - f.Start()
	if err := f.Reserve(in+UnitSize, reserveStep); err != nil {
		return fmt.Errorf("consume queue: %w", err)
	}
	u.Put(f.Data()[in:])
	f.SetWrote(in + UnitSize)
	q.covered = u.end()
	q.max.Store(at + 1)
	return nil
}

// Begin makes a queue that has never had a unit begin at offset. It returns false for any other
// queue.
func (q *Queue) Begin(offset int64) bool {
	if q.seq.Last() != nil || offset < 0 || offset > maxOffset {
		return false
	}
	q.min.Store(offset) // before the maximum, or readers would look for units that do not exist
	q.max.Store(offset)
	return true
}

// grow adds the file that contains byte pos. If it is the first one, the queue
// begins at pos, and the file is filled up to there.
func (q *Queue) grow(pos int64, first bool) (*mfile.File, error) {
	size := q.seq.FileSize()
	f, err := q.seq.Create(pos/size*size, false)
	if err != nil {
		return nil, fmt.Errorf("consume queue: %w", err)
	}
	if in := pos - f.Start(); first && in > 0 {
		if err := f.Reserve(in, reserveStep); err != nil {
			_ = f.Destroy()
			return nil, fmt.Errorf("consume queue: %w", err)
		}
		for i := int64(0); i < in; i += UnitSize {
			filler().Put(f.Data()[i:])
		}
		f.SetWrote(in)
	}
	if first {
		// Set these before readers can see the fillers.
		q.min.Store(pos / UnitSize)
		q.max.Store(pos / UnitSize)
	}
	// Most queues are short, and there are many of them.
	f.SetReadAhead(false)
	if full := q.seq.Last(); full != nil {
		full.SetReadAhead(true)
	}
	q.seq.Add(f)
	return f, nil
}

// Truncate removes the units of records that end after log position phy.
func (q *Queue) Truncate(phy int64) error {
	end := q.max.Load()
	first := q.seq.First()
	if first == nil {
		return nil
	}
	begin := first.Start() / UnitSize
	keep := begin + int64(sort.Search(int(end-begin), func(i int) bool {
		u, ok := q.unit(begin + int64(i))
		return ok && u.end() > phy
	}))
	if keep == end {
		return nil
	}
	// Clear the removed units. Otherwise, when the queue has grown up to one of them,
	// recovery would take it for valid.
	for i := keep; i < end; i++ {
		if f := q.seq.Find(i * UnitSize); f != nil {
			in := i*UnitSize - f.Start()
			clear(f.Data()[in : in+UnitSize])
		}
	}
	q.max.Store(keep)
	q.min.Store(min(q.min.Load(), keep))
	q.covered = 0
	if u, ok := q.unit(keep - 1); ok {
		q.covered = u.end()
	}
	return q.seq.Truncate(keep * UnitSize)
}

// unit reads a unit on behalf of the writer.
func (q *Queue) unit(i int64) (Unit, bool) {
	f := q.seq.Find(i * UnitSize)
	if f == nil || i < 0 {
		return Unit{}, false
	}
	return Get(f.Data()[i*UnitSize-f.Start():]), true
}

// CorrectMin moves the minimum to the first unit whose record is at or after
// logMin, the start of the log, or to the maximum if there is none. The minimum
// never decreases.
func (q *Queue) CorrectMin(logMin int64) {
	first := q.seq.First()
	if first == nil {
		return
	}
	begin, end := max(q.min.Load(), first.Start()/UnitSize), q.max.Load()
	gone := func(i int64) bool { return q.Expired(i, logMin) }
	switch {
	case begin >= end || !gone(begin): // the usual case
		q.min.Store(begin)
	case gone(end - 1):
		q.min.Store(end)
	default:
		q.min.Store(begin + int64(sort.Search(int(end-begin), func(i int) bool { return !gone(begin + int64(i)) })))
	}
}

// Expired reports whether the record at an offset is before logMin, the start of the log. The unit
// before it must agree, so that one damaged unit does not make all earlier ones expire.
func (q *Queue) Expired(offset, logMin int64) bool {
	u, ok := q.At(offset)
	if !ok || u.IsFiller() {
		return true
	}
	before, ok := q.At(offset - 1)
	return u.Phy >= 0 && u.Phy < logMin && (!ok || before.Phy < logMin)
}

// FirstExpired reports whether all units of the queue's oldest file point to
// records before logMin. The newest file never expires, because it determines the
// maximum. It may run concurrently with the writer.
func (q *Queue) FirstExpired(logMin int64) bool {
	files := q.seq.Files()
	if len(files) < 2 {
		return false
	}
	last := files[0].End()/UnitSize - 1
	return last < q.max.Load() && q.Expired(last, logMin)
}

// RemoveFirst removes the oldest file unless it is the only one.
func (q *Queue) RemoveFirst() error {
	files := q.seq.Files()
	if len(files) < 2 {
		return nil
	}
	q.min.Store(max(q.min.Load(), files[1].Start()/UnitSize))
	return q.seq.RemoveFirst()
}

// SyncDir flushes the directory after RemoveFirst.
func (q *Queue) SyncDir() error { return q.seq.SyncDir() }

// Covered returns the log position up to which this queue's records have units.
// Only the writer may call it.
func (q *Queue) Covered() int64 { return q.covered }

// Min returns the offset of the first readable record.
func (q *Queue) Min() int64 { return q.min.Load() }

// Max returns the offset after the last unit.
func (q *Queue) Max() int64 { return q.max.Load() }

// FileUnits returns the number of units per file.
func (q *Queue) FileUnits() int64 { return q.seq.FileSize() / UnitSize }

// Flush flushes all units, and the names of the files and of up to two directories
// above them.
func (q *Queue) Flush() error {
	if _, err := q.seq.Flush(); err != nil {
		return err
	}
	return q.seq.SyncNames(2)
}

// DirtyPages returns the number of pages to be flushed.
func (q *Queue) DirtyPages() int64 { return q.seq.DirtyPages() }

// Files returns the queue's files, oldest first.
func (q *Queue) Files() []*mfile.File { return q.seq.Files() }

// Close closes the files without flushing them.
func (q *Queue) Close() error { return q.seq.Close() }

// Destroy removes the queue's files and its directory. Current readers can finish.
func (q *Queue) Destroy() error { return q.seq.Destroy() }

// View is a range of units within one file, acquired for reading.
type View struct {
	f *mfile.File
	b []byte
}

// View returns the units from offset to the end of their file or of the queue. It
// is empty if there is no unit at offset. The caller must release it.
func (q *Queue) View(offset int64) View {
	end := q.max.Load()
	if offset < 0 || offset >= end {
		return View{}
	}
	f := q.seq.Acquire(offset * UnitSize)
	if f == nil {
		return View{}
	}
	b := f.Data()[offset*UnitSize-f.Start() : min(end*UnitSize, f.End())-f.Start()]
	return View{f: f, b: b}
}

// Len returns the number of units.
func (v View) Len() int { return len(v.b) / UnitSize }

// At returns the i-th unit.
func (v View) At(i int) Unit { return Get(v.b[i*UnitSize:]) }

// Release releases the view. An empty view need not be released.
func (v View) Release() {
	if v.f != nil {
		v.f.Release()
	}
}

// At returns the unit at offset; false if there is none.
func (q *Queue) At(offset int64) (Unit, bool) {
	v := q.View(offset)
	defer v.Release()
	if v.Len() == 0 {
		return Unit{}, false
	}
	return v.At(0), true
}
