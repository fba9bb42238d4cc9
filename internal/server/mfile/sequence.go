package mfile

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
)

// Sequence is a series of files of equal size that form one continuous file. Each
// is named after the position of its first byte, with 20 digits (Apache's
// MappedFileQueue). Methods that only read are safe for concurrent use. Only one
// goroutine at a time may add or remove files.
type Sequence struct {
	fs   FS
	dir  string
	size int64

	// The slice is replaced, never changed, so readers need no lock.
	files atomic.Pointer[[]*File]

	dirChanged atomic.Bool // files were created or removed since SyncNames
	dirCreated atomic.Bool // the directory was created since SyncNames
}

// NewSequence returns a new sequence in dir without accessing the directory.
func NewSequence(fsys FS, dir string, size int64) *Sequence {
	s := &Sequence{fs: fsys, dir: dir, size: size}
	s.files.Store(&[]*File{})
	return s
}

// OpenSequence opens all files in dir, which may be missing. Like Apache it removes
// the newest file if that is empty, and ignores directories. If any other file
// cannot belong to the sequence, it returns a [*FormatError] and leaves nothing
// open.
func OpenSequence(fsys FS, dir string, size int64) (*Sequence, error) {
	s := NewSequence(fsys, dir, size)
	list, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	var names []Entry
	for _, e := range list {
		if !e.Dir {
			names = append(names, e)
		}
	}
	if n := len(names); n > 0 && names[n-1].Size == 0 {
		if err := fsys.Remove(filepath.Join(dir, names[n-1].Name)); err != nil {
			return nil, err
		}
		names = names[:n-1]
	}
	files := make([]*File, 0, len(names))
	for i, e := range names {
		f, err := s.openFile(e)
		if err == nil && i > 0 && f.start != files[i-1].End() {
			err = errors.Join(&FormatError{Path: f.path, Reason: fmt.Sprintf(
				"files before it are missing: the previous one ends at %d", files[i-1].End())}, f.Close())
		}
		if err != nil {
			for _, f := range files {
				err = errors.Join(err, f.Close())
			}
			return nil, err
		}
		files = append(files, f)
	}
	s.files.Store(&files)
	return s, nil
}

// SequenceFileSize returns the size of the oldest file of the sequence in dir, or 0 if there is none.
func SequenceFileSize(fsys FS, dir string) int64 {
	list, _ := fsys.ReadDir(dir) // OpenSequence reports errors
	for _, e := range list {
		if _, ok := ParseName(e.Name); ok && !e.Dir {
			return e.Size
		}
	}
	return 0
}

func (s *Sequence) openFile(e Entry) (*File, error) {
	path := filepath.Join(s.dir, e.Name)
	start, ok := ParseName(e.Name)
	if !ok || start%s.size != 0 {
		return nil, &FormatError{Path: path, Reason: fmt.Sprintf(
			"invalid file name: want 20 digits, a multiple of the file size %d", s.size)}
	}
	if e.Size != s.size {
		return nil, &FormatError{Path: path, Offset: min(e.Size, s.size), Reason: fmt.Sprintf(
			"the file has %d bytes, want %d; open the store with the file size it was created with", e.Size, s.size)}
	}
	f, err := s.fs.Open(path)
	if err != nil {
		return nil, err
	}
	f.start = start
	return f, nil
}

// FileName returns the name of the file that starts at a position.
func FileName(start int64) string {
	d := strconv.FormatInt(start, 10)
	return strings.Repeat("0", max(0, 20-len(d))) + d
}

// ParseName is the inverse of FileName.
func ParseName(name string) (start int64, ok bool) {
	if len(name) != 20 {
		return 0, false
	}
	for _, c := range []byte(name) {
		if c < '0' || c > '9' {
			return 0, false
		}
	}
	start, err := strconv.ParseInt(name, 10, 64)
	return start, err == nil
}

// Dir returns the sequence's directory.
func (s *Sequence) Dir() string { return s.dir }

// FileSize returns the size of each file in bytes.
func (s *Sequence) FileSize() int64 { return s.size }

// Files returns the files, oldest first. The slice must not be changed.
func (s *Sequence) Files() []*File { return *s.files.Load() }

// First returns the oldest file, nil if there is none.
func (s *Sequence) First() *File {
	if fs := s.Files(); len(fs) > 0 {
		return fs[0]
	}
	return nil
}

// Last returns the newest file, nil if there is none.
func (s *Sequence) Last() *File {
	if fs := s.Files(); len(fs) > 0 {
		return fs[len(fs)-1]
	}
	return nil
}

// Find returns the file that contains position off, nil if there is none.
func (s *Sequence) Find(off int64) *File {
	fs := s.Files()
	if len(fs) == 0 || off < fs[0].start {
		return nil
	}
	i := (off - fs[0].start) / s.size
	if i >= int64(len(fs)) {
		return nil
	}
	return fs[i]
}

// Acquire is like Find, but keeps the file open until the caller releases it. It
// returns nil if the file does not exist or has been closed.
func (s *Sequence) Acquire(off int64) *File {
	f := s.Find(off)
	if f == nil || !f.Acquire() {
		return nil
	}
	return f
}

// Create creates the file that starts at start, a multiple of the file size, and
// the directory if necessary. The caller owns the file until [Sequence.Add].
func (s *Sequence) Create(start int64, reserve bool) (*File, error) {
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return nil, &IOError{Op: "create", Path: s.dir, Err: err}
	}
	path := filepath.Join(s.dir, FileName(start))
	f, err := s.fs.Create(path, s.size, reserve)
	if err != nil {
		return nil, &IOError{Op: "create", Path: path, Err: err}
	}
	f.start = start
	if len(s.Files()) == 0 {
		s.dirCreated.Store(true)
	}
	s.dirChanged.Store(true)
	return f, nil
}

// SyncNames is like SyncDir, but does nothing if no files were created or removed
// since the last call. If the sequence had no files before, it also flushes the
// given number of parent directories. It may run concurrently with the writer.
func (s *Sequence) SyncNames(levels int) error {
	if !s.dirChanged.Swap(false) {
		return nil
	}
	if !s.dirCreated.Swap(false) {
		levels = 0
	}
	var err error
	for dir := s.dir; levels >= 0 && err == nil; dir, levels = filepath.Dir(dir), levels-1 {
		err = s.fs.SyncDir(dir)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist) && len(s.Files()) == 0:
		return nil // the sequence was destroyed meanwhile
	}
	s.dirCreated.Store(true)
	s.dirChanged.Store(true)
	return fmt.Errorf("flush directory of %s: %w", s.dir, err)
}

// DistrustNames makes the next SyncNames flush all directories. A process that died
// may have left changes that only the system's cache has.
func (s *Sequence) DistrustNames() {
	s.dirCreated.Store(true)
	s.dirChanged.Store(true)
}

// SyncDir flushes the directory, and with it creations and removals of files.
func (s *Sequence) SyncDir() error { return s.fs.SyncDir(s.dir) }

// Add appends a file to the sequence, which takes ownership. The file must start
// where the last one ends.
func (s *Sequence) Add(f *File) {
	old := s.Files()
	if n := len(old); n > 0 && old[n-1].End() != f.start {
		panic("mfile: file added out of order: " + f.path)
	}
	// Appending in place is safe: readers of the old slice do not see the new element,
	// and there is only one writer.
	files := append(old[:len(old):cap(old)], f)
	s.files.Store(&files)
}

// Truncate truncates the sequence at off. It removes files that start there or
// later, and moves the positions of the file before. It does not change any bytes.
func (s *Sequence) Truncate(off int64) error {
	old := s.Files()
	keep := len(old)
	for keep > 0 && old[keep-1].start >= off {
		keep--
	}
	files := old[:keep:keep]
	s.files.Store(&files)
	if keep < len(old) {
		s.dirChanged.Store(true)
	}
	var err error
	// Remove the newest first, so that a crash does not leave a gap.
	for i := len(old) - 1; i >= keep; i-- {
		err = errors.Join(err, old[i].Destroy())
	}
	if keep > 0 {
		last := files[keep-1]
		last.SetWrote(min(off-last.start, last.Size()))
	}
	return err
}

// RemoveFirst removes the oldest file. Current readers can finish.
func (s *Sequence) RemoveFirst() error {
	f := s.DetachFirst()
	if f == nil {
		return nil
	}
	return f.Destroy()
}

// DetachFirst removes the oldest file from the sequence without I/O and returns it,
// nil if there is none. The caller must destroy it. Before that is done and
// [Sequence.SyncDir] has returned, no other file may be removed: a sequence with a
// gap cannot be opened.
func (s *Sequence) DetachFirst() *File {
	old := s.Files()
	if len(old) == 0 {
		return nil
	}
	files := append([]*File(nil), old[1:]...)
	s.files.Store(&files)
	return old[0]
}

// Destroy removes all files and the directory.
func (s *Sequence) Destroy() error {
	old := s.Files()
	s.files.Store(&[]*File{})
	var err error
	for _, f := range old {
		err = errors.Join(err, f.Destroy())
	}
	return errors.Join(err, s.fs.RemoveAll(s.dir))
}

// Flush flushes everything written and returns the position up to which it did. It
// may run concurrently with the writer and with other calls of Flush.
func (s *Sequence) Flush() (int64, error) {
	end := int64(0)
	for _, f := range s.Files() {
		if f.Flushed() < f.Wrote() || f.distrusted.Load() {
			if !f.Acquire() {
				continue // file is being removed
			}
			err := f.Flush()
			f.Release()
			if err != nil {
				return end, err
			}
		}
		end = f.start + f.Flushed()
	}
	return end, nil
}

// DirtyPages returns the number of pages to be flushed.
func (s *Sequence) DirtyPages() int64 {
	n := int64(0)
	fs := s.Files()
	for _, f := range slices.Backward(fs) {
		d := f.DirtyPages()
		if d == 0 && f.Flushed() == f.Size() {
			break // all older files are flushed
		}
		n += d
	}
	return n
}

// Close closes all files without flushing them.
func (s *Sequence) Close() error {
	old := s.Files()
	s.files.Store(&[]*File{})
	var err error
	for _, f := range old {
		err = errors.Join(err, f.Close())
	}
	return err
}
