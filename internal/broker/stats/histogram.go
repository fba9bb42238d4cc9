package stats

import "sync/atomic"

// Upper bounds of buckets, as in Apache's metrics.
var (
	sizeBounds   = []int64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20} // bytes
	commitBounds = []int64{5, 60, 600, 3600, 43_200, 86_400}                       // seconds
	delayBounds  = []int64{60, 600, 3600, 43_200, 86_400, 259_200}                 // seconds
)

const maxBuckets = 10

// histogram counts values by size. Its owner knows the bounds.
type histogram struct {
	sum    atomic.Int64
	counts [maxBuckets]atomic.Int64
}

// add counts n values of equal size that add up to sum.
func (h *histogram) add(bounds []int64, n, sum int64) {
	i := 0
	for i < len(bounds) && sum > bounds[i]*n {
		i++
	}
	h.counts[i].Add(n)
	h.sum.Add(sum)
}

// Distribution is the state of a histogram.
type Distribution struct {
	Bounds     []int64           // inclusive; must not be changed
	Counts     [maxBuckets]int64 // one for each bound, and one for larger values
	Count, Sum int64
}

func (h *histogram) read(bounds []int64) Distribution {
	d := Distribution{Bounds: bounds}
	if h == nil {
		return d
	}
	d.Sum = h.sum.Load()
	for i := range len(bounds) + 1 {
		d.Counts[i] = h.counts[i].Load()
		d.Count += d.Counts[i]
	}
	return d
}
