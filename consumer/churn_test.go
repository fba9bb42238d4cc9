package consumer_test

import (
	"context"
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

// ledger records which members have handled which messages.
type ledger struct {
	mu       sync.Mutex
	done     map[string][]*churnMember // by body: the members that have handled it
	running  map[string]*churnMember   // by body: the member whose handler is running
	allowed  map[string]bool           // handled by a member that crashed before the commit, so a second time is fine
	overlaps int                       // calls for a message that another member was handling
}

func newLedger() *ledger {
	return &ledger{done: map[string][]*churnMember{}, running: map[string]*churnMember{}, allowed: map[string]bool{}}
}

// churnMember is one member of a group of parallel consumers.
type churnMember struct {
	*running
	l       *ledger
	network *faultnet.Link
	cl      *rocketmq.Client
	crashed atomic.Bool
	handled map[string]rocketmq.MessageView // what it has handled; guarded by l.mu
}

func (c *churnMember) handle(ctx context.Context, m *rocketmq.MessageView) error {
	body := string(m.Body)
	c.l.mu.Lock()
	if c.l.running[body] != nil {
		c.l.overlaps++
	}
	c.l.running[body] = c
	c.l.mu.Unlock()
	timer := time.NewTimer(3 * time.Millisecond)
	defer timer.Stop()
	<-timer.C
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	if c.l.running[body] == c {
		delete(c.l.running, body)
	}
	if c.crashed.Load() {
		return errCrashed // the process is gone: nobody sees the result
	}
	c.l.done[body] = append(c.l.done[body], c)
	c.handled[body] = *m
	return nil
}

// crash simulates the death of the member's process. It does not unregister, and messages
// that it has not committed are delivered again.
func (c *churnMember) crash(b *fake) {
	c.l.mu.Lock()
	c.crashed.Store(true)
	for body, owner := range c.l.running {
		if owner == c {
			delete(c.l.running, body)
		}
	}
	c.l.mu.Unlock()
	c.network.Cut()
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	for body, m := range c.handled {
		if m.Offset >= b.stored("T", m.Queue.ID) {
			c.l.allowed[body] = true
		}
	}
}

// Members join, leave and crash 200 times while messages arrive. No message is lost, only
// messages that a crashed member had not committed are handled twice, and no goroutines
// are leaked.
func TestChurnWithCrashes(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	seed := seed.Get(t)
	bubble(t, func(t *testing.T, b *fake) { churnWithCrashes(t, b, seed) })
}

func churnWithCrashes(t *testing.T, b *fake, seed uint64) {
	const queues, changes = 8, 200
	b.topic("T", queues)
	r := rand.New(rand.NewPCG(seed, 1))
	l := newLedger()
	join := func(i int) *churnMember {
		c := &churnMember{l: l, network: &faultnet.Link{Over: b.net.Dial}, handled: map[string]rocketmq.MessageView{}}
		c.cl = b.client(rocketmq.WithDialer(c.network.Dial), rocketmq.WithInstanceName(fmt.Sprintf("%04d-%d", r.IntN(10000), i)))
		c.running = start(t, newPush(t, c.cl, earliest, subscribeT(c.handle, consumer.Concurrency(4))))
		return c
	}
	sent := 0
	stop, flowed := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(flowed)
		r := rand.New(rand.NewPCG(seed, 2))
		for ; ; sent++ {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
			b.put("T", r.IntN(queues), fmt.Sprint(sent))
		}
	}()
	steady := join(0)
	synctest.Sleep(5 * time.Second)
	count := goroutines(t)
	members := []*churnMember{steady}
	var dead []*churnMember
	for i := range changes {
		time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
		if len(members) < 2 || len(members) < 5 && r.IntN(2) == 0 {
			members = append(members, join(i+1))
			continue
		}
		k := 1 + r.IntN(len(members)-1)
		m := members[k]
		members = slices.Delete(members, k, k+1)
		if r.IntN(2) == 0 {
			m.crash(b)
			dead = append(dead, m)
			continue
		}
		require.NoError(t, m.stop())
		require.NoError(t, m.cl.Close(context.Background()))
	}
	close(stop)
	<-flowed
	for _, m := range members[1:] {
		require.NoError(t, m.stop())
		require.NoError(t, m.cl.Close(context.Background()))
	}
	for _, m := range dead { // the goroutines of the processes that died
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		_ = m.Close(ctx)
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
	require.Len(t, l.done, sent, "every message was handled")
	twice := 0
	for body, by := range l.done {
		twice += len(by) - 1
		if len(by) > 1 && !l.allowed[body] {
			t.Errorf("message %s was handled %d times although no member crashed with it", body, len(by))
		}
	}
	total := int64(0)
	for q := range queues {
		total += b.stored("T", q)
	}
	require.EqualValues(t, sent, total)
	require.Zero(t, l.overlaps, "no message has two handlers at a time")
	t.Logf("%d messages, %d of %d changes were crashes, %d messages handled twice, %d allowed", sent, len(dead), changes, twice, len(l.allowed))
}
