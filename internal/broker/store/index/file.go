package index

import (
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
)

// The layout of a file: header, slots, entries. Entry 0 is never used.
const (
	HeaderSize = 40 // bytes of the header
	SlotSize   = 4  // bytes of a slot, which contains the number of its newest entry
	EntrySize  = 20 // bytes of an entry: hash 4, log position 8, seconds 4, previous entry 4

	hdBeginTime = 0
	hdEndTime   = 8
	hdBeginPhy  = 16
	hdEndPhy    = 24
	hdSlots     = 32
	hdCount     = 36
)

// FileSize returns the size in bytes of a file with the given numbers of slots and
// entries.
func FileSize(slots, entries int32) int64 {
	return HeaderSize + int64(slots)*SlotSize + int64(entries)*EntrySize
}

// reserveStep is how many bytes of entries get disk space at a time. A small broker
// should not need the space of 20 million keys.
const reserveStep = 4 << 20

var be = binary.BigEndian

// entry is the entry for one key of one record.
type entry struct {
	hash    int32
	phy     int64
	seconds int32 // since the begin time of the file
	prev    int32 // the previous entry in its slot
}

// newKey is a key that has no entry yet.
type newKey struct {
	hash           int32
	phy, storeTime int64
}

// file is an open index file. One goroutine writes it. Entries never change once a
// slot refers to them, and readers only find them through slots, so only slots need
// the lock.
type file struct {
	*mfile.File
	slots, entries int32

	mu sync.Mutex // held while slots are read or written

	// The header as seen by readers. Only the writer accesses its bytes.
	count     atomic.Int32 // number of the next entry, from 1
	beginTime atomic.Int64 // store time of the first record in ms
	endTime   atomic.Int64 // of the last record
	beginPhy  atomic.Int64
	endPhy    atomic.Int64

	used    int32       // slots in use; owned by the writer
	spaceTo int64       // end of the allocated disk space; owned by the writer
	synced  atomic.Bool // flushed; only the last file can change again
}

// newFile returns a file with the header read from m.
func newFile(f *mfile.File, slots, entries int32) *file {
	f.SetReadAhead(false) // access is random
	x := &file{File: f, slots: slots, entries: entries}
	h := f.Data()
	x.beginTime.Store(int64(be.Uint64(h[hdBeginTime:])))
	x.endTime.Store(int64(be.Uint64(h[hdEndTime:])))
	x.beginPhy.Store(int64(be.Uint64(h[hdBeginPhy:])))
	x.endPhy.Store(int64(be.Uint64(h[hdEndPhy:])))
	x.used = int32(be.Uint32(h[hdSlots:]))
	x.count.Store(max(1, int32(be.Uint32(h[hdCount:]))))
	return x
}

// continueFrom initializes the header of a new file after prev.
func (f *file) continueFrom(prev *file) {
	t, phy := prev.endTime.Load(), prev.endPhy.Load()
	h := f.Data()
	be.PutUint64(h[hdBeginTime:], uint64(t))
	be.PutUint64(h[hdEndTime:], uint64(t))
	be.PutUint64(h[hdBeginPhy:], uint64(phy))
	be.PutUint64(h[hdEndPhy:], uint64(phy))
	f.beginTime.Store(t)
	f.endTime.Store(t)
	f.beginPhy.Store(phy)
	f.endPhy.Store(phy)
}

func (f *file) full() bool { return f.count.Load() >= f.entries }

// damage returns what is wrong with the header, "" if it is plausible.
func (f *file) damage() string {
	n := f.count.Load()
	switch {
	case n <= 1:
		return "it has no entries"
	case n > f.entries:
		return "it has more entries than space"
	case f.used < 1 || f.used > f.slots:
		return "its number of slots is invalid"
	case f.beginPhy.Load() < 0 || f.endPhy.Load() < f.beginPhy.Load():
		return "its log positions are invalid"
	case !plausibleTime(f.beginTime.Load()) || !plausibleTime(f.endTime.Load()):
		return "its times are invalid"
	}
	return ""
}

// plausibleTime reports whether t can be a store time in ms. Sums with such times
// do not overflow.
func plausibleTime(t int64) bool { return t >= 0 && t < 1<<53 }

// at returns the byte at which an entry starts.
func (f *file) at(n int32) int64 {
	return HeaderSize + int64(f.slots)*SlotSize + int64(n)*EntrySize
}

func (f *file) entry(n int32) entry {
	b := f.Data()[f.at(n):]
	return entry{
		hash: int32(be.Uint32(b)), phy: int64(be.Uint64(b[4:])), seconds: int32(be.Uint32(b[12:])), prev: int32(be.Uint32(b[16:])),
	}
}

// slotAt returns the byte at which the slot of a hash starts.
func (f *file) slotAt(hash int32) int64 { return HeaderSize + int64(hash%f.slots)*SlotSize }

func (f *file) slot(hash int32) []byte {
	at := f.slotAt(hash)
	return f.Data()[at : at+SlotSize]
}

// newest returns the number of the newest entry in the slot of a hash; 0 if there
// is none.
func (f *file) newest(hash int32) int32 {
	f.mu.Lock()
	n := int32(be.Uint32(f.slot(hash)))
	f.mu.Unlock()
	if n < 0 || n > f.count.Load() || n >= f.entries {
		return 0
	}
	return n
}

// reserveEntries allocates disk space for the next entries.
func (f *file) reserveEntries() error {
	to := min(f.at(f.count.Load())+reserveStep, f.Size())
	if err := f.Reserve(to, mfile.PageSize); err != nil {
		return err
	}
	f.spaceTo = to
	// A busy file uses all pages of its slots. Loading them one by one, after a restart or when
	// the system has dropped them, would stall producers.
	if int64(f.count.Load())*EntrySize >= reserveStep/2 {
		f.SetReadAhead(true)
	}
	return nil
}

// hasSpace reports whether n keys can be added.
func (f *file) hasSpace(n int) bool {
	end := int64(f.count.Load()) + int64(n)
	return end <= int64(f.entries) && f.at(int32(end)) <= f.spaceTo
}

// put adds the entries of one or more keys. The file must have space. If the process is killed
// meanwhile, the file has complete entries, an entry without reference, or a slot that
// refers to an entry that does not count. In the last case the file is rebuilt
// after the crash.
//
// The loop has no atomic writes, so the processor can wait for several slots at once.
func (f *file) put(keys ...newKey) {
	if f.synced.Load() {
		f.synced.Store(false)
	}
	n, data := f.count.Load(), f.Data()
	if n == 1 {
		be.PutUint64(data[hdBeginTime:], uint64(keys[0].storeTime))
		be.PutUint64(data[hdBeginPhy:], uint64(keys[0].phy))
		f.beginTime.Store(keys[0].storeTime)
		f.beginPhy.Store(keys[0].phy)
	}
	begin := f.beginTime.Load()
	f.mu.Lock()
	for _, k := range keys {
		slot := data[f.slotAt(k.hash):]
		prev := int32(be.Uint32(slot))
		if prev <= 0 || prev >= n {
			prev = 0
		}
		b := data[f.at(n):]
		be.PutUint32(b, uint32(k.hash))
		be.PutUint64(b[4:], uint64(k.phy))
		be.PutUint32(b[12:], uint32(secondsBetween(begin, k.storeTime)))
		be.PutUint32(b[16:], uint32(prev))
		be.PutUint32(slot, uint32(n))
		if prev == 0 && f.used < f.slots {
			f.used++
			be.PutUint32(data[hdSlots:], uint32(f.used))
		}
		n++
		be.PutUint32(data[hdCount:], uint32(n))
		be.PutUint64(data[hdEndPhy:], uint64(k.phy))
		be.PutUint64(data[hdEndTime:], uint64(k.storeTime))
	}
	last := keys[len(keys)-1]
	f.endPhy.Store(last.phy)
	f.endTime.Store(last.storeTime)
	f.count.Store(n)
	f.mu.Unlock()
}

// secondsBetween returns the time that an entry stores.
func secondsBetween(begin, t int64) int32 {
	if begin <= 0 {
		return 0
	}
	return int32(min(max(0, (t-begin)/1000), math.MaxInt32))
}

// trailing returns how many of the last entries belong to the record at phy.
func (f *file) trailing(phy int64) int {
	n := 0
	for i := min(f.count.Load(), f.entries) - 1; i > 0 && f.entry(i).phy == phy; i-- {
		n++
	}
	return n
}
