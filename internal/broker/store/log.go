package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// errClosed is returned for calls after Close.
var errClosed = errors.New("store: closed")

// commitLog is the log of all records. Only memory is copied under the append lock
// (mu); there is no I/O. The preparer creates the next file in the background,
// before the current one is full. Records are copied into the mapped file, or with
// synchronous flush into a group that the flusher writes.
type commitLog struct {
	seq   *mfile.Sequence // files are added under mu
	files run.Turn        // taken to create, extend and remove files

	// visible is the position up to which records may be read and dispatched. Everything
	// before it has been written; with synchronous flush it is on disk, and in an elected group
	// committed. It is always at the end of a record or filler, and is updated after the bytes.
	visible atomic.Int64
	// storeTime is the store time of the newest record in ms.
	storeTime atomic.Int64

	// replica means that records are received from a master and not appended. It is
	// changed under mu.
	replica atomic.Bool
	// ownFrom is the position from which this process has appended the records, unless it is a replica.
	ownFrom atomic.Int64
	elected bool // see [Config.Elected]

	damaged damageReport

	mu     sync.Mutex
	closed bool
	cur    *mfile.File // the file being written; nil until the first one exists
	pos    int64       // where the next record goes within cur
	// wakeAt is the position within cur at which the preparer is woken.
	wakeAt int64

	earliest int64 // store time of the next record at least, in ms; see Store.Lead

	next     *mfile.File // the file after cur; owned by the log until it is added to seq
	spaceErr error       // why the preparer could not create next, or allocate space for cur
	// spaceWanted is the position within cur up to which a waiting appender needs space,
	// 0 if none waits. If it is beyond the end of cur, the appender needs next. A member of a
	// group keeps it after a failure, so that spaceErr lasts until that space is there.
	spaceWanted  int64
	spaceChanged chan struct{} // closed and replaced after each attempt to get space
	// starved means that the leader of a group has refused a message because of spaceErr. Shorter ones
	// are refused too while that lasts, or they would overtake it on its way to the next leader.
	starved bool

	kick      chan struct{} // wakes the preparer
	prewriter *prewriter    // nil with asynchronous flush

	grouped      bool          // records are appended to group; does not change once there are appenders
	batch        *writeBatch   // what the flusher writes next
	failed       error         // the first failed flush; nothing is accepted after it
	broken       chan struct{} // closed when failed is set
	busy         bool          // the disk does not respond, so appenders must not wait for the flusher
	groupRoom    chan struct{} // closed and replaced when group may have space
	groupAwaited bool          // appenders wait for groupRoom
}

func newCommitLog(seq *mfile.Sequence) *commitLog {
	return &commitLog{
		seq: seq, files: run.NewTurn(), spaceChanged: make(chan struct{}), kick: make(chan struct{}, 1),
		broken: make(chan struct{}), groupRoom: make(chan struct{}),
	}
}

// resume continues at the end that recovery found. The sequence must have been
// truncated there.
func (l *commitLog) resume(end, storeTime int64) {
	l.storeTime.Store(storeTime)
	l.ownFrom.Store(end)
	if f := l.seq.Last(); f != nil {
		l.cur, l.pos = f, end-f.Start()
		l.wakeAt = f.Size()
	}
	l.wakePreparer()
}

// begin returns the position where the oldest file starts, or the end of a log without files.
func (l *commitLog) begin() int64 {
	// Load the end first, because the first record can be stored right after the check for files.
	end := l.visible.Load()
	if f := l.seq.First(); f != nil {
		return f.Start()
	}
	return end
}

// tail returns the log position of the next record. The caller must hold mu.
func (l *commitLog) tail() int64 {
	if l.cur == nil {
		return l.visible.Load()
	}
	return l.cur.Start() + l.pos
}

// position is like tail, for callers that do not hold mu.
func (l *commitLog) position() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tail()
}

// lockWithSpace acquires the append lock when cur has space for n bytes, and waits
// for space if necessary. If it returns an error, the lock is not held. n must not
// be larger than a file. For own records it includes the filler that may have to
// follow them. received tells apart those who append and those who receive, since a
// log can only have one of them.
func (l *commitLog) lockWithSpace(n int64, received bool) error {
	for waited := false; ; {
		l.mu.Lock()
		end := l.pos + n
		// Writing to a mapped page without disk space kills the process, even if it is
		// only the filler.
		spaced := l.cur == nil || l.cur.Reserved() >= min(end, l.cur.Size())
		switch {
		case l.closed:
			l.mu.Unlock()
			return errClosed
		case l.replica.Load() != received:
			l.mu.Unlock()
			return roleError(received)
		case l.failed != nil:
			l.mu.Unlock()
			return l.failure()
		case l.starved && !received:
			err := l.spaceErr
			l.mu.Unlock()
			return err
		case l.grouped && l.batch.full(n):
			room, busy := l.groupRoom, l.busy
			l.groupAwaited = l.groupAwaited || !busy
			l.mu.Unlock()
			if busy {
				return errBusy
			}
			<-room
			continue
		case spaced && l.cur != nil && end <= l.cur.Size():
			return nil
		case spaced && l.next != nil:
			l.roll()
			l.mu.Unlock()
			continue
		case waited && l.spaceErr != nil:
			l.starved = l.elected
			err := l.spaceErr
			l.mu.Unlock()
			return err
		}
		l.spaceWanted = max(l.spaceWanted, end)
		ready := l.spaceChanged
		l.mu.Unlock()
		l.wakePreparer()
		<-ready // also closed on failure and when the store is closed
		waited = true
	}
}

// statusOf returns the status of a message for which lockWithSpace returned err.
func (l *commitLog) statusOf(err error) Status {
	switch {
	case errors.Is(err, errBusy):
		return OSPageCacheBusy
	case errors.Is(err, errClosed) || errors.Is(err, errReplica) || l.failure() != nil:
		return ServiceNotAvailable
	case l.elected: // another member will take over
		return ServiceNotAvailable
	default:
		return CreateMappedFileFailed
	}
}

// roll ends cur with a filler and continues in next. The caller must hold mu.
func (l *commitLog) roll() {
	switch {
	case l.cur == nil || l.pos == l.cur.Size(): // a replica receives the filler
	case l.grouped:
		l.batch.appendFiller(l.cur, int(l.cur.Size()-l.pos))
	default:
		rest := l.cur.Data()[l.pos:]
		wire.AppendBlank(rest[:0], len(rest))
		l.cur.SetWrote(l.cur.Size())
	}
	l.seq.Add(l.next)
	l.cur, l.next, l.pos, l.spaceWanted = l.next, nil, 0, 0
	l.wakeAt = min(populateBytes, l.cur.Size()/2, spaceLimit(l.cur))
	if !l.grouped {
		l.visible.Store(l.cur.Start())
	}
}

// write appends records to the log and returns the new end. The caller must hold
// mu, and there must be space.
func (l *commitLog) write(b []byte, storeTime int64) int64 {
	end := l.cur.Start() + l.pos + int64(len(b))
	if l.grouped {
		l.batch.append(l.cur, b)
		l.batch.end, l.batch.storeTime = end, storeTime
	} else {
		copyRecords(l.cur, l.pos, b)
		l.visible.Store(end)
	}
	l.storeTime.Store(storeTime)
	l.advance(int64(len(b)))
	return end
}

// copyRecords copies records to byte at of a mapped file. It writes the size and the
// magic number of the first one last, so that a process that is killed leaves no
// partial record.
func copyRecords(f *mfile.File, at int64, b []byte) {
	dst := f.Data()[at:]
	copy(dst[wire.BlankSize:], b[wire.BlankSize:])
	copy(dst, b[:wire.BlankSize])
	f.SetWrote(at + int64(len(b)))
}

// advance moves the append position after n bytes were written. The caller must
// hold mu.
func (l *commitLog) advance(n int64) {
	l.pos += n
	if l.pos >= l.wakeAt {
		l.wakeAt = l.cur.Size() // the preparer sets the next one
		l.wakePreparer()
	}
}

// setReplica changes who may write to the log, and wakes appenders that wait for
// the flusher.
func (l *commitLog) setReplica(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replica.Store(on)
	l.wakeBatchWaiters()
}

func roleError(received bool) error {
	if received {
		return errMaster
	}
	return errReplica
}

// close rejects further appends.
func (l *commitLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.wakeBatchWaiters()
}

// useGroups makes appenders write to groups. It must be called before the first
// append.
func (l *commitLog) useGroups() { l.grouped, l.batch = true, &writeBatch{} }

// discardGroup drops records that will never be flushed. It must be called after
// the last append.
func (l *commitLog) discardGroup() {
	if l.grouped {
		l.batch.reset()
	}
}

// swapBatch returns the batch that has been appended and replaces it by an empty
// one. It returns nil if there is nothing to flush.
func (l *commitLog) swapBatch(empty *writeBatch) *writeBatch {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.batch
	if g.empty() || l.failed != nil {
		return nil
	}
	l.batch = empty
	l.wakeBatchWaiters()
	return g
}

// wakeBatchWaiters wakes appenders that wait for space in the batch. The caller
// must hold mu.
func (l *commitLog) wakeBatchWaiters() {
	if l.groupAwaited {
		l.groupAwaited = false
		close(l.groupRoom)
		l.groupRoom = make(chan struct{})
	}
}

// setBusy controls whether appenders wait for the flusher or fail with errBusy.
func (l *commitLog) setBusy(busy bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if busy && !l.busy {
		l.wakeBatchWaiters()
	}
	l.busy = busy
}

// fail makes the log reject everything from now on. It reports whether this is the
// first failure.
func (l *commitLog) fail(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed != nil {
		return false
	}
	l.failed = err
	close(l.broken)
	l.wakeBatchWaiters()
	return true
}

// failure returns nil if the log accepts messages, or the flush error that stopped
// it.
func (l *commitLog) failure() error {
	select {
	case <-l.broken:
		return fmt.Errorf("store: no messages are accepted because a flush failed: %w", l.failed)
	default:
		return nil
	}
}

// acquire returns the file that contains position phy, and the bytes from there to
// the end of what is written in that file. The caller must release the file. It
// returns nil if phy is not in the log.
func (l *commitLog) acquire(phy int64) (*mfile.File, []byte) {
	end := l.visible.Load()
	if phy < 0 || phy >= end {
		return nil, nil
	}
	f := l.seq.Acquire(phy)
	if f == nil {
		return nil, nil
	}
	return f, f.Data()[phy-f.Start() : min(end, f.End())-f.Start()]
}

// storeTimeAt returns the store time of the record at phy. Like Apache it returns 0
// if the record cannot be read.
func (l *commitLog) storeTimeAt(phy int64) int64 {
	f, b := l.acquire(phy)
	if f == nil {
		return 0
	}
	defer f.Release()
	return recordStoreTime(b)
}

// damage returns an error with the file and the byte of a damaged place in the log.
func (l *commitLog) damage(phy int64, reason string) error {
	path, at := l.seq.Dir(), phy
	if f := l.seq.Find(phy); f != nil {
		path, at = f.Path(), phy-f.Start()
	}
	return fmt.Errorf("store: commit log: %w", &mfile.FormatError{Path: path, Offset: at, Reason: reason})
}
