package store

import "errors"

// Removing the end of the log, or all of it, while the store is open. There must be no appenders.

// truncate makes the log end at a position, and clears the rest on the disk.
func (l *commitLog) truncate(end int64) error {
	l.files.Take()
	defer l.files.Release()
	defer l.wakePreparer()
	f := l.seq.Find(end)
	wrote := f.Wrote()
	l.mu.Lock()
	l.cur, l.pos, l.spaceWanted = f, end-f.Start(), 0
	l.mu.Unlock()
	if f != l.seq.Last() {
		if err := errors.Join(l.dropNext(true), l.seq.Truncate(f.End()), l.seq.SyncDir()); err != nil {
			return err
		}
	}
	f.SetWrote(end - f.Start())
	if wrote <= f.Wrote() {
		return nil
	}
	if err := f.Clear(f.Wrote(), wrote); err != nil {
		return err
	}
	f.Distrust()
	return f.Flush()
}

// beginAt removes all files and continues with the one that starts at pos. The old files must be
// gone before that is created, since a log with a gap cannot be opened.
func (l *commitLog) beginAt(pos int64) error {
	l.files.Take()
	defer l.files.Release()
	l.mu.Lock()
	l.cur, l.pos, l.spaceWanted = nil, 0, 0
	l.mu.Unlock()
	if err := errors.Join(l.dropNext(true), l.seq.Truncate(0), l.seq.SyncDir()); err != nil {
		l.fail(err)
		return err
	}
	l.visible.Store(pos)
	f, err := l.createFile(pos)
	l.notifyAppenders(f, err)
	return err
}
