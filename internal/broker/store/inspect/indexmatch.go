package inspect

import (
	"bytes"
	"math"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// indexes is the state of the key index while the log is read. Entries are in log
// order.
type indexes struct {
	c     *checker
	files []*indexFile
	cur   int   // file of the next entry
	next  int64 // its number; 0 before the first

	key  []byte
	want []wanted

	unindexed, unindexedFrom int64 // messages with keys that are not indexed
}

// wanted is a key that must be in the index.
type wanted struct {
	hash int32
	seen bool
}

// entry returns the next entry and its file; nil at the end.
func (x *indexes) entry() (*indexFile, indexed) {
	for ; x.cur < len(x.files); x.cur, x.next = x.cur+1, 0 {
		f := x.files[x.cur]
		x.next = max(x.next, 1)
		if x.next < f.count {
			if e, ok := f.read(x.c, x.next); ok {
				return f, e
			}
		}
		f.close()
	}
	return nil, indexed{}
}

// keys collects the keys of a record that must be in the index.
func (x *indexes) keys(r *wire.Record) {
	x.want = x.want[:0]
	if r.SysFlag&wire.SysTranMask == wire.SysTranRollback {
		return
	}
	if id, ok := r.Properties.Lookup(wire.PropUniqKey); ok && len(id) > 0 {
		x.add(r.Topic, id)
	}
	keys, _ := r.Properties.Lookup(wire.PropKeys)
	for k := range bytes.SplitSeq(keys, []byte(wire.KeySeparator)) {
		if len(k) > 0 {
			x.add(r.Topic, k)
		}
	}
}

func (x *indexes) add(topic, key []byte) {
	x.key = append(append(append(x.key[:0], topic...), '#'), key...)
	x.want = append(x.want, wanted{hash: wire.IndexHash(x.key)})
}

// match compares the next record of the log with the index.
func (x *indexes) match(r *wire.Record) {
	if len(x.files) == 0 {
		return
	}
	x.keys(r)
	n := 0
	for f, e := x.entry(); f != nil; f, e = x.entry() {
		if e.phy > r.PhyOffset && !x.outOfOrder(f, e.phy) {
			break
		}
		switch at := f.entryAt(x.next); {
		case e.phy == r.PhyOffset:
			n++
			x.compare(f, at, e, r)
		case e.phy > r.PhyOffset:
			f.problem(x.c, at, "entry %d points to log position %d, but the next entry to an earlier one", x.next, e.phy)
			x.see(e.hash) // in the wrong place, but not missing
		default:
			x.stray(f, at, e)
			x.see(e.hash)
		}
		x.next++
	}
	if len(x.want) > 0 && !x.c.undecided(r.PhyOffset) {
		x.complete(r, n)
	}
}

// outOfOrder reports whether the entry after the current one, which points to phy,
// points to an earlier position.
func (x *indexes) outOfOrder(f *indexFile, phy int64) bool {
	if x.next+1 >= f.count {
		return false
	}
	after, ok := f.read(x.c, x.next+1)
	return ok && after.phy < phy
}

// see marks a hash as seen and reports whether the record has it.
func (x *indexes) see(hash int32) (known bool) {
	for i := range x.want {
		if x.want[i].hash == hash {
			x.want[i].seen, known = true, true
		}
	}
	return known
}

func (x *indexes) compare(f *indexFile, at int64, e indexed, r *wire.Record) {
	if !x.see(e.hash) {
		f.problem(x.c, at, "entry %d has hash %d, but the record at log position %d has no such key", x.next, e.hash, e.phy)
	}
	// When the first entry was written, the file had no begin time.
	sec := int64(0)
	if f.begin > 0 {
		sec = min(max(0, r.StoreTime-f.begin)/1000, math.MaxInt32)
	}
	if x.next > 1 && e.seconds != sec {
		f.problem(x.c, at+12, "entry %d: store time is %d s after the begin of the file, want %d s", x.next, e.seconds, sec)
	}
}

// complete reports missing keys of a record; n entries were found.
func (x *indexes) complete(r *wire.Record, n int) {
	for _, w := range x.want {
		if w.seen {
			continue
		}
		f := x.covering(r.PhyOffset)
		// A process may also die between two keys of a message.
		if last := x.cur >= len(x.files); f == nil || f.soft || n == 0 && f.skip || n > 0 && last && x.c.aborted {
			if x.unindexed == 0 {
				x.unindexedFrom = r.PhyOffset
			}
			x.unindexed++
			return
		}
		p, off := x.c.logPlace(r.PhyOffset)
		x.c.damage(p, off, "a key of this record is missing in %s, which covers log positions %d to %d", f.path, f.beginPhy, f.endPhy)
		return
	}
}

// covering returns the file that covers a log position.
func (x *indexes) covering(phy int64) *indexFile {
	for _, f := range x.files {
		if f.count > 1 && phy >= f.beginPhy && phy <= f.endPhy {
			return f
		}
	}
	return nil
}

// stray reports an entry without a record.
func (x *indexes) stray(f *indexFile, at int64, e indexed) {
	switch g := x.c.log.at(e.phy); {
	case g != nil && (g.reported || g.reason != "" || e.phy < x.c.log.end):
	case e.phy >= 0 && e.phy < x.c.log.begin: // expired with its record
	case e.phy >= x.c.log.end && x.c.done && (x.c.aborted || x.c.torn):
		x.c.note(f.path, at, "entry %d and later ones point beyond the end of the log at %d", x.next, x.c.log.end)
		x.cur = len(x.files)
	default:
		f.problem(x.c, at, "entry %d points to log position %d, where there is no message", x.next, e.phy)
	}
}

// finish checks the remaining entries after the log has been read.
func (x *indexes) finish() {
	for f, e := x.entry(); f != nil; f, e = x.entry() {
		x.stray(f, f.entryAt(x.next), e)
		x.next++
	}
	for _, f := range x.files {
		f.close()
	}
	if x.unindexed > 0 {
		x.c.note("index", whole, "%d messages with keys are not in the index and cannot be found by key; the first is at log position %d",
			x.unindexed, x.unindexedFrom)
	}
}
