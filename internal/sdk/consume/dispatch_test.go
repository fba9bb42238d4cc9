package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

func testDispatcher(limit int, p processing) *dispatcher {
	c := &HandlerConsumer{core: &core{}, processing: p}
	return newDispatcher(c, &topic{}, Subscription{Settings: Settings{Concurrency: limit, Batch: 1}})
}

// enqueue adds a page of n messages without starting a worker.
func enqueue(d *dispatcher, q *queue, n int) *work {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := &work{p: &page{q: q}, views: make([]*rocketmq.MessageView, n)}
	l := d.laneLocked(q)
	l.items.Push(w)
	d.offerLocked(l)
	return w
}

// takeAll makes workers claim messages until none is left, and counts them by queue.
func takeAll(d *dispatcher) (ws []*worker, by map[*queue]int) {
	by = map[*queue]int{}
	for {
		d.active++
		w, more := d.claim(nil)
		if w == nil {
			return ws, by
		}
		if more {
			d.active-- // the test does the work of all workers
		}
		ws, by[w.lane.q] = append(ws, w), by[w.lane.q]+1
	}
}

func TestOneQueueLeavesRoomForOthers(t *testing.T) {
	for limit, most := range map[int]int{1: 1, 2: 1, 3: 2, 4: 3, 8: 6, 20: 15} {
		d := testDispatcher(limit, &parallel{})
		a, b := newTestQueue(), newTestQueue()
		enqueue(d, a, 1000)
		d.attach(b)
		ws, by := takeAll(d)
		require.Len(t, ws, most, "limit %d", limit)
		require.Equal(t, map[*queue]int{a: most}, by)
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
	d := testDispatcher(20, &parallel{})
	for i := range 3 {
		q := newTestQueue()
		enqueue(d, q, 1)
		require.Equal(t, i == 0, d.reserveWorkerLocked(d.lanes[q]), "page %d", i)
	}
	for i := range 3 { // no handler returns, so each message needs a worker
		w, more := d.claim(nil)
		w.work.nextBatch(1)
		require.True(t, more || i == 2, "worker %d starts the next", i)
	}
}

func TestALoneQueueHasAll(t *testing.T) {
	d := testDispatcher(20, &parallel{})
	q := newTestQueue()
	enqueue(d, q, 1000)
	d.mu.Lock()
	require.Equal(t, 20, d.processing.workersPerLane(d, d.lanes[q]))
	d.mu.Unlock()
}

// In ordered mode a queue has one worker, even if more messages wait, and none while it
// is suspended.
func TestOrderedLaneHasOneWorker(t *testing.T) {
	d := testDispatcher(20, &inOrder{})
	a, b := newTestQueue(), newTestQueue()
	enqueue(d, a, 10)
	enqueue(d, a, 10)
	enqueue(d, b, 10)
	ws, by := takeAll(d)
	require.Equal(t, map[*queue]int{a: 1, b: 1}, by)
	la := d.lanes[a]
	until := time.Now().Add(time.Hour)
	suspension := d.suspend(la, until, failure{})
	require.Equal(t, deliveryStatus{suspended: true, until: until}, d.status(a))
	for _, w := range ws {
		d.mu.Lock()
		d.leaveLaneLocked(w)
		d.mu.Unlock()
	}
	_, by = takeAll(d)
	require.Equal(t, map[*queue]int{b: 1}, by, "a is suspended")
	d.active = d.limit // prevents starting workers
	d.resume(la, suspension)
	d.active = 0
	_, by = takeAll(d)
	require.Equal(t, map[*queue]int{a: 1}, by)
	d.detach(a)
	d.resume(la, suspension)
	_, by = takeAll(d)
	require.Empty(t, by, "a queue that was detached has no work")
	require.Equal(t, deliveryStatus{}, d.status(a))
}

// Slow calls are measured one by one, quick ones in groups.
func TestTick(t *testing.T) {
	w := &worker{}
	var s stats
	w.tick(&s)
	began := w.since.Load()
	require.NotZero(t, began)
	for range callsPerTick - 1 {
		w.tick(&s)
		require.Equal(t, began, w.since.Load())
	}
	w.since.Store(time.Now().Add(-time.Minute).UnixNano())
	w.tick(&s)
	require.True(t, w.slow)
	for range 3 {
		before := time.Now().UnixNano()
		w.since.Store(before - int64(time.Second))
		w.tick(&s)
		require.GreaterOrEqual(t, w.since.Load(), before, "each call")
	}
	w.since.Store(time.Now().UnixNano())
	w.tick(&s)
	require.False(t, w.slow)
	w.ok = 30
	w.idle(&s)
	require.Zero(t, w.since.Load())
	require.EqualValues(t, callsPerTick+5, s.calls.Load(), "all of them")
	require.EqualValues(t, 30, s.ok.Load())
	require.InDelta(t, float64(63*time.Second), float64(s.callTime.Load()), 1e9)
}
