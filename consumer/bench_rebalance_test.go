package consumer_test

import (
	"context"
	"errors"
	"log/slog"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// notifyingStrategy signals each call.
type notifyingStrategy struct {
	rebalance.Strategy
	asked chan struct{}
}

func (s notifyingStrategy) Allocate(in rebalance.Input) ([]rocketmq.Queue, error) {
	defer func() { s.asked <- struct{}{} }()
	return s.Strategy.Allocate(in)
}

// BenchmarkRebalance10000 assigns 10,000 queues to one or two members. "still" is the
// rebalance every 20 s, which changes nothing. In "lose" the other member joins, and
// half of the queues are committed and released. In "gain" it leaves, and offsets are
// fetched and pulls started. The results include the work of the fake broker.
func BenchmarkRebalance10000(b *testing.B) {
	const queues = 10_000
	f := newFake(b)
	f.topic("T", queues)
	other := make(chan bool, 1)
	other <- false
	f.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
		two := <-other
		other <- two
		if !two {
			return false
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		l := wire.ConsumerList{IDs: []string{"999.9.9.9@other"}}
		for _, id := range f.members {
			l.IDs = append(l.IDs, id)
		}
		r.Reply(wire.RespSuccess, "", nil, l.AppendJSON(nil))
		return true
	})
	f.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
		r.Drop() // a long poll that never returns
		return true
	})
	s := notifyingStrategy{rebalance.Averagely(), make(chan struct{}, 100)}
	p, err := consumer.NewPush(f.client(), "g", consumer.WithStrategy(s),
		subscribeT(ignore))
	require.NoError(b, err)
	ended := make(chan error, 1)
	go func() { ended <- p.Run(context.Background()) }()
	require.NoError(b, p.Ready(context.Background()))
	<-s.asked
	defer func() {
		require.NoError(b, p.Close(context.Background()))
		require.NoError(b, <-ended)
	}()
	owns := func(n int) {
		var qs []consumer.QueueHealth
		owned := eventually.Within(20*time.Second, eventually.Every(50*time.Millisecond), func() bool {
			qs = p.Health().Queues
			return len(qs) == n && settled(qs)
		})
		require.True(b, owned, "%d queues, want %d", len(qs), n)
	}
	owns(queues)
	turn := func(two bool) {
		<-other
		other <- two
		f.notify("g")
		<-s.asked
	}
	b.Run("still", func(b *testing.B) {
		for b.Loop() {
			turn(false)
		}
	})
	for _, c := range []struct {
		name      string
		two       bool
		had, have int
	}{{"lose", true, queues, queues / 2}, {"gain", false, queues / 2, queues}} {
		b.Run(c.name, func(b *testing.B) {
			var spent time.Duration
			for b.Loop() {
				turn(!c.two)
				owns(c.had)
				from := cpuTime()
				turn(c.two)
				time.Sleep(500 * time.Millisecond) // includes work in the background
				spent += cpuTime() - from
				owns(c.have)
			}
			b.ReportMetric(spent.Seconds()*1e3/float64(b.N), "cpu-ms/op")
		})
	}
}

// settled reports whether all queues are pulled or waiting for their owner.
func settled(qs []consumer.QueueHealth) bool {
	for _, q := range qs {
		if q.State != consumer.StatePulling {
			return false
		}
	}
	return true
}

// BenchmarkIdleQueues reports the memory of a consumer for each queue that waits for messages.
// It includes the offsets that the fake broker keeps.
func BenchmarkIdleQueues(b *testing.B) {
	inUse := func() float64 {
		var m runtime.MemStats
		runtime.GC() // revive:disable-line:call-to-gc garbage must not count
		runtime.ReadMemStats(&m)
		return float64(m.HeapInuse + m.StackInuse)
	}
	for _, queues := range []int{1000, 10_000} {
		b.Run(strconv.Itoa(queues), func(b *testing.B) {
			for b.Loop() {
				f := newFake(b)
				f.topic("T", queues)
				var pulls sync.WaitGroup
				pulls.Add(queues)
				var seen atomic.Int64
				f.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
					if r.Drop(); seen.Add(1) <= int64(queues) {
						pulls.Done()
					}
					return true
				})
				before := inUse()
				c := start(b, newPush(b, f.client(), subscribeT(ignore)))
				pulls.Wait()
				b.ReportMetric((inUse()-before)/float64(queues), "B/queue")
				require.NoError(b, c.stop())
			}
		})
	}
}

// BenchmarkFailingBacklog consumes 20,000 messages that all fail. The broker takes 20 ms to take one back.
func BenchmarkFailingBacklog(b *testing.B) {
	const queues, each = 4, 5000
	for b.Loop() {
		f := newFake(b)
		f.topic("T", queues)
		for q := range queues {
			putMany(f, q, 0, each)
		}
		var back sync.WaitGroup
		back.Add(queues * each)
		f.on(wire.ReqConsumerSendMsgBack, func(r *remoting.Request) bool {
			reply := r.Replier()
			time.AfterFunc(20*time.Millisecond, func() {
				reply.Reply(wire.RespSuccess, "", nil, nil)
				back.Done()
			})
			return true
		})
		began := time.Now()
		fail := func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }
		c := start(b, newPush(b, f.client(rocketmq.WithLogger(slog.New(slog.DiscardHandler))), earliest, subscribeT(fail)))
		back.Wait()
		b.ReportMetric(queues*each/time.Since(began).Seconds(), "msg/s")
		require.NoError(b, c.stop())
	}
}
