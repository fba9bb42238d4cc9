package interop

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// This file has the trials in which a group with default options must not skip a message.

// tagged sends n more messages with one tag.
func (x *trial) tagged(topic string, sent *[]*rocketmq.Message, tag string, n int) []*rocketmq.Message {
	ms := published(topic, len(*sent), len(*sent)+n)
	for _, m := range ms {
		m.Tag = tag
	}
	x.publish(ms)
	*sent = append(*sent, ms...)
	return ms
}

// A filterChange is a deployment whose new members select refunds, too, or no longer.
type filterChange struct {
	name     string
	old, new selector.Expr
}

var filterChanges = []filterChange{
	{"wider", selector.Tags("paid"), selector.Tags("paid", "refunded")},
	{"no filter", selector.Tags("paid"), selector.All()},
	{"narrower", selector.Tags("paid", "refunded"), selector.Tags("paid")},
	{"wider in SQL", selector.SQL("TAGS = 'paid'"), selector.SQL("TAGS IN ('paid', 'refunded')")},
}

// changesFilter sends refunds while an old and a new member run. The member that does not want them stops afterwards.
func (x *trial) changesFilter(change filterChange) {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	var sent []*rocketmq.Message
	var strays atomic.Int32
	join := func(filter selector.Expr, wantsRefunds bool) (stop func()) {
		handle := func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Tag == "refunded" && !wantsRefunds {
				strays.Add(1)
			}
			return in.handle(ctx, m)
		}
		return x.start(x.member(handle, memberOptions{topic: topic, filter: filter}), nil)
	}
	narrows := change.name == "narrower"
	stop := join(change.old, narrows)
	in.expect(x.tagged(topic, &sent, "paid", 8)...)
	if stopNew := join(change.new, !narrows); narrows {
		stop = stopNew
	}
	x.awaitNotice()
	x.tagged(topic, &sent, "refunded", 40)
	x.tagged(topic, &sent, "paid", 16) // These wake the pulls that brokers hold.
	time.Sleep(3 * time.Second)
	stop()
	in.expect(sent...)
	require.Zero(x, strays.Load(), "a handler has got messages that its filter does not select")
}

// awaitNotice waits until the members have noticed a Simple behind a proxy. Other consumers do that before they are ready.
func (x *trial) awaitNotice() {
	if x.path == asSimple && x.d.port == sharedPort {
		time.Sleep(7 * time.Second)
	}
}

// goesOnDuringDeployment checks that an old member keeps working as long as nothing is sent for the new filter.
func (x *trial) goesOnDuringDeployment() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	var sent []*rocketmq.Message
	x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid")})
	x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid", "refunded")})
	x.tagged(topic, &sent, "created", 16)
	in.expect(x.tagged(topic, &sent, "paid", 40)...)
}

// rollsBackFilter takes a wider member away again. The others must not wait for it, nor must those that join later.
func (x *trial) rollsBackFilter() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	narrow := memberOptions{topic: topic, filter: selector.Tags("paid")}
	var sent []*rocketmq.Message
	x.join(in, narrow)
	canary := x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid", "refunded")})
	in.expect(x.tagged(topic, &sent, "paid", 16)...)
	canary.stop()
	for range 2 {
		in.clear()
		x.tagged(topic, &sent, "refunded", 16)
		in.expect(x.tagged(topic, &sent, "paid", 16)...)
		x.join(in, narrow)
	}
}

// scalesDuringCanary starts further old members beside a new one. At a proxy, each hides the wider filter from the next.
func (x *trial) scalesDuringCanary() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	narrow := memberOptions{topic: topic, filter: selector.Tags("paid")}
	var sent []*rocketmq.Message
	old := []*pathMember{x.join(in, narrow)}
	x.join(in, memberOptions{topic: topic})
	old = append(old, x.join(in, narrow), x.join(in, narrow))
	x.tagged(topic, &sent, "refunded", 40)
	x.tagged(topic, &sent, "paid", 16)
	time.Sleep(3 * time.Second)
	for _, m := range old {
		m.stop()
	}
	in.expect(sent...)
}

// rollsBackAfterScaling takes the new member away after another old one has joined. The old ones must not wait for each other.
func (x *trial) rollsBackAfterScaling() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	narrow := memberOptions{topic: topic, filter: selector.Tags("paid")}
	var sent []*rocketmq.Message
	x.join(in, narrow)
	canary := x.join(in, memberOptions{topic: topic})
	x.join(in, narrow)
	time.Sleep(5 * time.Second)
	canary.stop()
	x.tagged(topic, &sent, "refunded", 16)
	in.expect(x.tagged(topic, &sent, "paid", 16)...)
}

// waitsForSilentMember starts a narrow member beside a wide one that never renews its subscription, like other clients.
func (x *trial) waitsForSilentMember() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	var sent []*rocketmq.Message
	x.join(in, memberOptions{topic: topic})
	heartbeats := x.d.cluster.On(testbroker.Heartbeat).Server("proxy").Where(func(c *testbroker.Call) bool {
		return !bytes.Contains(c.Body(), []byte("paid"))
	}).Hold()
	narrow := x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid")})
	time.Sleep(20 * time.Second)
	x.tagged(topic, &sent, "refunded", 40)
	x.tagged(topic, &sent, "paid", 16)
	time.Sleep(3 * time.Second)
	heartbeats.Release()
	narrow.stop()
	in.expect(sent...)
}

// leavesRetriesToOthers fails each refund once. Retries are not filtered, so the old member gets some of them.
func (x *trial) leavesRetriesToOthers() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	var sent []*rocketmq.Message
	failed := &inbox{x: x}
	failOnce := func(ctx context.Context, m *rocketmq.MessageView) error {
		if m.Attempt == 1 {
			failed.add(m)
			return consumer.RetryAfter(5*time.Second, errFailed)
		}
		return in.handle(ctx, m)
	}
	x.start(x.member(failOnce, memberOptions{topic: topic, filter: selector.Tags("paid", "refunded")}), nil)
	failed.expect(x.tagged(topic, &sent, "refunded", 16)...)
	ignore := func(context.Context, *rocketmq.MessageView) error { return nil } // as event.IgnoreOthers does
	stop := x.start(x.member(ignore, memberOptions{topic: topic, filter: selector.Tags("paid")}), nil)
	time.Sleep(10 * time.Second)
	stop()
	in.expect(sent...)
}

func TestFilterChangesInDeployment(t *testing.T) {
	for _, v := range []variant{plainVariant, proxyVariant, bothVariant} {
		for _, kind := range []*path{asPush, asOrdered, asLitePull, asPop, asSimple} {
			if documented(t, kind.name, v.column) == refused || v.name == bothVariant.name && kind != asPop {
				continue // The bundled proxy lists no gRPC sessions, so only Apache's can show a Simple.
			}
			try := func(name string, check func(*trial)) {
				v.inBubble(t, testName(kind.name)+"/"+name, nil, func(t *testing.T, d *deployment) {
					d.subscriber = d.operator // Comparing filters takes Get for the group.
					x := newTrial(t, d)
					x.path = kind
					check(x)
				})
			}
			for _, change := range filterChanges {
				try(change.name, func(x *trial) { x.changesFilter(change) })
			}
			try("no new messages", (*trial).goesOnDuringDeployment)
			try("rolled back", (*trial).rollsBackFilter)
			try("scaled", (*trial).scalesDuringCanary)
			try("scaled and rolled back", (*trial).rollsBackAfterScaling)
			if kind == asPush {
				try("retries", (*trial).leavesRetriesToOthers)
			}
		}
	}
}

func TestFilterChangesWhileTheBrokerIsSlowToListTheGroup(t *testing.T) {
	for _, kind := range []*path{asPush, asOrdered} {
		plainVariant.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = kind
			topic, in := x.topic("FIFO"), &inbox{x: x}
			var sent []*rocketmq.Message
			old := x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid")})
			in.expect(x.tagged(topic, &sent, "paid", 8)...)
			d.cluster.On(testbroker.Op(wire.ReqGetConsumerConnectionList)).Delay(2 * time.Second)
			x.join(in, memberOptions{topic: topic})
			x.tagged(topic, &sent, "refunded", 40)
			x.tagged(topic, &sent, "paid", 16)
			time.Sleep(10 * time.Second)
			old.stop()
			in.expect(sent...)
		})
	}
}

func TestFilterChangesJustBeforeABrokerRestarts(t *testing.T) {
	for _, kind := range []*path{asPush, asLitePull} {
		plainVariant.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = kind
			topic, in, slow := x.name+"-topic", &inbox{x: x}, x.link()
			x.createTopicAt("broker-a", topic)
			old := x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid")})
			x.join(in, memberOptions{topic: topic, client: slow.options()})
			time.Sleep(time.Second)
			refunds := x.tagged(topic, new([]*rocketmq.Message), "refunded", 8) // They end no pull of the old member.
			d.cluster.Kill("broker-a")
			slow.CutFor(4 * time.Second)
			time.Sleep(2 * time.Second)
			d.cluster.Restart("broker-a")
			time.Sleep(10 * time.Second)
			old.stop()
			in.await(refunds...)
		})
	}
}

func TestNarrowMemberJoinsBesideOneThatDoesNotRespond(t *testing.T) {
	for _, kind := range []*path{asPush, asPop, asSimple} {
		plainVariant.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = kind
			topic, in := x.topic("FIFO"), &inbox{x: x}
			x.join(in, memberOptions{topic: topic})
			d.cluster.On(testbroker.Op(wire.ReqGetConsumerRunningInfo)).Drop()
			narrow := x.join(in, memberOptions{topic: topic, filter: selector.Tags("paid")})
			var sent []*rocketmq.Message
			x.tagged(topic, &sent, "refunded", 40)
			x.tagged(topic, &sent, "paid", 16)
			time.Sleep(5 * time.Second)
			narrow.stop()
			in.await(sent...)
		})
	}
}

func TestProxiedMemberWaitsForOneThatDoesNotRenew(t *testing.T) {
	for _, kind := range []*path{asPush, asOrdered} {
		proxyVariant.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
			d.subscriber = d.operator
			x := newTrial(t, d)
			x.path = kind
			x.waitsForSilentMember()
		})
	}
}

func TestLateSubscriptionSkipsNothingBehindAProxy(t *testing.T) {
	proxyVariant.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) {
		d.subscriber = d.operator
		x := newTrial(t, d)
		x.path = asPush
		topic, in := x.topic("FIFO"), &inbox{x: x}
		var sent []*rocketmq.Message
		x.join(in, memberOptions{topic: topic})
		late, err := consumer.NewPush(x.client(d.subscriber), x.name)
		x.ok(err)
		ended := make(chan error, 1)
		go func() { ended <- late.Run(x.ctx) }()
		x.ok(late.Ready(x.ctx))
		x.ok(late.Subscribe(topic, selector.Tags("paid"), consumer.Each(in.handle)))
		x.ok(late.Ready(x.ctx))
		time.Sleep(2 * time.Second) // The other member has given up its queues by then.
		x.tagged(topic, &sent, "refunded", 40)
		x.tagged(topic, &sent, "paid", 16)
		time.Sleep(3 * time.Second)
		x.ok(late.Close(x.ctx))
		x.ok(<-ended)
		in.expect(sent...)
	})
}

// Behind a proxy, Apache's broker leaves the retries of POP out of a group's lag metric once the group has pulled.
func TestPopBehindAProxyPullsOnlyRetriesThatExist(t *testing.T) {
	bothVariant.inBubble(t, "Pop", nil, func(t *testing.T, d *deployment) {
		d.subscriber = d.operator
		x := newTrial(t, d)
		x.path = asPop
		topic, in := x.topic("FIFO"), &inbox{x: x}
		x.join(in, memberOptions{topic: topic})
		time.Sleep(time.Second)
		pulls := d.cluster.On(testbroker.PullMessage).Optional().Observe(func(*testbroker.Call) {})
		in.expect(x.tagged(topic, new([]*rocketmq.Message), "paid", 8)...)
		time.Sleep(time.Minute)
		require.Zero(t, pulls.Hits())
	})
}

// readsOldTopic starts a group after the messages of its topic have left the brokers' memory.
func (x *trial) readsOldTopic() {
	o, ms := x.backlog(40)
	o.from = rocketmq.Position{}
	if x.d.cluster != nil {
		x.d.cluster.EvictFromMemory()
	}
	if x.d.port == grpcPort {
		x.keepOrder(x.name, x.path)
		x.ok(x.d.admin.StartGroup(x.ctx, x.name, o.topic))
	}
	in := &inbox{x: x}
	x.join(in, o)
	in.expect(ms...)
}

func TestNewGroupReadsAnOldTopic(t *testing.T) {
	for _, v := range []variant{plainVariant, leastRightsVariant, bothVariant, grpcVariant} {
		for _, kind := range []*path{asPush, asOrdered, asLitePull, asPop, asInOrder, asSimple} {
			if documented(t, kind.name, v.column) == refused {
				continue
			}
			v.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = kind
				x.readsOldTopic()
			})
		}
	}
}

// outlivesItsTopic deletes a topic and creates it again under a running member. The new topic gets n messages; the old one had 40.
func (x *trial) outlivesItsTopic(n int) {
	o, in := memberOptions{topic: x.name + "-topic"}, &inbox{x: x}
	x.createTopicAt("broker-a", o.topic)
	x.join(in, o)
	in.expect(x.publishMore(o.topic, new([]*rocketmq.Message), 40)...)
	in.clear()
	time.Sleep(2 * time.Second)
	x.recreate(o.topic)
	in.await(x.publishMore(o.topic, new([]*rocketmq.Message), n)...)
	if x.path != asPush {
		in.requireOnce()
	}
}

// recreate does what mqadmin does, so that no client of the trial learns of it.
func (x *trial) recreate(topic string) {
	_, err := x.d.admin.Do(x.ctx, "broker-a", admin.Request{Code: wire.ReqDeleteTopicInBroker, Fields: map[string]string{"topic": topic}})
	x.ok(err)
	x.createTopicAt("broker-a", topic)
}

// Apache's brokers go on holding the pulls of a topic that is deleted. The bundled broker ends them, unless a rule holds them.
func TestTopicIsCreatedAgainWhilePullsAreHeld(t *testing.T) {
	for _, v := range []variant{plainVariant, leastRightsVariant, proxyVariant} {
		for _, kind := range []*path{asPush, asOrdered, asLitePull} {
			for name, n := range map[string]int{"longer": 50, "as long": 40} {
				v.inBubble(t, testName(kind.name)+"/"+name, nil, func(t *testing.T, d *deployment) {
					x := newTrial(t, d)
					x.path = kind
					d.cluster.On(testbroker.PullMessage).Where(func(c *testbroker.Call) bool {
						offset, _ := c.Field("queueOffset")
						wait, _ := c.Field("suspendTimeoutMillis")
						return offset == "20" && wait != "0"
					}).Times(2).Delay(10 * time.Second)
					x.outlivesItsTopic(n)
				})
			}
		}
	}
}

// keepsQueuesThatComeBack lets a second member come and go while the first has a long call in each queue.
func (x *trial) keepsQueuesThatComeBack() {
	topic, release := x.topic("FIFO"), x.latch()
	var sent []*rocketmq.Message
	in, busy := &inbox{x: x}, &inbox{x: x}
	handle := func(ctx context.Context, m *rocketmq.MessageView) error {
		if m.Tag == "slow" {
			busy.add(m)
			release.wait()
		}
		return in.handle(ctx, m)
	}
	x.start(x.member(handle, memberOptions{topic: topic, concurrency: 20}), nil)
	queues := x.queues(topic)
	sendToEach := func(tag string) []*rocketmq.Message {
		ms := numbered(topic, len(sent), len(sent)+len(queues))
		for i, m := range ms {
			m.Tag, m.ShardingKey = tag, tag
			_, err := x.directProducer().Send(x.ctx, m, producer.To(queues[i]))
			x.ok(err)
		}
		sent = append(sent, ms...)
		return ms
	}
	busy.await(sendToEach("slow")...)
	second := x.join(in, memberOptions{topic: topic})
	time.Sleep(2 * time.Second)
	during := sendToEach("during")
	second.stop()
	in.await(slices.Concat(during, sendToEach("after"))...) // The slow calls are still running.
	release.open()
	in.expect(sent...)
	in.requireOnce()
}

func TestQueuesThatComeBackGoOn(t *testing.T) {
	for _, v := range []variant{plainVariant, proxyVariant} {
		for _, kind := range []*path{asPush, asByKey} {
			v.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = kind
				began := time.Now()
				x.keepsQueuesThatComeBack()
				require.Less(t, time.Since(began), 8*time.Second)
			})
		}
	}
}
