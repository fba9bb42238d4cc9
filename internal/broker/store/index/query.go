package index

import (
	"iter"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Query yields the log positions of records that may have the key or unique id,
// newest first. The index contains hashes instead of keys, and seconds instead of
// exact times. So other records may be among them, and positions may repeat:
// callers must check the records. All records with a store time from begin to end
// (ms, inclusive) are found, unless the clock was set back.
func (x *Index) Query(topic, key []byte, begin, end int64) iter.Seq[int64] {
	return x.query(wire.IndexHashOf(wire.IndexHashPrefix(topic), key), begin, end)
}

func (x *Index) query(hash int32, begin, end int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		files := x.list()
		for _, f := range slices.Backward(files) {

			if !f.Acquire() {
				continue // removed just now
			}
			first := f.beginTime.Load()
			ok := !f.overlaps(begin, end) || f.walk(hash, begin, end, yield)
			f.Release()
			if !ok || first < begin {
				return
			}
		}
	}
}

// overlaps reports whether the file can contain records of a time range. If the
// clock was set back, its end may be before its begin.
func (f *file) overlaps(begin, end int64) bool {
	a, b := f.beginTime.Load(), f.endTime.Load()
	return max(a, b) >= begin && min(a, b) <= end
}

// walk yields the entries of one hash, newest first. It returns false when yield
// does. The time of an entry is anywhere within its second, or earlier if the clock
// was set back.
func (f *file) walk(hash int32, begin, end int64, yield func(int64) bool) bool {
	first := f.beginTime.Load()
	for n := f.newest(hash); n > 0; {
		e := f.entry(n)
		t := first
		if n > 1 { // for the first entry Apache counts from the previous file's end
			t += int64(e.seconds) * 1000
		}
		if e.hash == hash && t+999 >= begin && (t <= end || e.seconds == 0) && !yield(e.phy) {
			return false
		}
		if t+999 < begin || e.seconds < 0 || e.prev >= n {
			return true
		}
		n = e.prev
	}
	return true
}
