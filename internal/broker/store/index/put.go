package index

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ErrNotReady is returned by [Index.Put] if there is no space for a key. Call
// [Index.Prepare] then.
var ErrNotReady = errors.New("index: no space for the next key")

// Put adds a record under its unique id and each of its keys. Records must come in
// log order. Those that the index already has, and rolled back ones, are ignored.
// It does no I/O. After ErrNotReady some keys may have been added; repeating the
// call adds the others.
func (x *Index) Put(r *wire.Record) error {
	id, _ := r.Properties.Lookup(wire.PropUniqKey)
	keys, _ := r.Properties.Lookup(wire.PropKeys)
	err := x.Add(r, id, keys)
	x.Commit()
	return err
}

// maxPending is how many keys are written together at most.
const maxPending = 512

// Add is like [Index.Put] for a record whose id and keys are known. Unless it fails, the keys may
// wait for [Index.Commit], which must be called before any other method that writes.
func (x *Index) Add(r *wire.Record, id, keys []byte) error {
	if r.SysFlag&wire.SysTranMask == wire.SysTranRollback {
		return nil
	}
	f, skip := x.last(), 0 // skip keys are in the index already
	if f != nil {
		end := f.endPhy.Load()
		if r.PhyOffset < end {
			return nil
		}
		if r.PhyOffset == end {
			skip = x.keys
		}
	}
	prefix := wire.IndexHashPrefix(r.Topic)
	if len(id) == 0 {
		id, keys = nextKey(keys)
	}
	for key, seen := id, 1; key != nil; seen++ {
		if seen > skip {
			if f == nil || !f.hasSpace(len(x.pending)+1) {
				x.Commit()
				return ErrNotReady
			}
			x.keys = seen
			if x.pending = append(x.pending, newKey{wire.IndexHashOf(prefix, key), r.PhyOffset, r.StoreTime}); len(x.pending) == maxPending {
				x.Commit()
			}
		}
		key, keys = nextKey(keys)
	}
	return nil
}

// Commit writes the keys that have been added.
func (x *Index) Commit() {
	if len(x.pending) > 0 {
		x.last().put(x.pending...)
		x.pending = x.pending[:0]
	}
}

// nextKey returns the first key and the rest. Keys are separated by spaces. It
// returns nil at the end.
func nextKey(keys []byte) (key, rest []byte) {
	for len(keys) > 0 && keys[0] == ' ' {
		keys = keys[1:]
	}
	if len(keys) == 0 {
		return nil, nil
	}
	if i := bytes.IndexByte(keys, ' '); i >= 0 {
		return keys[:i], keys[i:]
	}
	return keys, nil
}

// Prepare creates space for the next key: a new file, or disk space in the newest
// one. It blocks for the disk. If it fails, it can be repeated.
func (x *Index) Prepare() error {
	f := x.last()
	if f != nil && !f.full() {
		if f.hasSpace(1) {
			return nil
		}
		return x.prepareError(f.Path(), f.reserveEntries())
	}
	if err := x.cfg.FS.MkdirAll(x.cfg.Dir); err != nil {
		return x.prepareError(x.cfg.Dir, err)
	}
	path := filepath.Join(x.cfg.Dir, x.nextName())
	m, err := x.cfg.FS.Create(path, x.size, false)
	if err != nil {
		return x.prepareError(path, err)
	}
	next := newFile(m, x.cfg.Slots, x.cfg.Entries)
	if err := next.reserveEntries(); err != nil {
		return x.prepareError(path, errors.Join(err, next.Destroy()))
	}
	if f != nil {
		next.continueFrom(f)
	}
	x.mu.Lock()
	old := x.list()
	files := append(old[:len(old):len(old)], next)
	x.files.Store(&files)
	x.mu.Unlock()
	return nil
}

func (x *Index) prepareError(path string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("index: no space for the next key: %w", &mfile.IOError{Op: "create", Path: path, Err: err})
}
