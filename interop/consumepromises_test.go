package interop

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

var (
	broadcastDrops     = exempt("consumer.Broadcast", "There are no dead letters", asBroadcast)
	broadcastOffsets   = exempt("consumer.Broadcast", "A reset may not reach a member that is stopped", asBroadcast)
	broadcastBefore5   = exempt("consumer.Broadcast", "brokers before 5.0 refuse one", asBroadcast).onlyAt(before5)
	litePullHasNoRetry = exempt("consumer.LitePull", "There are no retries", asLitePull)
	litePullHasNoCalls = exempt("consumer.LitePull.Health", "there are no handlers", asLitePull)
	simpleIsOnRequest  = exempt("consumer.Simple", "A Simple has no cache and runs no handlers, so there is nothing to pause, limit or drain, and no Health", asSimple)
	popStartsAtEnds    = exempt("consumer.StartFrom", "NewPop and NewSimple accept only Latest and rocketmq.Earliest", asPop, asInOrder, asSimple)

	streamsHaveNoResets = exempt("consumer.Streams", "Resets and skips of package admin do not apply", asStreams)
	streamsHaveNoResend = exempt("admin.Client.Resend", "It always is for a group that follows lite topics", asStreams)
	streamsStartWarm    = exempt("consumer.Streams", "starts at its beginning only while that is in the broker's memory", asStreams).onlyUnder(evicted)

	withHandlersOverGRPC = []*path{asPush, asOrdered, asByKey, asPop, asInOrder}
	grpcStartsAtLatest   = grpcLacks("any start position but rocketmq.Latest", asPush, asOrdered, asByKey)
	grpcAddsWarmQueues   = []exemption{
		grpcLacks("Queues that are added are read from their beginning only while that is in the broker's memory",
			asPush, asOrdered, asByKey, asPop, asInOrder, asSimple).onlyUnder(evicted),
		streamsStartWarm,
	}
)

// consumePromises are those of the guides and of the comments of consumer and admin.
var consumePromises = []*pathPromise{
	{text: "Each message arrives whole, and once", check: (*trial).arrivesOnce},
	{text: "Tags and SQL92 select messages", check: (*trial).filters, except: []exemption{exempt("consumer.Streams", "brokers apply no filter", asStreams)}},
	{text: "A key keeps its order, also when a member joins", check: (*trial).keepsOrder, except: []exemption{
		exempt("consumer.Push", "in no particular order", asPush, asBroadcast),
		exempt("consumer.Pop", "Without InOrder, messages are in no particular order", asPop),
		exempt("consumer.Simple", "Messages are not ordered", asSimple),
	}},
	{text: "Members share the messages, and take over from one that leaves", check: (*trial).shares, except: []exemption{
		exempt("consumer.Broadcast", "receive all messages of its topics, instead of sharing them", asBroadcast),
	}},
	{text: "A backlog of large messages arrives", check: (*trial).largeBacklog, unconditional: true},

	{text: "A group continues where it has stopped", check: (*trial).continues},
	{text: "So it does with a wider filter", check: (*trial).widensFilter, unconditional: true, except: []exemption{exempt("consumer.Streams", "brokers apply no filter", asStreams)}},
	{text: "A group that began on an empty topic misses nothing", check: (*trial).beginsOnEmptyTopic},
	{text: "So does one whose broker is killed just after that", check: (*trial).beginsBeforeKill, needs: testCluster, except: []exemption{
		grpcLacks("So are all queues if the broker is killed just after a group has started", asPush, asOrdered, asByKey, asPop, asInOrder, asSimple).onlyUnder(evicted),
	}},
	{text: "`Latest` skips a backlog that has left the memory", check: (*trial).skipsEvicted, needs: testCluster},
	{text: "A new group starts at the end, a time or an offset", check: (*trial).startsAtPosition, except: []exemption{
		popStartsAtEnds, grpcStartsAtLatest,
		exempt("consumer.Streams", "Where a name starts is an argument of Streams.FollowFrom", asStreams),
	}},
	{text: "`Earliest` includes what only the compaction log has", check: (*trial).startsBeforeCommitLog, needs: testCluster, unconditional: true, except: []exemption{
		exempt("consumer.StartFrom", "Earliest to exclude messages that only a compaction log still has", asPop, asInOrder, asSimple),
		grpcStartsAtLatest, exempt("consumer.Streams", "Where a name starts is an argument of Streams.FollowFrom", asStreams),
	}},
	{text: "Queues added while it runs are read from their beginning", check: func(x *trial) { x.readsAddedQueues(false) }, except: grpcAddsWarmQueues},
	{text: "So are queues added while it is stopped", check: func(x *trial) { x.readsAddedQueues(true) }, except: grpcAddsWarmQueues},
	{text: "So is a broker that was added then, and is down when it starts", check: (*trial).readsAddedBroker, needs: testCluster, except: grpcAddsWarmQueues},

	{text: "A reset moves a running group", check: func(x *trial) { x.followsReset(false) }, except: []exemption{broadcastBefore5, streamsHaveNoResets}},
	{text: "A reset moves a stopped group", check: func(x *trial) { x.followsReset(true) }, except: []exemption{broadcastOffsets, streamsHaveNoResets}},
	{text: "`SkipBacklog` frees it from messages that keep failing", check: (*trial).skipsFailingBacklog, except: []exemption{broadcastBefore5, litePullHasNoRetry, streamsHaveNoResets}},
	{text: "`SkipBacklog` ends calls that hang", check: (*trial).skipsHangingBacklog, except: []exemption{
		broadcastBefore5, exempt("consumer.Pop", "a reset does not end its running calls", asPop), litePullHasNoCalls, simpleIsOnRequest, streamsHaveNoResets,
		grpcLacks("consumer.Push and consumer.Ordered work as a consumer.Pop does", asPush),
	}},
	{text: "`SkipBacklog` reaches it while it is paused", check: (*trial).skipsWhilePaused, except: []exemption{
		broadcastBefore5, simpleIsOnRequest, streamsHaveNoResets,
		grpcLacks("A poll stays open for 5 s, also after Pause. A reset does not take back the messages that it brings", withHandlersOverGRPC...).inPart(),
	}},
	{text: "`SkipMessage` frees it from a call that hangs", check: (*trial).skipsHangingMessage, needs: noProxy, except: []exemption{
		exempt("admin.Client.SkipMessage", "The error is rocketmq.ErrUnsupported if such members are online at a broker before 5.2 or use POP, for broadcasting groups", asBroadcast), litePullHasNoCalls, simpleIsOnRequest, streamsHaveNoResets,
	}},

	{text: "A message that fails comes again", check: (*trial).retries, except: []exemption{litePullHasNoRetry}},
	{text: "After its last attempt it is a dead letter", check: (*trial).givesUp, except: []exemption{
		broadcastDrops, litePullHasNoRetry,
		grpcLacks("Dead letters have no reason, and lack the attempts that an ordered member has made by itself", append(withHandlersOverGRPC, asStreams)...).inPart(),
	}},
	{text: "A dead letter that is resent reaches a stopped group", check: func(x *trial) { x.resends(false) }, unconditional: true, slow: true, except: []exemption{
		broadcastDrops, litePullHasNoRetry, streamsHaveNoResend,
		exempt("admin.Client.Resend", "FIFO consumers of gRPC never receive resent messages", asOrdered, asByKey, asInOrder).onlyAt(overGRPC),
	}},
	{text: "It reaches a running group", check: func(x *trial) { x.resends(true) }, unconditional: true, slow: true, except: []exemption{
		broadcastDrops, litePullHasNoRetry, streamsHaveNoResend,
		exempt("admin.Client.Resend", "FIFO consumers of gRPC never receive resent messages", asOrdered, asByKey, asInOrder).onlyAt(overGRPC),
	}},
	{text: "Waiting retries survive a change from a `Push` over remoting, and back", check: (*trial).changesProtocol, unconditional: true, slow: true, needs: poppingUnordered, except: []exemption{
		exempt("grpcmq", "rmq doctor names them, and rmq group move-retries delivers them", asPush, asPop).onlyAt(atGRPCPort).inPart(),
		exempt("admin.Client.StrandedRetries", "Client.MoveRetries delivers such messages", asSimple).inPart(),
	}},
	{text: "What a crashed member had comes again", check: (*trial).survivesCrash, slow: true},
	{text: "It goes on after a broker was killed", check: (*trial).survivesKill, needs: testCluster},

	{text: "It keeps within the client's limit of memory", check: (*trial).limitsMemory, except: []exemption{simpleIsOnRequest}},
	{text: "Nothing arrives while it is paused", check: (*trial).pauses, except: []exemption{simpleIsOnRequest}},
	{text: "It does not start without its topic", check: (*trial).needsItsTopic, unconditional: true},
	{text: "`Health` shows the lag, and the brokers the progress", check: (*trial).showsLag, except: []exemption{
		simpleIsOnRequest, grpcLacks("Health does not know the lag", withHandlersOverGRPC...).inPart(),
		exempt("consumer.Streams", "Health does not know the lag", asStreams).inPart(),
	}},
	{text: "`Health` shows calls that hang", check: (*trial).showsStuck, except: []exemption{litePullHasNoCalls, simpleIsOnRequest}},
	{text: "`Close` waits for handlers, and `Ready` fails meanwhile", check: (*trial).drains, except: []exemption{litePullHasNoCalls, simpleIsOnRequest}},
	{text: "What `Close` has no time for is an error, and comes again", check: (*trial).runsOutOfTime, slow: true, except: []exemption{litePullHasNoCalls, simpleIsOnRequest}},
	{text: "`Close` outlasts an outage while its context allows", check: (*trial).closesDuringOutage, except: []exemption{
		exempt("consumer.Simple", "Each Ack is a request of its own", asSimple),
	}},
}

// starts is the row of a path among the features.
func (x *trial) starts(on *path) error {
	x.path = on
	o, ms := x.backlog(4)
	in := &inbox{x: x}
	x.prepared = time.Now()
	m, err := x.tryMember(in.handle, o)
	if err != nil {
		return err
	}
	if _, err = x.run(m); err == nil {
		in.expect(ms...)
	}
	return err
}

func (x *trial) arrivesOnce() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	ms := described(published(topic, 0, 160))
	x.publish(ms[:120])
	m := x.join(in, memberOptions{topic: topic, from: rocketmq.Earliest()})
	x.publish(ms[120:])
	in.expect(ms...)
	m.stop()
	in.requireWhole(ms)
	in.requireOnce()
}

func (x *trial) filters() {
	topic := x.topic("FIFO")
	ms := published(topic, 0, 48)
	for i, m := range ms {
		m.Tag, m.Properties = []string{"b", "c", "a"}[i/16], map[string]string{"n": strconv.Itoa(i)}
	}
	x.publish(ms)
	tagged, selected := &inbox{x: x}, &inbox{x: x}
	x.join(tagged, memberOptions{topic: topic, from: rocketmq.Earliest(), filter: selector.Tags("a", "b")})
	x.join(selected, memberOptions{topic: topic, from: rocketmq.Earliest(), filter: selector.SQL("n >= 30"), group: x.name + "-b"})
	tagged.expect(slices.Concat(ms[:16], ms[32:])...)
	selected.expect(ms[30:]...)
}

func (x *trial) keepsOrder() {
	o, ms := x.backlog(96)
	in := &inbox{x: x}
	x.join(in, o)
	x.join(in, o)
	x.publishMore(o.topic, &ms, 96)
	in.expect(ms...)
	in.requireOrder()
}

func (x *trial) shares() {
	o, ms := x.backlog(16)
	in := &inbox{x: x}
	var calls [2]atomic.Int32
	var stops []func()
	for i := range calls {
		stops = append(stops, x.start(x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
			calls[i].Add(1)
			return in.handle(ctx, m)
		}, o), nil))
	}
	x.until("both members have got messages", func() bool {
		x.publishMore(o.topic, &ms, 16)
		return calls[0].Load() > 0 && calls[1].Load() > 0
	})
	stops[0]()
	x.publishMore(o.topic, &ms, 16)
	in.expect(ms...)
}

func (x *trial) largeBacklog() {
	topic, in := x.topic("FIFO"), &inbox{x: x}
	x.resize(topic, 8)
	ms := published(topic, 0, 16)
	for _, m := range ms {
		pad(m, 3<<20)
	}
	x.publish(ms)
	x.join(in, memberOptions{topic: topic, from: rocketmq.Earliest()})
	in.expect(ms...)
	if !x.d.likeApache {
		for _, m := range in.all() {
			require.Equal(x, 1, m.Attempt)
		}
	}
}

func (x *trial) continues() {
	o, ms := x.backlog(48)
	in := &inbox{x: x}
	m := x.join(in, o)
	in.expect(ms...)
	if x.d.likeApache { // the last pull could take effect after the commit of Close
		x.awaitCommits(o.topic)
	}
	m.stop()
	x.publishMore(o.topic, &ms, 48)
	m = x.join(in, o)
	in.expect(ms...)
	m.stop()
	in.requireOnce()
}

func (x *trial) beginsOnEmptyTopic() {
	o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
	x.join(in, o).stop()
	ms := published(o.topic, 0, 100)
	x.publish(ms)
	x.join(in, o)
	in.expect(ms...)
}

func (x *trial) beginsBeforeKill() {
	o, in := memberOptions{topic: x.topic("FIFO")}, &inbox{x: x}
	x.join(in, o).stop()
	for _, name := range x.d.cluster.Brokers() {
		x.d.cluster.Kill(name)
		x.d.cluster.Restart(name)
	}
	ms := published(o.topic, 0, 48)
	x.publish(ms)
	x.join(in, o)
	in.expect(ms...)
}

func (x *trial) skipsEvicted() {
	o, ms := x.backlog(48)
	x.d.cluster.EvictFromMemory()
	o.from = rocketmq.Latest()
	in := &inbox{x: x}
	x.join(in, o)
	later := x.publishMore(o.topic, &ms, 16)
	in.await(later...)
	last := len(x.queues(o.topic)) // POP begins with the last message of each queue
	if x.path == asStreams {
		last = publishedKeys
	}
	for _, m := range in.all() {
		require.GreaterOrEqual(x, numberOf(m.Body), 48-last)
	}
}

func (x *trial) startsAtPosition() {
	o, ms := x.backlog(32)
	at := x.moment()
	x.publishMore(o.topic, &ms, 16)
	first := map[rocketmq.Position]int{rocketmq.AtOffset(int64(16 / len(x.queues(o.topic)))): 16, rocketmq.AtTime(at): 32, rocketmq.StrictLatest(): 48, rocketmq.AtOffset(1000): 48}
	inboxes := map[rocketmq.Position]*inbox{}
	for from := range maps.Keys(first) {
		inboxes[from] = &inbox{x: x}
		x.join(inboxes[from], memberOptions{topic: o.topic, from: from, group: x.name + "-" + strconv.Itoa(len(inboxes))})
	}
	x.publishMore(o.topic, &ms, 16)
	for from, in := range inboxes {
		in.expect(ms[first[from]:]...)
	}
}

func (x *trial) startsBeforeCommitLog() {
	topic, in := x.topicWith(map[string]string{"cleanup.policy": "COMPACTION"}), &inbox{x: x}
	ms := described(published(topic, 0, 32))
	x.publish(ms[:24])
	x.d.cluster.ExpireCommitLog(topic)
	x.publish(ms[24:])
	x.join(in, memberOptions{topic: topic, from: rocketmq.Earliest()})
	in.expect(ms...)
}

func (x *trial) readsAddedQueues(stopped bool) {
	o, in := memberOptions{topic: x.topic("FIFO"), client: soonRefreshed}, &inbox{x: x}
	m := x.join(in, o)
	var ms []*rocketmq.Message
	in.expect(x.publishMore(o.topic, &ms, 16)...)
	if stopped {
		m.stop()
	}
	x.resize(o.topic, 4)
	x.publishMore(o.topic, &ms, 64)
	if stopped {
		x.join(in, o)
	}
	in.expect(ms...)
}

func (x *trial) readsAddedBroker() {
	o, in := memberOptions{topic: x.topic("FIFO"), client: soonRefreshed}, &inbox{x: x}
	m := x.join(in, o)
	var ms []*rocketmq.Message
	in.expect(x.publishMore(o.topic, &ms, 16)...)
	m.stop()
	added := x.d.cluster.AddBroker()
	x.ok(x.d.admin.CreateTopic(x.ctx, admin.TopicConfig{Name: o.topic, Queues: 2, Attributes: x.attributes("FIFO")}))
	if x.path == asStreams {
		x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, LiteParent: &o.topic}))
	}
	x.direct = nil
	x.publishMore(o.topic, &ms, 48)
	x.d.cluster.Kill(added)
	x.lull()
	x.join(in, o)
	x.d.cluster.Restart(added)
	in.expect(ms...)
}

func (x *trial) followsReset(stopped bool) {
	o, ms := x.backlog(32)
	in := &inbox{x: x}
	m := x.join(in, o)
	in.expect(ms...)
	x.awaitCommits(o.topic)
	if stopped {
		m.stop()
	}
	in.clear()
	_, err := x.d.admin.ResetOffset(x.ctx, x.name, o.topic, rocketmq.Earliest())
	x.ok(err)
	if stopped {
		x.join(in, o)
	}
	in.expect(ms...)
}

// awaitHeartbeats waits until the brokers of a topic know a member. Its first messages can come before that.
func (x *trial) awaitHeartbeats(topic string) {
	x.Helper()
	rt := bridge.Of(x.client(x.d.operator)).Runtime
	route, err := rt.Route(x.ctx, rt.Wrap(topic))
	x.ok(err)
	for broker := range route.Brokers {
		x.until(broker+" knows the member", func() bool {
			_, err := rt.Call(x.ctx, route.MasterOf(broker), &wire.Command{Code: wire.ReqGetConsumerConnectionList, Ext: &wire.GroupRequest{Group: rt.Wrap(x.name)}})
			return err == nil
		})
	}
}

func (x *trial) skipBacklog(topic string) {
	x.Helper()
	if x.path == asBroadcast && !x.d.proxied { // it has no offsets by which brokers would know it
		x.awaitHeartbeats(topic)
	}
	_, err := x.d.admin.SkipBacklog(x.ctx, x.name, topic)
	if x.path == asBroadcast && x.d.proxied { // brokers know neither its subscriptions nor its offsets
		require.ErrorIs(x, err, rocketmq.ErrNotFound)
		_, err = x.d.admin.ResetOffset(x.ctx, x.name, topic, rocketmq.Latest())
	}
	x.ok(err)
}

func (x *trial) skipsFailingBacklog() {
	const old = 160
	o, ms := x.backlog(old)
	failed := x.latch()
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		if numberOf(m.Body) >= old {
			return nil
		}
		failed.open()
		return consumer.RetryAfter(5*time.Second, errFailed)
	}}
	x.join(in, o)
	failed.wait()
	x.skipBacklog(o.topic)
	in.expect(x.publishMore(o.topic, &ms, 16)...)
}

func (x *trial) skipsHangingBacklog() {
	const old = 160
	o, ms := x.backlog(old)
	in, hanging := &inbox{x: x}, x.latch()
	x.start(x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) >= old {
			return in.handle(ctx, m)
		}
		hanging.open()
		select {
		case <-ctx.Done():
		case <-x.ctx.Done():
		}
		return errFailed
	}, o), nil)
	hanging.wait()
	x.skipBacklog(o.topic)
	in.expect(x.publishMore(o.topic, &ms, 16)...)
}

func (x *trial) skipsWhilePaused() {
	o, ms := x.backlog(16)
	in := &inbox{x: x}
	m := x.join(in, o)
	in.expect(ms...)
	x.awaitCommits(o.topic)
	x.ok(m.pause())
	var polled []*rocketmq.Message // the polls that are open may bring these
	if x.d.usesGRPC(x.path) {
		polled = x.publishMore(o.topic, &ms, 160)
		x.lull()
	}
	x.publishMore(o.topic, &ms, 160)
	x.lull()
	x.skipBacklog(o.topic)
	// A queue whose pull is not answered yet has nothing cached either, so its offset must have moved, too.
	end := x.ends(o.topic)
	x.until("the member has dropped the backlog", func() bool {
		cached, done := 0, 0
		for _, q := range m.queues(o.topic) {
			cached, done = cached+q.Cached, done+int(q.Committed)
		}
		return cached == 0 && (done == end || x.path == asPop || x.path == asInOrder || x.d.port == grpcPort)
	})
	x.ok(m.resume())
	later := x.publishMore(o.topic, &ms, 16)
	want := in.await(slices.Concat(ms[:16], later)...)
	require.Empty(x, without(in.labels(), append(want, labelsOf(polled)...)), "other messages have arrived")
}

func (x *trial) skipsHangingMessage() {
	o, ms := x.backlog(32)
	in, hanging := &inbox{x: x}, make(chan *rocketmq.MessageView, 100)
	x.start(x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) != 0 {
			return in.handle(ctx, m)
		}
		hanging <- m
		select {
		case <-ctx.Done():
		case <-x.ctx.Done():
		}
		return errFailed
	}, o), nil)
	x.until("the call hangs", func() bool { return len(hanging) > 0 })
	m := <-hanging
	x.awaitHeartbeats(o.topic)
	_, err := x.d.admin.SkipMessage(x.ctx, x.name, m.Queue, m.Offset)
	x.ok(err)
	in.expect(ms[1:]...)
	require.Equal(x, []string{"0"}, x.deadLetters(1))
}

// failure fails a call in one of the ways that a handler can.
func (x *trial) failure(n int) error {
	if n == 0 && x.path != asSimple && x.d.cluster != nil { // the default pause is too long for real time
		panic(errFailed)
	}
	return consumer.RetryAfter(10*time.Millisecond, errFailed)
}

func (x *trial) retries() {
	o, ms := x.backlog(32)
	var calls sync.Map // by number
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		if _, again := calls.LoadOrStore(numberOf(m.Body), nil); !again {
			return x.failure(numberOf(m.Body))
		}
		return nil
	}}
	x.join(in, o)
	in.expect(ms...)
	in.requireWhole(ms)
	for _, m := range in.all() {
		require.Greater(x, m.Attempt, 1)
	}
}

func (x *trial) givesUp() {
	o, ms := x.backlog(32)
	o.attempts = 2
	var calls atomic.Int32
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		if n := numberOf(m.Body); n < 2 { // one of them may be large
			calls.Add(1)
			return x.failure(n)
		}
		return nil
	}}
	m := x.join(in, o)
	in.expect(ms[2:]...)
	x.until("both are dead letters", func() bool { return len(without([]string{"0", "1"}, x.deadLetters(2))) == 0 })
	if x.path == asStreams { // Apache's brokers can lose the message after a dead letter
		in.await(x.publishMore(o.topic, &ms, 16)...)
	}
	m.stop()
	require.Len(x, x.deadLetters(2), 2)
	require.EqualValues(x, 2*2, calls.Load())
	if x.path != asSimple { // it has no errors
		x.requireReasons(map[string]int{"0": 2, "1": 2})
	}
}

// held returns a handler that passes messages to an inbox once a latch is open, and a latch that
// opens with its first call.
func (x *trial) held(in *inbox, until latch) (handle func(context.Context, *rocketmq.MessageView) error, called latch) {
	called = x.latch()
	return func(ctx context.Context, m *rocketmq.MessageView) error {
		called.open()
		select {
		case <-until.ctx.Done():
			return in.handle(ctx, m)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}, called
}

// runUnchecked runs a member whose end is part of the test, and waits until it is ready.
func (x *trial) runUnchecked(m *pathMember) (ended func() error) {
	result := make(chan error, 1)
	go func() { result <- m.Run(context.WithoutCancel(x.ctx)) }()
	ended = sync.OnceValue(func() error { return <-result })
	x.Cleanup(func() { _, _ = m.kill(), ended() })
	x.ok(m.Ready(x.ctx))
	return ended
}

// kill closes a member without giving it time.
func (m *pathMember) kill() error {
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	return m.Close(ctx)
}

func (x *trial) survivesCrash() {
	o, ms := x.backlog(48)
	o.invisible = popInvisible
	in, l := &inbox{x: x}, x.link()
	crashing, hangs := o, x.latch()
	crashing.client = l.options()
	m := x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) != 16 && hangs.ctx.Err() == nil {
			return in.handle(ctx, m)
		}
		hangs.open()
		<-ctx.Done()
		return context.Cause(ctx)
	}, crashing)
	ended := x.runUnchecked(m)
	hangs.wait()
	l.CutFor(time.Hour)
	_, _ = m.kill(), ended()
	x.join(in, o)
	in.expect(ms...)
}

func (x *trial) survivesKill() {
	o, ms := x.backlog(48)
	in := &inbox{x: x}
	x.join(in, o)
	x.d.cluster.Kill("broker-a")
	x.lull()
	x.d.cluster.Restart("broker-a")
	x.publishMore(o.topic, &ms, 48)
	in.expect(ms...)
}

func (x *trial) limitsMemory() {
	const limit, size = 1 << 20, 64 << 10
	answer := 32 * size // the most that a pull or POP returns
	if x.condition&largeMessages != 0 {
		answer += 3 << 20
	}
	topic, in, release := x.topic("FIFO"), &inbox{x: x}, x.latch()
	ms := published(topic, 0, 128)
	for _, m := range ms {
		pad(m, size)
	}
	x.publish(ms)
	handle, called := x.held(in, release)
	m := x.member(handle, memberOptions{topic: topic, from: rocketmq.Earliest(), concurrency: len(ms), client: []rocketmq.Option{rocketmq.WithCacheLimit(limit)}})
	x.start(m, nil)
	called.wait()
	x.lull()
	var cached int64
	for _, q := range m.health().Queues {
		cached += q.CachedBytes
	}
	require.LessOrEqual(x, cached, int64(limit+answer+len(ms)*1024))
	release.open()
	in.expect(ms...)
}

func (x *trial) pauses() {
	o, ms := x.backlog(16)
	in := &inbox{x: x}
	m := x.join(in, o)
	in.expect(ms...)
	x.ok(m.pause())
	x.publishMore(o.topic, &ms, 48)
	x.lull()
	in.expect(ms[:16]...)
	x.ok(m.resume())
	in.expect(ms...)
}

func (x *trial) needsItsTopic() {
	_, err := x.run(x.member((&inbox{x: x}).handle, memberOptions{topic: x.name + "-missing"}))
	require.ErrorIs(x, err, rocketmq.ErrTopicNotFound)
}

func (m *pathMember) lag(topic string) (sum int64) {
	for _, q := range m.queues(topic) {
		sum += q.Lag
	}
	return sum
}

func (x *trial) showsLag() {
	o, ms := x.backlog(48)
	in, release := &inbox{x: x}, x.latch()
	handle, called := x.held(in, release)
	m := x.member(handle, o)
	x.start(m, nil)
	called.wait()
	if x.d.usesGRPC(x.path) || x.path == asStreams {
		for _, q := range m.queues(o.topic) {
			require.True(x, q.LagUnknown, "%v", q.Queue)
		}
	} else {
		x.until("there is a lag", func() bool { return m.lag(o.topic) > 0 })
	}
	release.open()
	in.expect(ms...)
	x.until("there is no lag", func() bool { return m.lag(o.topic) == 0 })
	x.awaitCommits(o.topic)
}

func (x *trial) showsStuck() {
	const backlog = 10 * publishedKeys
	o, ms := x.backlog(backlog)
	o.stuckAfter = time.Second
	in, release, releaseLate := &inbox{x: x}, x.latch(), x.latch()
	handle, _ := x.held(in, release)
	handleLate, calledLate := x.held(in, releaseLate)
	m := x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) == backlog+publishedKeys {
			return handleLate(ctx, m)
		}
		return handle(ctx, m)
	}, o)
	x.start(m, nil)
	stuck := func(q consumer.QueueHealth) bool { return q.Stuck != "" }
	busy := func(q consumer.QueueHealth) bool { return !q.BusySince.IsZero() }
	stuckUntil := func(release latch) {
		x.until("a queue is stuck in a call", func() bool {
			return slices.ContainsFunc(m.queues(o.topic), func(q consumer.QueueHealth) bool { return stuck(q) && busy(q) })
		})
		release.open()
		in.expect(ms...)
		x.until("no queue is stuck", func() bool { return !slices.ContainsFunc(m.queues(o.topic), stuck) })
	}
	stuckUntil(release)
	if x.path.keepsOrder() { // the last message of a queue hangs, and the next ones come only then
		x.publishMore(o.topic, &ms, publishedKeys+1)
		calledLate.wait()
		x.publishMore(o.topic, &ms, publishedKeys)
		stuckUntil(releaseLate)
	}
}

func (x *trial) drains() {
	o, ms := x.backlog(48)
	in, release := &inbox{x: x}, x.latch()
	handle, called := x.held(in, release)
	var cancelled atomic.Bool
	m := x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		defer func() { cancelled.CompareAndSwap(false, ctx.Err() != nil) }()
		return handle(ctx, m)
	}, o)
	ended := x.runUnchecked(m)
	called.wait()
	closed := make(chan error, 1)
	go func() { closed <- m.Close(x.ctx) }()
	x.until("Ready fails", func() bool { return m.Ready(x.ctx) != nil })
	require.ErrorIs(x, m.Ready(x.ctx), rocketmq.ErrClosed)
	require.Empty(x, closed, "Close has not waited")
	release.open()
	x.ok(errors.Join(<-closed, ended()))
	require.False(x, cancelled.Load(), "the contexts of handlers stay alive")
	x.join(in, o)
	in.expect(ms...)
}

func (x *trial) runsOutOfTime() {
	o, ms := x.backlog(48)
	o.invisible = popInvisible
	in := &inbox{x: x}
	handle, called := x.held(in, x.latch())
	m := x.member(handle, o)
	ended := x.runUnchecked(m)
	called.wait()
	var drain *consumer.DrainError
	require.ErrorAs(x, m.kill(), &drain)
	require.ErrorAs(x, ended(), &drain)
	x.join(in, o)
	in.expect(ms...)
}

func (x *trial) closesDuringOutage() {
	o, ms := x.backlog(48)
	in, l := &inbox{x: x}, x.link()
	cutOff := o
	cutOff.client = l.options()
	release := x.latch()
	last, called := x.held(in, release)
	m := x.member(func(ctx context.Context, m *rocketmq.MessageView) error {
		if numberOf(m.Body) < 48 {
			return in.handle(ctx, m)
		}
		return last(context.WithoutCancel(ctx), m)
	}, cutOff)
	ended := x.runUnchecked(m)
	x.Cleanup(release.open)
	in.expect(ms...)
	x.publishMore(o.topic, &ms, 2) // their calls end during the outage
	called.wait()
	l.CutFor(6 * time.Second)
	release.open()
	x.ok(errors.Join(m.Close(x.ctx), ended()))
	next := x.join(in, o)
	x.publishMore(o.topic, &ms, 16)
	in.expect(ms...)
	next.stop()
	in.requireOnce()
}
