package store

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// recover makes log and consume queues consistent and ready for appending: the log
// ends after its last complete record, every record has its unit, and no unit
// points beyond the log. aborted means that the store was not closed.
func (s *Store) recover(aborted bool) error {
	if err := s.removeDeletedQueues(); err != nil {
		return err
	}
	var found logEnd
	if !aborted {
		var err error
		if found, err = s.recoverClean(); errors.Is(err, errNotClean) {
			s.cfg.Logger.Warn("the store was closed but is inconsistent; recovering as after a crash", "err", err)
			aborted = true
		} else if err != nil {
			return err
		}
	}
	if aborted {
		var err error
		if found, err = s.recoverCrash(found.phy); err != nil {
			return err
		}
	}
	s.queues.forgetDeleted()
	if err := s.tombstones.truncate(found.phy); err != nil {
		return err
	}
	s.log.resume(found.phy, found.storeTime)
	s.stored = found.phy
	s.received.Store(found.phy)
	s.flushed.Store(found.phy)
	s.flushedTime.Store(found.storeTime)
	if s.log.visible.Load() == found.phy {
		s.dispatch.storeTime.Store(found.storeTime)
	}
	for _, q := range s.queues.all(nil) {
		q.cq.CorrectMin(s.log.begin())
		q.next = q.cq.Max()
		q.validFrom = min(q.validFrom, found.phy) // the end of the log may be lost
	}
	return nil
}

// errNotClean means that a closed store is inconsistent.
var errNotClean = errors.New("the end of the log or of a consume queue is damaged")

// recoverClean recovers a store that was closed. Everything is on disk. Only
// records that an Apache broker had not dispatched yet are dispatched here.
func (s *Store) recoverClean() (logEnd, error) {
	covered := int64(0)
	for _, q := range s.queues.all(nil) {
		if err := q.cq.Recover(); err != nil {
			return logEnd{}, err
		}
		covered = max(covered, q.cq.Covered())
	}
	from := s.newestFile(func(r *wire.Record) bool { return r.PhyOffset < covered })
	found := s.scanLog(from, covered)
	if found.torn() {
		return found, errors.Join(errNotClean, s.log.damage(found.phy, found.reason))
	}
	if covered > found.phy {
		s.checkpoint.set(cpQueues, 0) // the wrong unit may be an old one
		return found, errNotClean
	}
	if err := s.truncateLog(found.phy); err != nil {
		return found, err
	}
	s.dispatch.dispatched.Store(max(s.log.begin(), covered))
	end := s.readableTo(s.dispatch.dispatched.Load(), found.phy)
	s.log.visible.Store(end)
	return found, s.dispatch.advance(context.Background(), end, true)
}

// recoverCrash recovers a store that was not closed. The machine may have lost
// power, so any page written since the last flush may be missing or torn. The
// checkpoint says how far log and queues were flushed. Everything after that is
// checked in the log, and rebuilt in the queues. If the store was closed after all, closedAt is
// the end of its log.
func (s *Store) recoverCrash(closedAt int64) (logEnd, error) {
	safe := s.checkpoint.safeTime()
	from := s.newestFile(func(r *wire.Record) bool { return r.StoreTime <= safe })
	found := s.scanLog(from, closedAt)
	if found.torn() && !s.crashed {
		s.log.reportDamage(found.phy, found.reason)
	}
	if found.torn() {
		s.cfg.Logger.Warn("the end of the commit log is damaged; truncating it", "err", s.log.damage(found.phy, found.reason), "phy", found.phy)
	}
	if err := s.cutLog(from, found.phy); err != nil {
		return found, err
	}
	end := s.readableTo(from, found.phy)
	s.log.visible.Store(end)
	// The queues may have been flushed further than the log. Those units are written again now,
	// and must not count as flushed when the log has caught up.
	if t := s.checkpoint.get(cpLog); t < s.checkpoint.get(cpQueues) {
		s.checkpoint.set(cpQueues, t)
		if err := s.checkpoint.flush(); err != nil {
			return found, err
		}
	}
	err := s.rebuildQueues(from, end, true)
	if errors.Is(err, errUnitsMissing) {
		// Someone has removed files of a queue or restored them from a backup.
		s.cfg.Logger.Warn("consume queues are incomplete; rebuilding them from the whole commit log", "err", err)
		// Until they are flushed again, less is on disk than the checkpoint says.
		s.checkpoint.set(cpQueues, 0)
		if err := s.checkpoint.flush(); err != nil {
			return found, err
		}
		err = s.rebuildQueues(s.log.begin(), end, false)
	}
	return found, err
}

// rebuildQueues rebuilds the units of all records between from and end. With strict
// it fails if units before that are missing.
func (s *Store) rebuildQueues(from, end int64, strict bool) error {
	for _, q := range s.queues.all(nil) {
		if err := q.cq.Rebuild(from); err != nil {
			return err
		}
	}
	s.queues.rebuilding, s.queues.strict = true, strict && from > s.log.begin()
	defer func() { s.queues.rebuilding, s.queues.strict = false, false }()
	s.dispatch.dispatched.Store(from)
	return s.dispatch.advance(context.Background(), end, true)
}

// newestFile returns the start of the newest log file whose first record satisfies
// ok, or of the oldest file if there is none.
func (s *Store) newestFile(ok func(*wire.Record) bool) int64 {
	files := s.log.seq.Files()
	if len(files) == 0 {
		return 0
	}
	for i := len(files) - 1; i > 0; i-- {
		var r wire.Record
		what, _, _ := scan(files[i].Data(), files[i].Start(), false, &r)
		if what == foundRecord && ok(&r) {
			return files[i].Start()
		}
	}
	return files[0].Start()
}

// logEnd describes the end of the log.
type logEnd struct {
	phy       int64
	storeTime int64  // of the last record, 0 if none was seen
	reason    string // why it ends there; "" if the last file is full
}

// torn reports whether there is something other than a record at the end.
func (e *logEnd) torn() bool { return e.reason != "" && e.reason != nothingWritten }

// scanLog finds the end of the log, starting at the beginning of a file. The log is known to have been
// on disk up to position durable.
func (s *Store) scanLog(from, durable int64) logEnd {
	const lost = "part of the record is missing"
	found := logEnd{phy: from}
	var r, last wire.Record
	var before logEnd // the end if the last record is dropped
	// The log must not end after damage that was skipped: the next recovery would end it before.
	sound := found
	for _, f := range s.log.seq.Files() {
		if f.Start() < from {
			continue
		}
		for b := f.Data(); len(b) > 0; {
			what, n, why := scan(b, found.phy, !s.cfg.SkipRecoverCRC, &r)
			if what == foundRecord && s.lacksProperties(b[:n], found.phy-f.Start(), &r) {
				what, why, last = foundEnd, lost, wire.Record{}
			}
			if what == foundRecord {
				before = sound
				found.storeTime, last = r.StoreTime, r
			} else if what == foundEnd {
				sound.reason = cmp.Or(sound.reason, why)
				if n = s.damageBeforeRecords(f, found.phy, durable); n > 0 {
					s.log.reportDamage(found.phy, why)
					last = wire.Record{}
				} else if lostEnd(&last) {
					before.reason = lost
					return before
				} else {
					return sound
				}
			}
			if b, found.phy = b[n:], found.phy+n; what != foundEnd {
				sound = found
			}
		}
	}
	return found
}

// lacksProperties reports whether some properties of the record b, at byte at of its file, have not reached the disk.
func (s *Store) lacksProperties(b []byte, at int64, r *wire.Record) bool {
	// Zeros may be the sender's own, so they count only in a record that may not have been flushed.
	flushed := !s.crashed || r.StoreTime < s.checkpoint.get(cpLog)
	return !flushed && (hasHole(b, at, r) || hasUnfinishedPage(b, at, r))
}

// damageBeforeRecords returns the length of the damage at position phy of f if the log continues after it.
// It returns 0 if the log ends there: nothing follows, or a crash may have kept that part from the disk.
func (s *Store) damageBeforeRecords(f *mfile.File, phy, durable int64) int64 {
	at, left := phy-f.Start(), f.End()-phy
	b := f.Data()[at:]
	flushed := phy < durable
	if !flushed && mfile.AllZero(b[:min(left, wire.BlankSize)]) {
		return 0
	}
	b = b[:min(left, max(durable-phy, s.maxRecord()+placeEnd))]
	n := nextHeader(b, phy, left)
	damaged, following := b[:n], f.Data()[at+n:]
	if n == 0 || hasFillerMagic(following) {
		next := s.log.seq.Find(f.End())
		switch {
		case next != nil && hasRecordMagic(next.Data()):
			following = next.Data()
		case n == 0:
			return 0
		}
	}
	if n == 0 {
		if n, damaged = left, b; !wasFiller(b, left) && int64(len(b)) < left {
			return 0
		}
	}
	// Only a record after the damage has a time that can be trusted, and only if it is not torn itself.
	whole := hasRecordMagic(following) && sizeByFields(following) == recordSize(following)
	flushed = flushed || whole && recordStoreTime(following) > 0 && recordStoreTime(following) < s.checkpoint.get(cpLog)
	if !flushed && looksTorn(damaged, at) {
		return 0
	}
	return n
}

// cutLog truncates the log at end after a crash. It clears everything after that,
// because old bytes could pass for records after later appends. The cleared part is
// flushed before the first append, or it could reappear after the next crash. All
// scanned files are flushed too, since the process may have died with pages that
// only the system's cache has.
func (s *Store) cutLog(from, end int64) error {
	seq := s.log.seq
	if err := s.truncateLog(end); err != nil {
		return err
	}
	for _, f := range seq.Files() {
		if f.Start() >= from {
			if err := f.Clear(f.Wrote(), f.Size()); err != nil {
				return err
			}
			f.Distrust()
		}
	}
	if _, err := seq.Flush(); err != nil {
		return err
	}
	return seq.SyncDir()
}

// truncateLog truncates the files of the log. It keeps the oldest file even if it
// is empty, because its name says where the log continues.
func (s *Store) truncateLog(end int64) error {
	seq := s.log.seq
	if f := seq.First(); f != nil && f.Start() == end {
		err := seq.Truncate(end + 1)
		f.SetWrote(0)
		return err
	}
	return seq.Truncate(end)
}

// abortFile exists while a store is open, and after a crash.
const abortFile = "abort"

// wasAborted reports whether the previous user of the directory did not close it.
func wasAborted(fsys mfile.FS, dir string) (bool, error) {
	_, err := fsys.ReadFile(filepath.Join(dir, abortFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
