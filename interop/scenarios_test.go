package interop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// A releaseScenario is something that an application does in an ordinary week, rightly or by mistake. It returns what the
// application can observe: an error, nil, or another value.
type releaseScenario struct {
	name string
	run  func(*trial) any
	only func(*deployment) bool // nil: everywhere
}

func atNameServers(d *deployment) bool { return !d.proxied }

var releaseScenarios = slices.Concat(featureScenarios(), []releaseScenario{
	{name: "32 goroutines send", run: (*trial).sendsConcurrently},
	{name: "send to a missing topic", run: sendOne("", nil)},
	{name: "create a topic by sending", run: (*trial).createsBySending},
	{name: "send a sharding key to a NORMAL topic", run: sendOne("NORMAL", func(m *rocketmq.Message) { m.ShardingKey = "k" })},
	{name: "send no sharding key to a FIFO topic", run: sendOne("FIFO", nil)},
	{name: "send a delay to a NORMAL topic", run: sendOne("NORMAL", delayBy(time.Minute))},
	{name: "send no delay to a DELAY topic", run: sendOne("DELAY", nil)},
	{name: "send a delay of 2 days", run: sendOne("DELAY", delayBy(48*time.Hour))},
	{name: "send a delay of 14 days", run: sendOne("DELAY", delayBy(14*24*time.Hour))},
	{name: "send a time that has passed", run: sendOne("DELAY", func(m *rocketmq.Message) { m.Delay = rocketmq.DeliverAt(time.Now().Add(-time.Hour)) })},
	{name: "send the delay level 30", run: sendOne("DELAY", func(m *rocketmq.Message) { m.Delay = rocketmq.DelayLevel(30) })},
	{name: "send a priority to a NORMAL topic", run: sendOne("NORMAL", func(m *rocketmq.Message) { m.Priority = rocketmq.PriorityLevel(1) })},
	{name: "send a lite topic to a NORMAL topic", run: sendOne("NORMAL", func(m *rocketmq.Message) { m.LiteTopic = "chat" })},
	{name: "send a body of 4 MiB", run: sendOne("NORMAL", func(m *rocketmq.Message) { pad(m, rocketmq.MaxBody) })},
	{name: "send a property of 20 KiB", run: sendOne("NORMAL", withProperty(strings.Repeat("x", 20<<10)))},
	{name: "send a property with a line break", run: sendOne("NORMAL", withProperty("a\nb"))},
	{name: "send 200 properties", run: sendOne("NORMAL", withManyProperties)},
	{name: "send a tag with a bar", run: sendOne("NORMAL", func(m *rocketmq.Message) { m.Tag = "a|b" })},
	{name: "send a sharding key of 100 bytes", run: sendOne("FIFO", func(m *rocketmq.Message) { m.ShardingKey = strings.Repeat("k", 100) })},
	{name: "send to a read-only topic", run: (*trial).sendsToReadOnly},
	{name: "send a transaction to a NORMAL topic", run: (*trial).transactsInNormalTopic},
	{name: "send an empty reply", run: (*trial).repliesWithoutBody, only: atNameServers},
	{name: "timers with a sharding key warn", run: (*trial).warnsOfKeyedTimers},
	{name: "the topic for traces exists", run: (*trial).findsTraceTopic, only: atNameServers},
	{name: "create a MIXED topic", run: createWith("message.type", "MIXED"), only: atNameServers},
	{name: "create a PRIORITY topic", run: createWith("message.type", "PRIORITY"), only: atNameServers},
	{name: "create a LITE topic", run: createWith("message.type", "LITE"), only: atNameServers},
	{name: "create a topic with a misspelled type", run: createWith("message.type", "fifo"), only: atNameServers},
	{name: "create a topic with a misspelled attribute", run: createWith("messagetype", "FIFO"), only: atNameServers},
	{name: "create a topic with a retention", run: createWith("reserve.time", "24"), only: atNameServers},
	{name: "describe a topic", run: (*trial).describesTopic, only: atNameServers},
	{name: "make a group FIFO", run: (*trial).makesGroupFIFO, only: atNameServers},
	{name: "subscribe to a missing topic", run: func(x *trial) any { return x.runWithDefaults(asPush, x.name+"-missing", &inbox{x: x}) }},
	{name: "subscribe with SQL", run: (*trial).filtersWithSQL},
	{name: "a handler always fails in Push", run: func(x *trial) any { return x.alwaysFails(asPush) }},
	{name: "a handler always fails in Pop", run: func(x *trial) any { return x.alwaysFails(asPop) }},
	{name: "the Attempt of a dead letter of Push", run: func(x *trial) any { return x.attemptOfDeadLetter(asPush) }},
	{name: "the Attempt of a dead letter of Pop", run: func(x *trial) any { return x.attemptOfDeadLetter(asPop) }},
	{name: "the Attempt of a dead letter of Simple", run: (*trial).attemptOfUnacknowledged},
	{name: "the Attempt of a dead letter beyond the limit of the group", run: (*trial).allowsMoreThanGroup},
	{name: "a restart of Pop uses attempts", run: func(x *trial) any { return x.restartUsesAttempts() }},
	{name: "a restart of InOrder uses attempts", run: (*trial).orderedRestartUsesAttempts},
	{name: "the largest call of Batch(100)", run: (*trial).largestBatch},
	{name: "a handler of a group with a long name fails", run: (*trial).retriesInLongGroup},
	{name: "read the first dead letter", run: (*trial).readsFirstDeadLetter, only: atNameServers},
	{name: "a backlog in Ordered", run: func(x *trial) any { return x.drainsInOrder(asOrdered) }},
	{name: "a backlog in InOrder", run: func(x *trial) any { return x.drainsInOrder(asInOrder) }},
	{name: "a new Push gets earlier messages", run: func(x *trial) any { return x.startsLate(asPush) }},
	{name: "a new Pop gets earlier messages", run: func(x *trial) any { return x.startsLate(asPop) }},
	{name: "reset a running group", run: (*trial).resetsRunningGroup, only: atNameServers},
	{name: "reset a stopped group to now", run: (*trial).resetsToNow, only: atNameServers},
	{name: "a deleted group keeps its offsets", run: (*trial).keepsOffsetsOfDeleted, only: atNameServers},
	{name: "the doctor checks a healthy group", run: (*trial).passesDoctor, only: atNameServers},
})

// featureScenarios returns the features that need no special cluster and no long wait.
func featureScenarios() (all []releaseScenario) {
	for _, f := range features {
		if f.slow || f.alone || strings.HasPrefix(f.row, "`Streams`:") || strings.Contains(f.row, "BatchCQ") {
			continue
		}
		all = append(all, releaseScenario{
			name: f.row,
			run:  func(x *trial) any { return f.check(x) },
			only: func(d *deployment) bool {
				// A proxy does not tell that its brokers lack enableLmq, so a Streams can only warn.
				return f.needs.of(d, nil) && (f.row != asStreams.name || d.port != grpcPort)
			},
		})
	}
	return all
}

// sendOne sends a changed message to a topic of a type, or to none.
func sendOne(kind string, change func(*rocketmq.Message)) func(*trial) any {
	return func(x *trial) any {
		m := numbered(x.name+"-missing", 0, 1)[0]
		if kind != "" {
			m.Topic = x.topic(kind)
		}
		if change != nil {
			change(m)
		}
		return errorOf(x.producer().Send(x.ctx, m))
	}
}

func errorOf[T any](_ T, err error) error { return err }

func delayBy(d time.Duration) func(*rocketmq.Message) {
	return func(m *rocketmq.Message) { m.Delay = rocketmq.DelayFor(d) }
}

func withProperty(value string) func(*rocketmq.Message) {
	return func(m *rocketmq.Message) { m.Properties = map[string]string{"note": value} }
}

func withManyProperties(m *rocketmq.Message) {
	m.Properties = map[string]string{}
	for i := range 200 {
		m.Properties[fmt.Sprint("p", i)] = "x"
	}
}

func createWith(key, value string) func(*trial) any {
	return func(x *trial) any {
		return x.d.admin.CreateTopic(x.ctx, admin.TopicConfig{Name: x.name, Attributes: map[string]string{key: value}})
	}
}

func (x *trial) sendsConcurrently() any {
	topic := x.topic("NORMAL")
	p := x.producer()
	ms := described(numbered(topic, 0, 320))
	var senders sync.WaitGroup
	for part := range slices.Chunk(ms, 10) {
		senders.Go(func() {
			for _, m := range part {
				assert.NoError(x, errorOf(p.Send(x.ctx, m)))
			}
		})
	}
	senders.Wait()
	in := x.stored(topic, ms...)
	in.requireWhole(ms)
	in.requireOnce()
	return nil
}

func (x *trial) sendsToReadOnly() any {
	topic := x.topic("NORMAL")
	x.until("the route has no writable queue", func() bool {
		// A name server can miss a change, and then needs another; see [trial.resize].
		for _, access := range []admin.Access{admin.ReadWrite, admin.ReadOnly} {
			x.ok(x.d.admin.UpdateTopic(x.ctx, topic, admin.TopicChange{Access: access}))
			x.lull()
		}
		return len(x.queues(topic)) == 0
	})
	return errorOf(x.producer(producer.WithTimeout(10*time.Second)).Send(x.ctx, numbered(topic, 0, 1)[0]))
}

func (x *trial) transactsInNormalTopic() any {
	topic := x.topic("NORMAL")
	p := x.transactor(topic, func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
	return errorOf(p.Send(x.ctx, numbered(topic, 0, 1)[0], func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil }))
}

// repliesWithoutBody returns the error of the reply, or else the error of its request.
func (x *trial) repliesWithoutBody() any {
	topic := x.topic("NORMAL")
	cl := x.subscriber()
	replies, err := producer.New(cl, unhurried...)
	x.ok(err)
	waiting, fail := context.WithCancelCause(x.ctx)
	defer fail(nil)
	x.start(consumer.NewPush(cl, x.name, x.fromFirst(), consumer.Subscribe(topic, selector.All(),
		consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			reply, err := rocketmq.NewReply(m, nil)
			if err == nil {
				_, err = replies.Send(ctx, reply)
			}
			if err != nil {
				fail(err)
			}
			return nil
		}))))
	_, err = x.producer().Request(waiting, numbered(topic, 0, 1)[0])
	if err != nil && waiting.Err() != nil {
		return context.Cause(waiting)
	}
	return err
}

func (x *trial) warnsOfKeyedTimers() any {
	var log logMessages
	p, err := producer.New(x.client(append(slices.Clone(x.d.publisher), rocketmq.WithLogger(warningsOf(x, &log)))), unhurried...)
	x.ok(err)
	m := keyed(numbered(x.topic("DELAY"), 0, 1), 1)[0]
	m.Delay = rocketmq.DelayFor(time.Minute)
	if _, err := p.Send(x.ctx, m); err != nil {
		return err
	}
	return log.has("DelayLevel")
}

func (x *trial) findsTraceTopic() any { return errorOf(x.d.admin.Route(x.ctx, "RMQ_SYS_TRACE_TOPIC")) }

func (x *trial) describesTopic() any { return errorOf(x.d.admin.Topic(x.ctx, x.topic("NORMAL"))) }

func (x *trial) makesGroupFIFO() any {
	if err := x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Ordered: new(true)}); err != nil {
		return err
	}
	g, err := x.d.admin.Group(x.ctx, x.name)
	x.ok(err)
	return g.Ordered
}

func (x *trial) filtersWithSQL() any {
	topic := x.topic("NORMAL")
	in := &inbox{x: x}
	c, err := consumer.NewPush(x.subscriber(), x.name, in.subscribe(topic, selector.SQL("n = 7")))
	x.ok(err)
	if _, err := x.run(c); err != nil {
		return err
	}
	ms := described(numbered(topic, 0, 8))
	x.send(x.producer(), ms...)
	in.expect(ms[7])
	return nil
}

func (x *trial) createsBySending() any {
	return errorOf(x.producer(producer.WithAutoCreate(1)).Send(x.ctx, numbered(x.name+"-new", 0, 1)[0]))
}

// runWithDefaults runs a consumer without options.
func (x *trial) runWithDefaults(kind *path, topic string, in *inbox) error {
	x.keepOrder(x.name, kind)
	subscription := in.subscribe(topic, selector.All())
	var c runner
	var err error
	switch kind {
	case asPush:
		c, err = consumer.NewPush(x.subscriber(), x.name, subscription)
	case asOrdered:
		c, err = consumer.NewOrdered(x.subscriber(), x.name, subscription)
	case asPop:
		c, err = consumer.NewPop(x.subscriber(), x.name, subscription)
	case asInOrder:
		c, err = consumer.NewPop(x.subscriber(), x.name, subscription, consumer.InOrder())
	}
	if err != nil {
		return err
	}
	return errorOf(x.run(c))
}

func (x *trial) alwaysFails(kind *path) any {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, MaxRetries: new(2)}))
	topic := x.topic("NORMAL")
	var calls atomic.Int32
	in := &inbox{x: x, fail: func(*rocketmq.MessageView) error {
		calls.Add(1)
		return consumer.RetryAfter(time.Second, errFailed)
	}}
	if err := x.runWithDefaults(kind, topic, in); err != nil {
		return err
	}
	x.send(x.producer(), numbered(topic, 0, 1)...)
	x.deadLetters(1)
	return fmt.Sprint(calls.Load(), " calls")
}

func (x *trial) attemptOfDeadLetter(kind *path) any {
	if err, failed := x.alwaysFails(kind).(error); failed {
		return err
	}
	return x.letters()[0].Attempt
}

// allowsMoreThanGroup fails a message in a Pop that has four attempts, while its group has two.
func (x *trial) allowsMoreThanGroup() any {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, MaxRetries: new(1)}))
	topic := x.topic("NORMAL")
	var calls atomic.Int32
	in := &inbox{x: x, fail: func(*rocketmq.MessageView) error {
		calls.Add(1)
		return consumer.RetryAfter(time.Second, errFailed)
	}}
	c, err := consumer.NewPop(x.subscriber(), x.name, consumer.WithMaxAttempts(4), in.subscribe(topic, selector.All()))
	x.ok(err)
	if _, err := x.run(c); err != nil {
		return err
	}
	x.send(x.producer(), numbered(topic, 0, 1)...)
	x.deadLetters(1)
	return fmt.Sprint(x.letters()[0].Attempt, " after ", calls.Load(), " calls")
}

// attemptOfUnacknowledged lets the invisible time of a message run out until it is a dead letter.
func (x *trial) attemptOfUnacknowledged() any {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, MaxRetries: new(1)}))
	topic := x.topic("NORMAL")
	x.send(x.producer(), numbered(topic, 0, 1)...)
	c, err := consumer.NewSimple(x.subscriber(), x.name, x.fromFirst(), consumer.FromTopic(topic, selector.All()))
	if err != nil {
		return err
	}
	receiving, stop := context.WithCancelCause(x.ctx)
	var receiver sync.WaitGroup
	defer receiver.Wait()
	defer stop(nil)
	receiver.Go(func() {
		for receiving.Err() == nil {
			if _, err := c.Receive(receiving, 1, 10*time.Second); err != nil {
				stop(err)
			}
		}
	})
	x.until("the dead letter is stored", func() bool { return receiving.Err() != nil || len(x.letters()) > 0 })
	if err := context.Cause(receiving); err != nil {
		return err
	}
	return x.letters()[0].Attempt
}

// restartUsesAttempts reports whether messages that a member gives back come with a higher Attempt.
func (x *trial) restartUsesAttempts(opts ...consumer.PopOption) any {
	in, err := x.givesBack(opts...)
	if err != nil {
		return err
	}
	return slices.ContainsFunc(in.all(), func(m *rocketmq.MessageView) bool { return m.Attempt > 1 })
}

func (x *trial) orderedRestartUsesAttempts() any {
	x.keepOrder(x.name, asInOrder)
	return x.restartUsesAttempts(consumer.InOrder())
}

// largestBatch returns the most messages that one call gets from a backlog in one queue.
func (x *trial) largestBatch() any {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 250)
	x.sendToOneQueue(x.producer(), ms)
	x.stored(topic, ms...)
	in := &inbox{x: x}
	var mu sync.Mutex // guards largest
	largest := 0
	handle := consumer.HandlerFunc(func(_ context.Context, batch []*rocketmq.MessageView) error {
		mu.Lock()
		defer mu.Unlock()
		largest = max(largest, len(batch))
		in.add(batch...)
		return nil
	})
	stop := x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), consumer.Subscribe(topic, selector.All(), handle, consumer.Batch(100))))
	in.await(ms...)
	stop()
	return largest
}

// retriesInLongGroup uses the longest name that the SDK takes.
func (x *trial) retriesInLongGroup() any {
	topic := x.topic("NORMAL")
	x.name += strings.Repeat("g", 120-len(x.name))
	in := &inbox{x: x, fail: failsOnce("0")}
	if err := x.runWithDefaults(asPush, topic, in); err != nil {
		return err
	}
	m := numbered(topic, 0, 1)[0]
	x.send(x.producer(), m)
	in.expect(m)
	return nil
}

func (x *trial) readsFirstDeadLetter() (outcome any) {
	topic := x.topic("NORMAL")
	x.ok(x.runWithDefaults(asPush, topic, &inbox{x: x, fail: func(*rocketmq.MessageView) error { return consumer.DeadLetter(errFailed) }}))
	x.send(x.producer(), numbered(topic, 0, 1)...)
	x.until("the dead letter is stored", func() (found bool) {
		for _, err := range x.d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
			outcome = err
			found = !errors.Is(err, rocketmq.ErrNotFound)
		}
		return found
	})
	return outcome
}

func (x *trial) drainsInOrder(kind *path) any {
	topic := x.topic("FIFO")
	ms := keyed(numbered(topic, 0, 150), 2)
	x.send(x.directProducer(), ms...)
	in := &inbox{x: x}
	if err := x.runWithDefaults(kind, topic, in); err != nil {
		return err
	}
	in.expect(ms...)
	in.requireOnce()
	in.requireOrder()
	return nil
}

// startsLate returns how many of the messages from before its start a new group gets.
func (x *trial) startsLate(kind *path) any {
	topic := x.topic("FIFO")
	x.name += "-new"
	ms := keyed(numbered(topic, 0, 6), 1)
	x.send(x.directProducer(), ms[:5]...)
	x.stored(topic, ms[:5]...)
	in := &inbox{x: x}
	if err := x.runWithDefaults(kind, topic, in); err != nil {
		return err
	}
	x.send(x.directProducer(), ms[5])
	in.await(ms[5])
	x.lull()
	return fmt.Sprint(len(in.labels())-1, " of 5")
}

// caughtUp returns a running Push that has committed some messages.
func (x *trial) caughtUp() (*inbox, []*rocketmq.Message) {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 4)
	in := x.receive(topic)
	x.send(x.producer(), ms...)
	x.until("the offsets are committed", func() bool { return x.committed(topic) == len(ms) })
	return in, ms
}

func (x *trial) resetsRunningGroup() any {
	in, ms := x.caughtUp()
	in.clear()
	if _, err := x.d.admin.ResetOffset(x.ctx, x.name, ms[0].Topic, rocketmq.Earliest()); err != nil {
		return err
	}
	in.expect(ms...)
	return nil
}

// resetStopped moves a group without members in a topic of four messages, and returns that topic.
func (x *trial) resetStopped(to func() rocketmq.Position) string {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 4)
	x.send(x.producer(), ms...)
	x.stored(topic, ms...)
	x.name += "-stopped"
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name}))
	x.ok(errorOf(x.d.admin.ResetOffset(x.ctx, x.name, topic, to())))
	return topic
}

func (x *trial) resetsToNow() any {
	topic := x.resetStopped(func() rocketmq.Position { return rocketmq.AtTime(time.Now().Add(time.Second)) })
	require.Equal(x, 4, x.committed(topic))
	return nil
}

func (x *trial) keepsOffsetsOfDeleted() any {
	topic := x.resetStopped(rocketmq.Latest)
	x.ok(x.d.admin.DeleteGroup(x.ctx, x.name))
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name}))
	return x.committed(topic) > 0
}

func (x *trial) passesDoctor() any {
	x.caughtUp()
	report, err := doctor.Check(x.ctx, x.client(x.d.direct), doctor.Options{Group: x.name, StuckAfter: doctor.DefaultStuckAfter})
	x.ok(err)
	require.Empty(x, report.Unchecked)
	for _, f := range report.Findings {
		require.Empty(x, f.Group, f.Problem)
	}
	return nil
}
