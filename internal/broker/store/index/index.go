package index

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// Config configures an index. All fields are required.
type Config struct {
	FS      mfile.FS
	Dir     string      // created when needed
	Slots   int32       // slots per file (maxHashSlotNum), at least 1
	Entries int32       // entries per file (maxIndexNum), at least 2, since one is never used
	Clock   clock.Clock // determines the names of files
	Logger  *slog.Logger
}

// Index is an open index. Only one goroutine at a time, the writer, may call Put,
// Prepare and Recover. All other methods are safe for concurrent use.
type Index struct {
	cfg  Config
	size int64

	// The slice is replaced, never changed, so readers need no lock.
	files atomic.Pointer[[]*file]
	mu    sync.Mutex // guards replacing files

	// keys is how many keys of the last record are in the index. Owned by the writer.
	keys int
	// pending are the keys that wait for Commit. They fit into the last file. Owned by the writer.
	pending []newKey
}

// Open opens the index in cfg.Dir, which may be missing. It removes the newest file
// if that is empty. A file with the wrong size or name is a [*mfile.FormatError].
// The index cannot be written before Recover.
func Open(cfg Config) (*Index, error) {
	if cfg.Slots < 1 || cfg.Entries < 2 {
		return nil, fmt.Errorf("index: %d slots and %d entries: at least 1 and 2 are needed", cfg.Slots, cfg.Entries)
	}
	x := &Index{cfg: cfg, size: FileSize(cfg.Slots, cfg.Entries)}
	x.files.Store(&[]*file{})
	list, err := cfg.FS.ReadDir(cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return x, nil
	}
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(e mfile.Entry) bool { return e.Dir })
	if n := len(list); n > 0 && list[n-1].Size == 0 {
		if err := cfg.FS.Remove(filepath.Join(cfg.Dir, list[n-1].Name)); err != nil {
			return nil, err
		}
		list = list[:n-1]
	}
	files := make([]*file, 0, len(list))
	for _, e := range list {
		f, err := x.open(e)
		if err != nil {
			for _, f := range files {
				err = errors.Join(err, f.Close())
			}
			return nil, err
		}
		files = append(files, f)
	}
	x.files.Store(&files)
	return x, nil
}

func (x *Index) open(e mfile.Entry) (*file, error) {
	path := filepath.Join(x.cfg.Dir, e.Name)
	if _, ok := parseName(e.Name); !ok {
		return nil, &mfile.FormatError{Path: path, Reason: "not the name of an index file: want a time of 17 digits"}
	}
	if e.Size != x.size {
		return nil, &mfile.FormatError{Path: path, Offset: min(e.Size, x.size), Reason: fmt.Sprintf(
			"the file has %d bytes, want %d; open the store with the maxHashSlotNum and maxIndexNum it was made with", e.Size, x.size)}
	}
	f, err := x.cfg.FS.Open(path)
	if err != nil {
		return nil, err
	}
	return newFile(f, x.cfg.Slots, x.cfg.Entries), nil
}

// Recover prepares an index for writing after Open. It removes files that cannot be
// trusted: those with an implausible header, and those that end at a log position
// without a record; after a crash also those that were not full, or that have
// records newer than safe, the store time in ms up to which the index was flushed.
// All files after a removed one are removed as well. The missing records must be
// added again from the log, starting at End.
func (x *Index) Recover(aborted bool, safe int64, inLog func(phy int64) bool) error {
	files := x.list()
	keep := 0
	for ; keep < len(files); keep++ {
		f := files[keep]
		why := f.damage()
		switch {
		case why == "" && keep > 0 && f.endPhy.Load() < files[keep-1].endPhy.Load():
			why = "it ends before the previous file"
		case why == "" && f.trailing(f.endPhy.Load()) == 0:
			why = "its last entry does not match its header"
		case why == "" && aborted && (!f.full() || f.endTime.Load() > safe):
			why = "it may not be on disk"
		}
		if why != "" {
			x.cfg.Logger.Info("rebuilding an index file", "path", f.Path(), "reason", why)
			break
		}
	}
	for ; keep > 0 && !inLog(files[keep-1].endPhy.Load()); keep-- {
		x.cfg.Logger.Warn("rebuilding an index file", "path", files[keep-1].Path(), "reason", "the log has no record at its end")
	}
	kept := files[:keep:keep]
	x.files.Store(&kept)
	x.keys = 0
	for i := keep - 1; i >= 0; i-- {
		f := kept[i]
		f.synced.Store(true)
		n := f.trailing(kept[keep-1].endPhy.Load())
		if x.keys += n; n < int(f.count.Load())-1 {
			break
		}
	}
	for _, f := range kept {
		f.synced.Store(true)
	}
	var err error
	for _, f := range files[keep:] {
		err = errors.Join(err, f.Destroy())
	}
	if keep < len(files) {
		err = errors.Join(err, x.cfg.FS.SyncDir(x.cfg.Dir))
	}
	return err
}

func (x *Index) list() []*file { return *x.files.Load() }

func (x *Index) last() *file {
	if fs := x.list(); len(fs) > 0 {
		return fs[len(fs)-1]
	}
	return nil
}

// End returns the log position and the store time in ms of the last record in the
// index. Some keys of that record may be missing. ok is false if the index is
// empty.
func (x *Index) End() (phy, storeTime int64, ok bool) {
	f := x.last()
	if f == nil {
		return 0, 0, false
	}
	return f.endPhy.Load(), f.endTime.Load(), true
}

// Files returns the number of files.
func (x *Index) Files() int { return len(x.list()) }

// Clean removes the files whose records are all before log position minPhy, oldest
// first, but never the newest file. Running queries can finish. It returns the
// number of removed files.
func (x *Index) Clean(minPhy int64) (int, error) {
	x.mu.Lock()
	files := x.list()
	n := 0
	for n < len(files)-1 && files[n].endPhy.Load() < minPhy {
		n++
	}
	rest := slices.Clone(files[n:])
	x.files.Store(&rest)
	x.mu.Unlock()
	if n == 0 {
		return 0, nil
	}
	var err error
	for _, f := range files[:n] {
		err = errors.Join(err, f.Destroy())
	}
	if err = errors.Join(err, x.cfg.FS.SyncDir(x.cfg.Dir)); err != nil {
		return n, fmt.Errorf("index: clean: %w", err)
	}
	return n, nil
}

// Close closes all files without flushing them.
func (x *Index) Close() error {
	x.mu.Lock()
	files := x.list()
	x.files.Store(&[]*file{})
	x.mu.Unlock()
	var err error
	for _, f := range files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// nameDigits is yyyyMMddHHmmssSSS.
const nameDigits = 17

// nextName returns the name of a new file: the local time, but always later than
// the newest file, even if the clock was set back.
func (x *Index) nextName() string {
	t := x.cfg.Clock.Now().Local().Format("20060102150405.000")
	n, _ := strconv.ParseInt(strings.Replace(t, ".", "", 1), 10, 64)
	if f := x.last(); f != nil {
		last, _ := parseName(filepath.Base(f.Path()))
		n = max(n, last+1)
	}
	return fmt.Sprintf("%0*d", nameDigits, n)
}

func parseName(name string) (int64, bool) {
	if len(name) != nameDigits || strings.Trim(name, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseInt(name, 10, 64)
	return n, err == nil
}
