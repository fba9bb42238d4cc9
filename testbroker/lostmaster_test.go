package testbroker_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/crashtest"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// With SyncReplication, masters die or lose power at any moment while messages are being sent. Each
// time a slave takes over, and the old master becomes a slave. Every acknowledged message is where
// the producer was told, and in the end all servers have the same log.
func TestMastersAreLost(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const each = 2
	seeds, acked, emptied := crashtest.Seeds(t, 6), 0, 0
	for seed := range seed.Range(t, seeds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLostMasters(t, seed)
				for range each {
					l.loseMaster()
				}
				l.check()
				acked += l.ledger.Acked()
				emptied += l.emptied
			})
		})
	}
	t.Logf("%d seeds, %d masters lost, %d messages acknowledged and there, %d servers had others that the new master did not get",
		seeds, seeds*each, acked, emptied)
}

// lostMasters is a broker whose masters are lost while messages are being sent.
type lostMasters struct {
	t       *testing.T
	c       *testbroker.Cluster
	rand    *rand.Rand
	ledger  crashtest.Ledger
	stop    func() // stops the senders and waits for them
	emptied int    // servers that had messages which the master did not have
}

func newLostMasters(t *testing.T, seed uint64) *lostMasters {
	l := &lostMasters{t: t, rand: rand.New(rand.NewPCG(seed, 3))}
	opts := []testbroker.Option{
		testbroker.Virtual(), testbroker.CrashDisk(), knob.SegmentSize(64 << 10), testbroker.Topic("T", 3),
		testbroker.SyncReplication(), testbroker.Replicas(1 + l.rand.IntN(2)),
	}
	if l.rand.IntN(2) == 0 {
		opts = append(opts, testbroker.SyncFlush())
	}
	log := &failureLog{T: t}
	t.Cleanup(log.print)
	l.c = testbroker.New(log, opts...)
	p, err := producer.New(l.c.Client(log))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var senders sync.WaitGroup
	l.stop = func() {
		cancel()
		senders.Wait()
	}
	t.Cleanup(l.stop) // if the test has failed
	for i := range 4 {
		key := ""
		if i%2 == 0 {
			key = fmt.Sprint(l.rand.IntN(10))
		}
		pauses := rand.New(rand.NewPCG(seed, uint64(i)))
		senders.Go(func() {
			l.ledger.Send(ctx, func(body []byte) (int, int64, error) {
				if pauses.IntN(10) == 0 {
					time.Sleep(300 * time.Millisecond) // otherwise virtual time would stand still
				}
				r, err := p.Send(context.Background(), &rocketmq.Message{Topic: "T", ShardingKey: key, Body: body})
				return r.Queue.ID, r.Offset, err
			})
		})
	}
	return l
}

// await waits until fewer than n messages have been acknowledged, and a moment longer.
func (l *lostMasters) await(n int) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), 5*time.Minute)
	defer cancel()
	require.NoError(l.t, l.ledger.Await(ctx, l.rand.IntN(n)))
	for range l.rand.IntN(100) {
		runtime.Gosched()
	}
}

// sleep sleeps for less than limit.
func (l *lostMasters) sleep(limit time.Duration) {
	time.Sleep(time.Duration(l.rand.Int64N(int64(limit))))
}

// loseMaster ends the master, lets a slave take over, and makes the old master a slave.
func (l *lostMasters) loseMaster() {
	l.t.Helper()
	master, slave := l.servers()
	l.await(50)
	cut := l.disturb(master, slave)
	if l.rand.IntN(2) == 0 {
		l.c.Kill(master)
	} else {
		l.c.Crash(master, l.rand.Uint64())
	}
	l.c.Failover("broker-a")
	if cut {
		l.c.Heal(master, slave)
	}
	if l.rand.IntN(3) == 0 {
		l.c.Wipe(master)
	}
	l.c.Restart(master)
	l.replicate()
	l.await(50)
}

// servers returns the master and one of its slaves.
func (l *lostMasters) servers() (master, slave string) {
	var slaves []string
	for _, r := range l.c.Replicas("broker-a") {
		if r.Master {
			master = r.Server
		} else {
			slaves = append(slaves, r.Server)
		}
	}
	return master, slaves[l.rand.IntN(len(slaves))]
}

// disturb restarts a slave or cuts it off, or does nothing. It reports whether the slave is
// still cut off.
func (l *lostMasters) disturb(master, slave string) (cut bool) {
	l.t.Helper()
	switch l.rand.IntN(6) {
	case 0:
		l.c.Restart(slave)
		l.await(10)
	case 1:
		l.c.Kill(slave)
		l.sleep(3 * time.Second)
		l.c.Restart(slave)
	case 2:
		l.c.Partition(master, slave)
		l.sleep(7 * time.Second) // connections survive 5 s
		if l.rand.IntN(2) == 0 {
			return true
		}
		l.c.Heal(master, slave)
		l.await(10)
	}
	return false
}

// replicate waits until all servers have what the master has. Those that have other messages, which
// were never acknowledged, are emptied.
func (l *lostMasters) replicate() {
	l.t.Helper()
	for err := l.c.WaitReplicated(l.t.Context()); err != nil; err = l.c.WaitReplicated(l.t.Context()) {
		before := l.emptied
		for _, r := range l.c.Replicas("broker-a") {
			if r.Problem != nil && strings.Contains(r.Problem.Error(), "differ") {
				l.c.Kill(r.Server)
				l.c.Wipe(r.Server)
				l.c.Restart(r.Server)
				l.emptied++
			}
		}
		require.Greater(l.t, l.emptied, before, "%v", err)
	}
}

// check stops the senders and compares all servers with what was acknowledged.
func (l *lostMasters) check() {
	l.t.Helper()
	l.stop()
	l.replicate()
	all := l.c.Messages("T")
	var has []crashtest.Message
	for _, m := range all {
		has = append(has, crashtest.Message{Queue: m.Queue.ID, Offset: m.Offset, Body: string(m.Body)})
	}
	require.NoError(l.t, l.ledger.Check(has))
	replicas := l.c.Replicas("broker-a")
	for _, r := range replicas {
		require.Equal(l.t, replicas[0].LogEnd, r.LogEnd)
		require.Equal(l.t, all, l.c.MessagesOn(r.Server, "T"), r.Server)
	}
}

// failureLog prints the log of servers and clients only if the test has failed.
type failureLog struct {
	*testing.T
	mu    sync.Mutex
	lines []string
}

// Logf implements testbroker.TB.
func (f *failureLog) Logf(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lines = append(f.lines, fmt.Sprintf(format, args...))
}

func (f *failureLog) print() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.Failed() {
		f.Log(strings.Join(f.lines, "\n"))
	}
}
