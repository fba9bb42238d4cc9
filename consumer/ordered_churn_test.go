package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

// orderChecker observes the handler calls of all members of a group. It reports two
// calls for one queue at a time, skipped messages, and messages that are repeated
// without a failure or a change of owner.
type orderChecker struct {
	t  testing.TB
	mu sync.Mutex
	qs map[int]*checkedQueue

	done, repeated, changes int
}

type checkedQueue struct {
	owner *checkedMember // member that made the last call
	busy  bool
	last  int64 // offset of the last call
	next  int64 // first offset that has not been handled
	again bool  // the last call failed, so the message must be repeated
}

// checkedMember is a member of the group. After a crash its calls are ignored.
type checkedMember struct {
	r       *orderChecker
	name    string
	crashed atomic.Bool
}

var (
	errCrashed = errors.New("the process is dead")
	errRandom  = errors.New("at random")
)

func newOrderChecker(t testing.TB) *orderChecker {
	return &orderChecker{t: t, qs: map[int]*checkedQueue{}}
}

func (r *orderChecker) queue(id int) *checkedQueue {
	q := r.qs[id]
	if q == nil {
		q = &checkedQueue{last: -1}
		r.qs[id] = q
	}
	return q
}

// begin checks a call when it starts. It returns false if the member has crashed.
func (w *checkedMember) begin(m *rocketmq.MessageView) bool {
	if w.crashed.Load() {
		return false
	}
	r := w.r
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queue(m.Queue.ID)
	changed := q.owner != w
	switch {
	case q.busy:
		r.t.Errorf("queue %d: %s begins %d while %s is handling %d", m.Queue.ID, w.name, m.Offset, q.owner.name, q.last)
	case m.Offset > q.next:
		r.t.Errorf("queue %d: %s begins %d before %d was handled", m.Queue.ID, w.name, m.Offset, q.next)
	case changed:
	case q.again && m.Offset != q.last:
		r.t.Errorf("queue %d: %s begins %d after %d failed", m.Queue.ID, w.name, m.Offset, q.last)
	case !q.again && m.Offset != q.last+1:
		r.t.Errorf("queue %d: %s begins %d after %d", m.Queue.ID, w.name, m.Offset, q.last)
	}
	if changed {
		r.changes++
	}
	q.owner, q.busy, q.last = w, true, m.Offset
	return true
}

// end records the result of a call.
func (w *checkedMember) end(m *rocketmq.MessageView, err error) {
	r := w.r
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queue(m.Queue.ID)
	if w.crashed.Load() || q.owner != w {
		return
	}
	q.busy, q.again = false, err != nil
	if err != nil {
		return
	}
	if r.done++; m.Offset < q.next {
		r.repeated++
	} else {
		q.next = m.Offset + 1
	}
}

// crash simulates the death of the member's process. The results of its running
// handlers are lost.
func (w *checkedMember) crash() {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	w.crashed.Store(true)
	for _, q := range w.r.qs {
		if q.owner == w {
			q.busy = false
		}
	}
}

// handler returns a handler that takes some time, sometimes much longer, and sometimes
// fails.
func (w *checkedMember) handler(seed uint64, takes time.Duration) consumer.HandlerOption {
	var mu sync.Mutex
	r := rand.New(rand.NewPCG(seed, seed))
	return subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
		if !w.begin(m) {
			return errCrashed
		}
		mu.Lock()
		fails, long := r.IntN(50) == 0, r.IntN(300) == 0
		mu.Unlock()
		err := error(nil)
		d := takes
		if long {
			d *= 500
		}
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
			if fails {
				err = consumer.RetryAfter(20*time.Millisecond, errRandom)
			}
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		w.end(m, err)
		return err
	}, consumer.Concurrency(4))
}

type orderedMember struct {
	*running
	w       *checkedMember
	network *faultnet.Link
	cl      *rocketmq.Client
}

func (m *orderedMember) leave(t testing.TB) {
	require.NoError(t, m.stop())
	require.NoError(t, m.cl.Close(context.Background()))
}

// Members join, leave, crash and lose their network while messages arrive. No message
// is lost or handled out of order, and no queue has two handlers at a time. Only
// messages that a crashed member had not committed are repeated.
func TestOrderedChurn(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	seed := seed.Get(t)
	bubble(t, func(t *testing.T, b *fake) { orderedChurn(t, b, seed) })
}

func orderedChurn(t *testing.T, b *fake, seed uint64) {
	const (
		queues  = 8
		changes = 50
		between = 15000 // ms; long, because the locks of crashed members expire after 60 s
		gap     = 60 * time.Millisecond
	)
	b.topic("T", queues)
	r := rand.New(rand.NewPCG(seed, 1))
	ref := newOrderChecker(t)
	join := func(i int) *orderedMember {
		w := &checkedMember{r: ref, name: fmt.Sprint("member ", i)}
		network := &faultnet.Link{Over: b.net.Dial}
		cl := b.client(rocketmq.WithDialer(network.Dial), rocketmq.WithInstanceName(fmt.Sprintf("%04d-%d", r.IntN(10000), i)))
		return &orderedMember{start(t, newOrdered(t, cl, w.handler(r.Uint64(), 3*time.Millisecond))), w, network, cl}
	}
	var sent [queues]int64
	stop, flowed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(flowed)
		r := rand.New(rand.NewPCG(seed, 2))
		for {
			select {
			case <-stop:
				return
			case <-time.After(gap):
			}
			q := r.IntN(queues)
			b.put("T", q, "m")
			sent[q]++
		}
	}()
	steady := join(0)
	synctest.Sleep(5 * time.Second)
	count := goroutines(t)
	members := []*orderedMember{steady}
	var dead []*orderedMember
	died := 0
	for i := range changes {
		time.Sleep(time.Duration(r.IntN(between)) * time.Millisecond)
		if len(members) < 2 || len(members) < 5 && r.IntN(2) == 0 {
			members = append(members, join(i+1))
			continue
		}
		k := 1 + r.IntN(len(members)-1)
		m := members[k]
		members = slices.Delete(members, k, k+1)
		switch r.IntN(6) {
		case 0:
			died++
			m.w.crash()
			m.network.Cut()
			dead = append(dead, m)
		case 1:
			died++
			m.network.Cut() // the member is running, and handles messages while its locks are valid
			dead = append(dead, m)
		default:
			m.leave(t)
		}
	}
	close(stop)
	<-flowed
	for _, m := range members[1:] {
		m.leave(t)
	}
	time.Sleep(3 * time.Minute) // the locks of crashed members expire, and others handle their messages
	for _, m := range dead {
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		_ = m.Close(ctx) // cannot reach the broker
		cancel()
		<-m.result
		ctx, cancel = context.WithTimeout(context.Background(), time.Millisecond)
		_ = m.cl.Close(ctx)
		cancel()
	}
	synctest.Sleep(30 * time.Second)
	require.InDelta(t, count, goroutines(t), 5)
	require.Equal(t, queues, assigned(steady.running))
	require.NoError(t, steady.stop())
	total := 0
	for q := range queues {
		require.Equal(t, sent[q], b.stored("T", q), "queue %d", q)
		require.Equal(t, sent[q], ref.qs[q].next, "every message was handled")
		total += int(sent[q])
	}
	t.Logf("%d messages, %d changes of owners, %d of %d changes were crashes, %d messages handled twice", total, ref.changes, died, changes, ref.repeated)
	require.Greater(t, ref.changes, changes)
	// A crashed member has not committed the last 5 s, and up to 5 s more because of
	// slow handlers.
	require.LessOrEqual(t, ref.repeated, died*int(10*time.Second/gap))
}
