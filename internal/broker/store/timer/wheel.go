package timer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// WheelSlots is the number of slots of the wheel: two times seven days with a
// precision of one second (TIMER_WHEEL_TTL_DAY of Apache's TimerMessageStore).
const WheelSlots = 2 * 7 * 24 * 3600

const slotSize = 32

// wheel is the file with the slots (Apache's TimerWheel). It is created when the
// first slot is written.
type wheel struct {
	fs        mfile.FS
	path      string
	slots     int64
	precision int64
	file      *mfile.File // nil until it exists
	dirty     bool        // changed since it was flushed
	created   bool        // created since its directory was flushed
}

// openWheel opens and clears the file if it exists.
func openWheel(fsys mfile.FS, path string, slots, precision int64) (*wheel, error) {
	w := &wheel{fs: fsys, path: path, slots: slots, precision: precision}
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return w, nil
	}
	if _, ok := errors.AsType[*mfile.FormatError](err); ok { // a crash left an empty file
		return w, fsys.Remove(path)
	}
	if err != nil {
		return nil, err
	}
	if f.Size() != slots*slotSize {
		err := &mfile.FormatError{Path: path, Offset: min(f.Size(), slots*slotSize), Reason: fmt.Sprintf(
			"the file has %d bytes, want %d", f.Size(), slots*slotSize)}
		return nil, errors.Join(err, f.Close())
	}
	if err := f.Clear(0, f.Size()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	w.file, w.dirty, w.created = f, true, true
	return w, nil
}

// create creates the file if it does not exist.
func (w *wheel) create() error {
	if w.file != nil {
		return nil
	}
	f, err := w.fs.Create(w.path, w.slots*slotSize, true)
	if err != nil {
		return &mfile.IOError{Op: "create", Path: w.path, Err: err}
	}
	w.file, w.created = f, true
	return nil
}

// put writes a slot. The file must exist.
func (w *wheel) put(time int64, s slot) {
	n := time / w.precision
	b := w.file.Data()[n%w.slots*slotSize:][:slotSize]
	binary.BigEndian.PutUint64(b, uint64(n))
	binary.BigEndian.PutUint64(b[8:], uint64(s.first))
	binary.BigEndian.PutUint64(b[16:], uint64(s.last))
	binary.BigEndian.PutUint32(b[24:], uint32(s.num))
	binary.BigEndian.PutUint32(b[28:], 0)
	w.dirty = true
}
