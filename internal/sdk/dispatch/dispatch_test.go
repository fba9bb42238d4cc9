package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

func testHandler(limit int, ordered bool) *Handler {
	return New(Config{Ordered: ordered}).Add(Subscription{}, Settings{Concurrency: limit, Batch: 1})
}

func testFeed(h *Handler) *Feed {
	return h.d.Feed(FeedConfig{Cache: cache.New(context.Background(), &cache.Limits{}, 0), Handler: h})
}

// enqueue adds a page of n messages without starting a worker.
func enqueue(d *Handler, q *Feed, n int) *work {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := &work{feed: q, views: make([]*rocketmq.MessageView, n)}
	l := d.laneLocked(q)
	l.items.Push(w)
	d.offerLocked(l)
	return w
}

// takeAll makes workers claim messages until none is left, and counts them by queue.
func takeAll(d *Handler) (ws []*worker, by map[*Feed]int) {
	by = map[*Feed]int{}
	for {
		d.active++
		w, more := d.claim(nil)
		if w == nil {
			return ws, by
		}
		if more {
			d.active-- // the test does the work of all workers
		}
		ws, by[w.lane.feed] = append(ws, w), by[w.lane.feed]+1
	}
}

func TestOneQueueLeavesRoomForOthers(t *testing.T) {
	for limit, most := range map[int]int{1: 1, 2: 1, 3: 2, 4: 3, 8: 6, 20: 15} {
		d := testHandler(limit, false)
		a, b := testFeed(d), testFeed(d)
		enqueue(d, a, 1000)
		ws, by := takeAll(d)
		require.Len(t, ws, most, "limit %d", limit)
		require.Equal(t, map[*Feed]int{a: most}, by)
		if limit == 1 {
			continue
		}
		enqueue(d, b, 1000)
		_, by = takeAll(d)
		require.NotZero(t, by[b], "limit %d", limit)
		require.Zero(t, by[a])
	}
}

func TestWorkersWakeOneAtATime(t *testing.T) {
	d := testHandler(20, false)
	for i := range 3 {
		q := testFeed(d)
		enqueue(d, q, 1)
		require.Equal(t, i == 0, d.addWorkerLocked(), "page %d", i)
	}
	for i := range 3 { // no handler returns, so each message needs a worker
		w, more := d.claim(nil)
		w.work.nextBatch(1)
		require.True(t, more || i == 2, "worker %d starts the next", i)
	}
}

func TestALoneQueueHasAll(t *testing.T) {
	d := testHandler(20, false)
	q := testFeed(d)
	enqueue(d, q, 1000)
	d.mu.Lock()
	require.Equal(t, 20, d.workersPerLaneLocked(d.lanes[q]))
	d.mu.Unlock()
}

// In ordered mode a queue has one worker, even if more messages wait, and none while it
// is suspended.
func TestOrderedLaneHasOneWorker(t *testing.T) {
	d := testHandler(20, true)
	a, b := testFeed(d), testFeed(d)
	enqueue(d, a, 10)
	enqueue(d, a, 10)
	enqueue(d, b, 10)
	ws, by := takeAll(d)
	require.Equal(t, map[*Feed]int{a: 1, b: 1}, by)
	la := d.lanes[a]
	until := time.Now().Add(time.Hour)
	suspension := d.suspend(la, until, failure{})
	require.Equal(t, Status{Suspended: true, Until: until, Since: la.failure.since}, a.Status())
	for _, w := range ws {
		d.mu.Lock()
		d.leaveLaneLocked(w)
		d.mu.Unlock()
	}
	_, by = takeAll(d)
	require.Equal(t, map[*Feed]int{b: 1}, by, "a is suspended")
	d.active = d.limit // prevents starting workers
	d.resume(la, suspension)
	d.active = 0
	_, by = takeAll(d)
	require.Equal(t, map[*Feed]int{a: 1}, by)
	d.detach(a)
	d.resume(la, suspension)
	_, by = takeAll(d)
	require.Empty(t, by, "a queue that was detached has no work")
	require.Equal(t, Status{}, a.Status())
}

// The first calls of a worker, and one after a look at it, have their own beginning.
func TestTickAfterLook(t *testing.T) {
	for _, w := range []*worker{{}, {quick: true}} {
		var s Stats
		var seen time.Time
		began := time.Now().Add(-time.Minute)
		w.since.Store(began.UnixNano())
		if w.quick {
			require.True(t, w.noteIfOlder(&seen))
			require.False(t, w.noteIfOlder(&seen))
			require.True(t, seen.Equal(began))
		}
		w.tick(&s)
		require.Greater(t, w.since.Load(), began.UnixNano())
		require.InDelta(t, float64(time.Minute), float64(s.CallTime.Load()), 1e9)
	}
}

// Slow calls are measured one by one, quick ones in groups.
func TestTick(t *testing.T) {
	w := &worker{quick: true}
	var s Stats
	w.tick(&s)
	began := w.since.Load()
	require.NotZero(t, began)
	for range callsPerTick - 1 {
		w.tick(&s)
		require.Equal(t, began, w.since.Load())
	}
	w.since.Store(time.Now().Add(-time.Minute).UnixNano())
	w.tick(&s)
	require.False(t, w.quick)
	for range 3 {
		before := time.Now().UnixNano()
		w.since.Store(before - int64(time.Second))
		w.tick(&s)
		require.GreaterOrEqual(t, w.since.Load(), before, "each call")
	}
	w.since.Store(time.Now().UnixNano())
	w.tick(&s)
	require.True(t, w.quick)
	w.ok = 30
	w.idle(&s)
	require.Zero(t, w.since.Load())
	require.EqualValues(t, callsPerTick+5, s.Calls.Load(), "all of them")
	require.EqualValues(t, 30, s.OK.Load())
	require.InDelta(t, float64(63*time.Second), float64(s.CallTime.Load()), 1e9)
}

func TestLaneSkipsWhatIsUsedUp(t *testing.T) {
	l := &lane{}
	require.Nil(t, l.next())
	first, second := &work{views: make([]*rocketmq.MessageView, 1)}, &work{views: make([]*rocketmq.MessageView, 1)}
	l.items.Push(first)
	l.items.Push(second)
	require.Same(t, first, l.next())
	first.nextBatch(1)
	require.Same(t, second, l.next())
	second.nextBatch(1)
	require.Nil(t, l.next())
	require.Zero(t, l.items.Len())
}

func TestWorkIsTakenOnce(t *testing.T) {
	w := &work{views: make([]*rocketmq.MessageView, 1000)}
	var taken [1000]atomic.Int32
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for {
				from, to := w.nextBatch(7)
				if from >= to {
					return
				}
				for i := from; i < to; i++ {
					taken[i].Add(1)
				}
			}
		})
	}
	wg.Wait()
	for i := range taken {
		require.EqualValues(t, 1, taken[i].Load())
	}
	for range 10 {
		from, to := w.nextBatch(7)
		require.GreaterOrEqual(t, from, to)
	}
	require.LessOrEqual(t, int(w.pos.Load()), 1000+8*7, "the counter stays near the end")
}

// A source that was stopped must be able to give back what no worker has had.
func TestRecallAfterStop(t *testing.T) {
	h := testHandler(1, false)
	h.SetPaused(true)
	f := testFeed(h)
	page := func() *cache.Page { return cache.NewPage(make([]rocketmq.MessageView, 3), make([]cache.Meta, 3)) }
	before, after := page(), page()
	f.Push(before, nil)
	f.lane.next().nextBatch(1)
	f.Stop()
	f.Push(after, nil)
	require.Equal(t, []int{1, 2}, f.Recall(before))
	require.Equal(t, []int{0, 1, 2}, f.Recall(after))
	require.Empty(t, f.Recall(before))
	require.Zero(t, h.ready.Len())
}
