package interop

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// A latch holds handlers back.
type latch struct {
	ctx  context.Context
	open func()
}

// latch returns one that opens with the end of the trial at the latest.
func (x *trial) latch() latch {
	ctx, cancel := context.WithCancel(x.ctx)
	return latch{ctx, cancel}
}

func (l latch) wait() { <-l.ctx.Done() }

// stopAndOpen stops a consumer, and opens the latch once it is closing.
func (x *trial) stopAndOpen(health func() consumer.Health, stop func(), l latch) {
	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(stop)
	x.until("the consumer is closing", func() bool {
		return !slices.ContainsFunc(health().Queues, func(q consumer.QueueHealth) bool { return q.State != consumer.StateRevoked })
	})
	l.open()
}

// sendToOneQueue sends messages to the first queue of their topic.
func (x *trial) sendToOneQueue(p *producer.Producer, ms []*rocketmq.Message) {
	if x.d.port == grpcPort {
		p = x.directProducer()
	}
	queues, err := p.Queues(x.ctx, ms[0].Topic)
	x.ok(err)
	for _, m := range ms {
		_, err := p.Send(x.ctx, m, producer.To(queues[0]))
		x.ok(err)
	}
}

// butFirstKey leaves out the messages that have the key of the first one.
func butFirstKey(ms []*rocketmq.Message) []*rocketmq.Message {
	return slices.DeleteFunc(slices.Clone(ms), func(m *rocketmq.Message) bool { return m.ShardingKey == ms[0].ShardingKey })
}

// byKey has seven keys in one queue. Message 0 fails, and 42 hangs until the first member closes.
func (x *trial) byKey() error {
	if x.d.port == grpcPort {
		return x.byKeyWithinPage()
	}
	topic, p := x.topic("FIFO"), x.producer()
	ms := keyed(numbered(topic, 0, 105), 7)
	var calls atomic.Int32
	allKeys, othersDone, closing := x.latch(), x.latch(), x.latch()
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		if calls.Add(1) == 7 {
			allKeys.open()
		}
		allKeys.wait()
		switch string(m.Body) {
		case "0":
			if m.Attempt == 2 {
				othersDone.wait()
			}
			return consumer.RetryAfter(10*time.Millisecond, errFailed)
		case "42":
			closing.wait()
		}
		return nil
	}}
	join := func() (*consumer.Ordered, func()) {
		c, err := consumer.NewOrdered(x.subscriber(), x.name, x.fromFirst(), consumer.WithMaxAttempts(2), in.subscribe(topic, selector.All(), consumer.ByKey()))
		return c, x.start(c, err)
	}
	x.sendToOneQueue(p, ms[:42])
	first, stop := join()
	in.expect(butFirstKey(ms[:42])...)
	othersDone.open()
	in.expect(ms[1:42]...)
	require.Equal(x, []string{"0"}, x.deadLetters(1))

	x.sendToOneQueue(p, ms[42:84])
	in.expect(slices.Concat(ms[1:42], butFirstKey(ms[42:84]))...)
	x.lull() // a busy broker could apply the offset of the last pull after that of Close
	x.stopAndOpen(first.Health, stop, closing)
	require.Equal(x, 83, len(in.all()), "Close fills the gaps")
	_, stop = join()
	x.sendToOneQueue(p, ms[84:])
	in.expect(ms[1:]...)
	stop()
	in.requireOrder()
	require.Equal(x, len(ms)-1, len(in.all()), "nothing is repeated")
	return nil
}

// byKeyWithinPage has seven keys in one queue. Message 0 hangs, and the next one, which the same receive
// brings, must not wait for it.
func (x *trial) byKeyWithinPage() error {
	topic, othersDone := x.topic("FIFO"), x.latch()
	ms := keyed(numbered(topic, 0, 28), 7)
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		if string(m.Body) == "0" {
			othersDone.wait()
		}
		return nil
	}}
	x.sendToOneQueue(x.producer(), ms)
	x.stored(topic, ms...)
	x.keepOrder(x.name, asByKey)
	x.start(consumer.NewOrdered(x.subscriber(), x.name, in.subscribe(topic, selector.All(), consumer.ByKey())))
	x.Cleanup(othersDone.open)
	in.await(ms[1])
	othersDone.open()
	in.expect(ms...)
	in.requireOrder()
	in.requireOnce()
	return nil
}

// popInvisible is short, but leaves a busy machine some seconds to extend it.
const popInvisible = 5 * time.Second

// runPop runs a member of the trial's group. The error is that of Run.
func (x *trial) runPop(cl *rocketmq.Client, opts ...consumer.PopOption) (c *consumer.Pop, stop func(), err error) {
	c, err = consumer.NewPop(cl, x.name, append(opts, x.fromFirst())...)
	x.ok(err)
	stop, err = x.run(c)
	return c, stop, err
}

// popHandlers lets the call for message 0 last until the retry of message 1 has come. That is due
// later than a repetition of message 0 would be.
func (x *trial) popHandlers() error {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 12)
	var longCalls atomic.Int32
	began, retried := x.latch(), x.latch()
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		switch body := string(m.Body); {
		case body == "0":
			longCalls.Add(1)
			began.open()
			retried.wait()
		case body == "1" && m.Attempt == 1:
			began.wait()
			return consumer.RetryAfter(popInvisible+time.Second, errFailed)
		case body == "1":
			retried.open()
		case body == "11":
			return consumer.RetryAfter(time.Second, errFailed)
		}
		return nil
	}}
	_, stop, err := x.runPop(x.subscriber(), consumer.WithInvisible(popInvisible), consumer.WithMaxAttempts(2), in.subscribe(topic, selector.All()))
	if err != nil {
		return err
	}
	x.send(x.producer(), ms...)
	in.expect(ms[:11]...)
	require.Equal(x, []string{"11"}, x.deadLetters(1))
	stop()
	require.EqualValues(x, 1, longCalls.Load(), "the invisible time is extended")
	require.Equal(x, 11, len(in.all()))
	for _, m := range in.all() {
		require.Equal(x, []any{topic, string(m.Body) == "1"}, []any{m.Topic, m.Attempt == 2})
	}
	for letter, err := range x.d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
		x.ok(err)
		require.Equal(x, topic, letter.Topic)
	}
	return nil
}

func (x *trial) popGivesBack() error {
	if _, err := x.givesBack(); err != nil {
		return err
	}
	x.name += "-b"
	x.keepOrder(x.name, asInOrder)
	in, err := x.givesBack(consumer.InOrder())
	x.ok(err)
	in.requireOrder()
	return nil
}

// givesBack closes a member while messages wait for its only handler. The trial ends long before
// they would be visible again by themselves.
func (x *trial) givesBack(opts ...consumer.PopOption) (*inbox, error) {
	topic, closing := x.topic("FIFO"), x.latch()
	ms := keyed(numbered(topic, 0, 42), 7)
	x.sendToOneQueue(x.producer(), ms)
	x.prepared = time.Now()
	var first *consumer.Pop
	var held atomic.Bool
	in := &inbox{x: x, fail: func(*rocketmq.MessageView) error {
		if slices.ContainsFunc(first.Health().Queues, func(q consumer.QueueHealth) bool { return q.Cached > 2 }) {
			held.Store(true)
			closing.wait()
		}
		return nil
	}}
	opts = append(opts, x.fromFirst(), consumer.WithInvisible(time.Hour))
	first, err := consumer.NewPop(x.subscriber(), x.name, append(opts, in.subscribe(topic, selector.All(), consumer.Concurrency(1)))...)
	x.ok(err)
	stop, err := x.run(first)
	if err != nil {
		return nil, err
	}
	x.until("the member has fetched ahead", held.Load)
	x.stopAndOpen(first.Health, stop, closing)
	in.fail = nil
	x.start(consumer.NewPop(x.subscriber(), x.name, append(opts, in.subscribe(topic, selector.All()))...))
	in.expect(ms...)
	require.Equal(x, len(ms), len(in.all()), "what the first member has handled is acknowledged")
	return in, nil
}
