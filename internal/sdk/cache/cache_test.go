package cache

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func newTestCache() *Cache {
	l := &Limits{Budget: budget.New(1 << 20)}
	l.Messages.Store(1000)
	l.Bytes.Store(1 << 20)
	l.Span.Store(2000)
	return New(context.Background(), l, 0)
}

// fill adds pages of n messages each.
func fill(t testing.TB, c *Cache, pages, n int) (out []*Page) {
	t.Helper()
	for range pages {
		var rs []wire.Record
		for i := range n {
			rs = append(rs, record(c.Next()+int64(i), "x"))
		}
		p, next, err := Decode(testQueue, encode(rs...), Range{}, same, all)
		require.NoError(t, err)
		c.Add(p, 0, next)
		out = append(out, p)
	}
	return out
}

func TestLowestIsTheFirstUnfinished(t *testing.T) {
	q := newTestCache()
	q.next = 100
	require.EqualValues(t, 100, q.Lowest(), "an empty cache: the next offset")
	ps := fill(t, q, 3, 4) // 100..111
	require.EqualValues(t, 100, q.Lowest())
	q.Finish(ps[0], 1)
	q.Finish(ps[1], 0)
	require.EqualValues(t, 100, q.Lowest())
	q.Finish(ps[0], 0)
	require.EqualValues(t, 102, q.Lowest())
	q.Finish(ps[0], 2)
	q.Finish(ps[0], 3)
	require.EqualValues(t, 105, q.Lowest(), "the next page")
	require.Len(t, q.pages, 2)
	for i := range 4 {
		q.Finish(ps[2], i)
	}
	require.EqualValues(t, 105, q.Lowest())
	require.Equal(t, ps[1:2], q.pages, "a finished page behind an unfinished one is not kept")
	for i := 1; i < 4; i++ {
		q.Finish(ps[1], i)
	}
	require.EqualValues(t, 112, q.Lowest())
	require.Empty(t, q.pages)
	require.Zero(t, q.count.Load())
	require.Zero(t, q.bytes.Load())
}

// While a page is finished, the offset must not skip the pages after it.
func TestLowestInTheMomentAPageFinishes(t *testing.T) {
	q := newTestCache()
	ps := fill(t, q, 2, 1)
	ps[0].bits[0].Store(1)
	require.EqualValues(t, 1, q.Lowest())
	require.Len(t, q.pages, 2)
}

// In whatever order messages are finished, the committed offset never passes an
// unfinished one and never decreases.
func TestLowestUnderConcurrentCompletion(t *testing.T) {
	q := newTestCache()
	type unit struct {
		p   *Page
		i   int
		off int64
	}
	const n = 40 * 32
	var units []unit
	for _, p := range fill(t, q, 40, 32) {
		for i := range p.views {
			units = append(units, unit{p, i, p.views[i].Offset})
		}
	}
	rand.Shuffle(len(units), func(i, j int) { units[i], units[j] = units[j], units[i] })
	var done [n]atomic.Bool
	var at atomic.Int32
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for {
				k := int(at.Add(1)) - 1
				if k >= len(units) {
					return
				}
				u := units[k]
				done[u.off].Store(true)
				q.Finish(u.p, u.i)
			}
		})
	}
	var last int64
	for last < n {
		low := q.Lowest()
		if low < last {
			t.Fatalf("went back from %d to %d", last, low)
		}
		for off := last; off < low; off++ {
			if !done[off].Load() {
				t.Fatalf("offset %d was passed by %d and is not done", off, low)
			}
		}
		last = low
	}
	wg.Wait()
	require.EqualValues(t, n, q.Lowest())
}

func TestRoom(t *testing.T) {
	q := newTestCache()
	q.Limits.Messages.Store(64)
	require.False(t, q.Full() || q.TooWide())
	ps := fill(t, q, 2, 32)
	require.True(t, q.Full(), "count")
	q.Finish(ps[0], 0)
	require.False(t, q.Full() || q.TooWide())
	q.Limits.Bytes.Store(100)
	require.True(t, q.Full(), "bytes")
	q.Limits.Bytes.Store(1 << 20)
	q.next += 2000
	require.True(t, q.TooWide())
}

func TestIdleAfterTheLastUse(t *testing.T) {
	c := newTestCache()
	require.True(t, c.BeginUse())
	c.Stop()
	require.False(t, c.BeginUse())
	require.False(t, c.IsIdle())
	c.EndUse()
	require.True(t, c.IsIdle())
}

func TestDropGoesBack(t *testing.T) {
	c := newTestCache()
	c.Finish(fill(t, c, 2, 4)[0], 0)
	c.Drop()
	require.EqualValues(t, 1, c.Next())
	require.Zero(t, c.Count())
	require.Zero(t, c.Bytes())
}
