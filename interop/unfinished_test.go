package interop

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// This file has the trials in which a queue changes its owner while some of its messages are unfinished, and later ones are done.

// A replacement gives the queues of a member to a new one, which it returns.
type replacement struct {
	name string
	do   func(x *trial, old *pathMember, join func() *pathMember) *pathMember
}

var replacements = []replacement{
	{"stop first", func(x *trial, old *pathMember, join func() *pathMember) *pathMember {
		_ = old.Close(x.unbounded()) // It reports a call that hangs.
		return join()
	}},
	{"start first", func(x *trial, old *pathMember, join func() *pathMember) *pathMember {
		next := join()
		time.Sleep(8 * time.Second) // in which half of the queues move, even with a call that hangs
		_ = old.Close(x.unbounded())
		return next
	}},
}

// unbounded returns a context with which Close goes by the drain timeout.
func (x *trial) unbounded() context.Context { return context.WithoutCancel(x.ctx) }

// joinWith runs a member whose Close may fail, and waits until it is ready.
func (x *trial) joinWith(handle func(context.Context, *rocketmq.MessageView) error, o memberOptions) *pathMember {
	m := x.member(handle, o)
	x.runUnchecked(m)
	return m
}

// deploysWhilePostponed replaces a member twice while 15 of 315 messages are postponed.
func (x *trial) deploysWhilePostponed(replace replacement) {
	in := &inbox{x: x}
	var outage atomic.Bool
	outage.Store(true)
	waits := func(n int) bool { return n%21 == 0 }
	handle := func(ctx context.Context, m *rocketmq.MessageView) error {
		if waits(numberOf(m.Body)) && outage.Load() {
			return consumer.Postpone(200*time.Millisecond, errFailed)
		}
		return in.handle(ctx, m)
	}
	o := memberOptions{topic: x.topic("FIFO"), concurrency: 40}
	join := func() *pathMember { return x.joinWith(handle, o) }
	m := join()
	ms := published(o.topic, 0, 315)
	var passing []*rocketmq.Message
	for n, msg := range ms {
		if msg.ShardingKey = "key-" + strconv.Itoa(n); !waits(n) {
			passing = append(passing, msg)
		}
	}
	x.publish(ms)
	in.await(passing...)
	for range 2 {
		m = replace.do(x, m, join)
		x.lull()
	}
	outage.Store(false)
	in.expect(ms...)
	x.lull()
	in.requireOnce()
	for _, v := range in.all() {
		if !x.d.usesGRPC(x.path) { // Giving back counts there.
			require.Equal(x, 1, v.Attempt)
		}
	}
}

// deploysWithRetriesOfTwoTopics replaces a member whose retry queue has finished messages of a quick topic behind those of a slow one.
func (x *trial) deploysWithRetriesOfTwoTopics(replace replacement) {
	slowIn, quickIn := &inbox{x: x}, &inbox{x: x}
	var hurry atomic.Bool
	var failed atomic.Int32
	failsOnce := func(in *inbox) func(context.Context, *rocketmq.MessageView) error {
		return func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Attempt == 1 {
				failed.Add(1)
				return consumer.RetryAfter(time.Second, errFailed)
			}
			if in == slowIn && !hurry.Load() {
				time.Sleep(time.Second)
			}
			return in.handle(ctx, m)
		}
	}
	quickTopic := x.topic("FIFO")
	o := memberOptions{topic: x.topic("FIFO"), concurrency: 1}
	o.more = []any{consumer.Subscribe(quickTopic, selector.All(), consumer.Each(failsOnce(quickIn)))}
	join := func() *pathMember { return x.joinWith(failsOnce(slowIn), o) }
	m := join()
	slow, quick := published(o.topic, 0, 60), published(quickTopic, 0, 150)
	x.publish(slow)
	x.until("the slow topic's messages have failed", func() bool { return int(failed.Load()) == len(slow) })
	x.publish(quick)
	quickIn.await(quick...)
	require.Less(x, len(slowIn.all()), len(slow), "retries of the slow topic are unfinished")
	replace.do(x, m, join)
	hurry.Store(true)
	slowIn.expect(slow...)
	x.lull()
	slowIn.requireOnce()
	quickIn.requireOnce()
}

// deploysWithHangingCall replaces a member in which the first call of each queue hangs past the drain timeout.
func (x *trial) deploysWithHangingCall(replace replacement) {
	in, release := &inbox{x: x}, x.latch()
	defer release.open()
	o := memberOptions{topic: x.topic("FIFO"), concurrency: 40, more: []any{consumer.WithDrainTimeout(2 * time.Second)}}
	queues := len(x.queues(o.topic))
	m := x.joinWith(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) < queues {
			<-release.ctx.Done()
			return errFailed
		}
		return in.handle(ctx, m)
	}, o)
	ms := published(o.topic, 0, queues+1000)
	for n, msg := range ms {
		msg.ShardingKey = "key-" + strconv.Itoa(n)
	}
	x.publish(ms)
	in.await(ms[queues:]...)
	replace.do(x, m, func() *pathMember { return x.joinWith(in.handle, o) })
	in.expect(ms...)
	x.lull()
	in.requireOnce()
}

// A namedTrial is a trial for some kinds of consumer.
type namedTrial struct {
	name  string
	kinds []*path
	run   func(*trial)
}

func deploymentTrials(d *deployment) (all []namedTrial) {
	overtaking := []*path{asPush, asByKey}
	if d.port == grpcPort {
		overtaking = overtaking[:1] // An ordered POP repeats all messages after an unfinished one.
	}
	for _, r := range replacements {
		all = append(all,
			namedTrial{"postponed/" + r.name, overtaking, func(x *trial) { x.deploysWhilePostponed(r) }},
			namedTrial{"two topics/" + r.name, []*path{asPush}, func(x *trial) { x.deploysWithRetriesOfTwoTopics(r) }},
			namedTrial{"hanging/" + r.name, overtaking, func(x *trial) { x.deploysWithHangingCall(r) }})
	}
	return all
}

// tryAll runs trials in virtual time.
func (v variant) tryAll(t *testing.T, trials []namedTrial, more ...testbroker.Option) {
	for _, try := range trials {
		for _, kind := range try.kinds {
			v.inBubble(t, try.name+"/"+testName(kind.name), more, func(t *testing.T, d *deployment) {
				t.Cleanup(func() { time.Sleep(time.Second) }) // for the calls of members that were killed
				x := newTrial(t, d)
				x.path = kind
				try.run(x)
			})
		}
	}
}

func TestDeploymentWithUnfinishedMessagesRepeatsNothing(t *testing.T) {
	for _, v := range []variant{plainVariant, leastRightsVariant, proxyVariant, grpcVariant} {
		v.tryAll(t, deploymentTrials(v.describe(nil)))
	}
}

// stopsWithGaps stops a member that has finished all of 40 messages but the first of each queue.
func (x *trial) stopsWithGaps(in *inbox, o memberOptions) (ms []*rocketmq.Message) {
	m := x.joinWith(func(ctx context.Context, m *rocketmq.MessageView) error {
		if m.Offset == 0 {
			return consumer.Postpone(time.Second, errFailed)
		}
		return in.handle(ctx, m)
	}, o)
	x.publishMore(o.topic, &ms, 40)
	in.await(ms[len(x.queues(o.topic)):]...)
	x.ok(m.Close(x.ctx))
	in.clear()
	return ms
}

func TestResetBringsFinishedMessagesBack(t *testing.T) {
	plainVariant.tryAll(t, []namedTrial{{"stopped", []*path{asPush}, func(x *trial) {
		o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
		ms := x.stopsWithGaps(in, o)
		_, err := x.d.admin.ResetOffset(x.ctx, x.name, o.topic, rocketmq.Earliest())
		x.ok(err)
		x.join(in, o)
		in.expect(ms...)
	}}, {"after the list has served", []*path{asPush}, func(x *trial) {
		o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
		ms := x.stopsWithGaps(in, o)
		m := x.join(in, o)
		in.expect(ms[:len(x.queues(o.topic))]...)
		m.stop()
		in.clear()
		for _, q := range x.queues(o.topic) { // as a tool that knows no lists
			fields := map[string]string{"consumerGroup": x.name, "topic": o.topic, "queueId": strconv.Itoa(q.ID), "commitOffset": "0"}
			_, err := x.d.admin.Do(x.ctx, q.Broker, admin.Request{Code: wire.ReqUpdateConsumerOffset, Fields: fields})
			x.ok(err)
		}
		x.join(in, o)
		in.expect(ms...)
	}}, {"by a commit", []*path{asPush}, func(x *trial) {
		o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
		ms := x.stopsWithGaps(in, o)
		pull, err := consumer.NewPull(x.subscriber(), x.name)
		x.ok(err)
		for _, q := range x.queues(o.topic) {
			x.ok(pull.Commit(x.ctx, q, 0))
		}
		x.join(in, o)
		in.expect(ms...)
	}}, {"another filter", []*path{asPush}, func(x *trial) {
		o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
		ms := x.stopsWithGaps(in, o)
		o.filter = selector.SQL("absent IS NULL")
		x.join(in, o)
		in.expect(ms...)
	}}})
}

func TestFinishedListDoesNotApplyToOtherMessages(t *testing.T) {
	dir := t.TempDir()
	plainVariant.tryAll(t, []namedTrial{{"lost messages", []*path{asPush}, func(x *trial) {
		b := bundledProcess(x.d.cluster, dir)
		o, in := memberOptions{topic: x.name + "-topic"}, &inbox{x: x}
		x.createTopicAt(b.name, o.topic)
		x.stopsWithGaps(in, o)
		time.Sleep(offsetsSaved)
		x.loseLogFrom(b, 0)
		x.awaitBroker(o.topic, b.name, true)
		require.Zero(x, x.ends(o.topic))
		replacing := x.publishMore(o.topic, new([]*rocketmq.Message), 60)
		x.join(in, o)
		in.expect(replacing...)
	}}}, testbroker.Dir(dir))
}
