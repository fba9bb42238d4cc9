package interop

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
)

// This file has the trials of batches that fill across queues.

func batchTrials(d *deployment) []namedTrial {
	kinds := []*path{asPush}
	if !d.before5 && (!d.proxied || d.port != remotingPort) {
		kinds = append(kinds, asPop)
	}
	all := []namedTrial{
		{"batches form", kinds, (*trial).formsBatches},
		{"batch is killed", kinds, (*trial).losesNoBatch},
		{"stop does not wait for a batch", kinds, (*trial).stopsBeforeBatchIsFull},
	}
	if d.port == grpcPort {
		all = append(all, namedTrial{"last delivery does not wait for a batch", kinds, (*trial).handlesLastDeliveryAtOnce})
	}
	for _, r := range replacements {
		all = append(all, namedTrial{"batches/" + r.name, kinds, func(x *trial) { x.deploysWithBatches(r) }})
	}
	return all
}

func TestBatchWait(t *testing.T) {
	for _, v := range []variant{plainVariant, proxyVariant, grpcVariant} {
		v.tryAll(t, batchTrials(v.describe(nil)))
	}
}

// inBatches returns the options of members that pass batches of up to 1,000 messages to an inbox, and count their calls.
func (x *trial) inBatches(in *inbox, wait time.Duration) (memberOptions, *atomic.Int32) {
	calls := new(atomic.Int32)
	return memberOptions{
		topic:     x.topic("FIFO"),
		invisible: 10 * time.Second,
		subscribe: []consumer.SubscribeOption{consumer.Batch(1000), consumer.BatchWait(wait)},
		handleBatch: func(_ context.Context, msgs []*rocketmq.MessageView) error {
			calls.Add(1)
			in.add(msgs...)
			return nil
		},
	}, calls
}

// sendSteadily sends one message in each millisecond.
func (x *trial) sendSteadily(ms []*rocketmq.Message) {
	p := x.directProducer()
	queues := x.queues(ms[0].Topic)
	began := time.Now()
	var senders sync.WaitGroup
	n := 8 * len(queues) // so that a slow response does not lower the rate
	for first := range n {
		senders.Go(func() {
			for i := first; i < len(ms); i += n {
				time.Sleep(time.Until(began.Add(time.Duration(i) * time.Millisecond)))
				if _, err := p.Send(x.ctx, ms[i], producer.To(queues[first%len(queues)])); err != nil {
					x.Errorf("%v", err)
					return
				}
			}
		})
	}
	senders.Wait()
}

// formsBatches has 1,000 messages a second on 8 queues.
func (x *trial) formsBatches() {
	in := &inbox{x: x}
	o, calls := x.inBatches(in, time.Second)
	x.resize(o.topic, 8/(len(x.queues(o.topic))/2))
	x.join(in, o)
	ms := published(o.topic, 0, 10_000)
	began := time.Now()
	x.sendSteadily(ms)
	took := time.Since(began)
	in.await(ms...)
	in.requireOnce()
	x.Logf("%d calls; the sends took %s", calls.Load(), took)
	// A busy machine sends more slowly, and each further second is a call.
	require.LessOrEqual(x, int(calls.Load()), 5+int(took.Round(time.Second).Seconds()))
}

// losesNoBatch kills a member that has one batch in a call, and another that is filling.
func (x *trial) losesNoBatch() {
	in := &inbox{x: x}
	o, _ := x.inBatches(in, time.Second)
	called := make(chan struct{}, 100)
	l, dying := x.link(), o
	dying.client = l.options()
	dying.handleBatch = func(ctx context.Context, _ []*rocketmq.MessageView) error {
		called <- struct{}{}
		<-ctx.Done()
		return errFailed
	}
	m := x.joinWith(nil, dying)
	var ms []*rocketmq.Message
	x.publishMore(o.topic, &ms, 100)
	x.until("a call has begun", func() bool { return len(called) > 0 })
	x.publishMore(o.topic, &ms, 100)
	l.CutFor(time.Hour)
	_ = m.kill()
	x.join(in, o)
	in.await(ms...)
}

func (x *trial) stopsBeforeBatchIsFull() {
	in := &inbox{x: x}
	o, calls := x.inBatches(in, time.Hour)
	m := x.join(in, o)
	ms := x.publishMore(o.topic, new([]*rocketmq.Message), 20)
	x.until("the member has the messages", func() bool {
		cached := 0
		for _, q := range m.queues(o.topic) {
			cached += q.Cached
		}
		return cached == len(ms)
	})
	m.stop() // It fails after the drain timeout.
	require.Zero(x, calls.Load())
	o.subscribe = nil
	x.join(in, o)
	in.await(ms...)
	in.requireOnce()
}

// deploysWithBatches replaces a member twice while messages come.
func (x *trial) deploysWithBatches(replace replacement) {
	in := &inbox{x: x}
	o, calls := x.inBatches(in, time.Second)
	join := func() *pathMember { return x.joinWith(nil, o) }
	m := join()
	ms := published(o.topic, 0, 4000)
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { x.sendSteadily(ms) })
	for range 2 {
		before := calls.Load()
		x.until("there is another call", func() bool { return calls.Load() > before || len(in.all()) >= len(ms) })
		m = replace.do(x, m, join)
	}
	in.await(ms...)
	x.lull()
	in.requireOnce()
}

// handlesLastDeliveryAtOnce has a group without retries. If its member died, the proxy would make dead letters of what waits.
func (x *trial) handlesLastDeliveryAtOnce() {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, MaxRetries: new(0)}))
	in := &inbox{x: x}
	o, _ := x.inBatches(in, time.Hour)
	x.join(in, x.acceptingFewRetries(o))
	in.await(x.publishMore(o.topic, new([]*rocketmq.Message), 20)...)
}
