package interop

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// queuePaths are the consumers of ordinary topics.
var queuePaths = slices.DeleteFunc(slices.Clone(consumePaths), func(p *path) bool { return p == asStreams })

// liteNames returns the first n of those that named gives.
func liteNames(n int) (names []string) {
	for i := range n {
		names = append(names, "key-"+strconv.Itoa(i))
	}
	return names
}

// named gives numbered messages some lite topics in turn.
func named(ms []*rocketmq.Message, names int) []*rocketmq.Message {
	for _, m := range keyed(ms, names) {
		m.LiteTopic, m.ShardingKey = m.ShardingKey, ""
	}
	return ms
}

// prepareLiteGroup binds a new group to its topic. Only its first member chooses where it starts.
func (x *trial) prepareLiteGroup(o *memberOptions) {
	if _, known := x.preparedGroups.LoadOrStore(o.group, nil); known {
		o.from = rocketmq.Position{}
		return
	}
	if !x.d.lacksLite {
		x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: o.group, LiteParent: &o.topic}))
	}
}

// following is a Streams that follows the names of publish as soon as it is ready.
type following struct {
	*consumer.Streams
	from   rocketmq.Position
	follow sync.Once
}

func (f *following) Ready(ctx context.Context) error {
	err := f.Streams.Ready(ctx)
	f.follow.Do(func() { err = f.FollowFrom(ctx, f.from, liteNames(publishedKeys)...) })
	return err
}

func newStreams(m *pathMember, o memberOptions) error {
	from := o.from
	o.from = rocketmq.Position{}
	opts := optionsOf[consumer.StreamsOption](o, m.handlerOptions(o)...)
	if o.invisible > 0 {
		opts = append(opts, consumer.WithInvisible(o.invisible))
	}
	if o.onNameLost != nil {
		opts = append(opts, consumer.OnNameLost(o.onNameLost))
	}
	c, err := consumer.NewStreams(m.client, o.group, opts...)
	if err == nil {
		m.adopt(&following{Streams: c, from: from}, o.topic)
	}
	return err
}

// parent creates a topic for lite topics, and binds the trial's group to it.
func (x *trial) parent(exclusive bool) string {
	x.path = asStreams
	topic := x.topic("NORMAL")
	if !x.d.lacksLite {
		x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, LiteParent: &topic, Exclusive: &exclusive}))
	}
	return topic
}

// streams runs a member of the trial's group. The error is that of Run.
func (x *trial) streams(cl *rocketmq.Client, topic string, in *inbox, opts ...consumer.StreamsOption) (*consumer.Streams, error) {
	c, err := consumer.NewStreams(cl, x.name, append(opts, in.subscribe(topic, selector.All()))...)
	x.ok(err)
	_, err = x.run(c)
	return c, err
}

func (x *trial) sentToLiteTopics() {
	const names, each = 12, 10
	topic := x.topic("LITE")
	ms := described(named(numbered(topic, 0, names*each), names))
	var options []producer.Option
	if x.d.port != grpcPort {
		options = append(options, producer.WithSelector(selector.RoundRobin()))
	}
	s := x.sender(senderOptions{topic: topic, producer: options})
	if x.path == byTransaction {
		require.ErrorIs(x, s.send(ms[:1])[0].err, rocketmq.ErrInvalidMessage)
		return
	}
	s.mustSend(ms)
	in, queues := x.stored(topic, ms...), x.queues(topic)
	in.requireWhole(ms)
	if x.path != byOneway {
		in.requireOrder()
	}
	rt := bridge.Of(x.client(x.d.direct)).Runtime
	route, err := rt.Route(x.ctx, topic)
	x.ok(err)
	for _, m := range in.all() {
		require.Equal(x, queues[wire.JumpIndex(m.LiteTopic, len(queues))], m.Queue)
	}
	for _, name := range liteNames(names) {
		info, err := rt.LiteInfo(x.ctx, route.MasterOf(queues[wire.JumpIndex(name, len(queues))].Broker), topic, name)
		x.ok(err)
		require.EqualValues(x, each, info.End, name)
	}
}

// followsNames uses four names with five messages each, and starts each in another way.
func (x *trial) followsNames() error {
	topic, in := x.parent(false), &inbox{x: x}
	c, err := x.streams(x.subscriber(), topic, in)
	if err != nil {
		return err
	}
	p, ms := x.producer(), named(numbered(topic, 0, 32), 4)
	x.send(p, ms[:20]...)
	x.stored(topic, ms[:20]...)
	x.ok(c.Follow(x.ctx, "key-0"))
	x.ok(c.FollowFrom(x.ctx, rocketmq.Earliest(), "key-1"))
	x.ok(c.FollowFrom(x.ctx, rocketmq.AtOffset(3), "key-2"))
	x.ok(c.FollowFrom(x.ctx, rocketmq.Latest(), "key-3"))
	require.Equal(x, liteNames(4), c.Following())
	x.send(p, ms[20:24]...)
	want := slices.DeleteFunc(slices.Clone(ms[:24]), func(m *rocketmq.Message) bool {
		n := numberOf(m.Body)
		return n%4 == 2 && n/4 < 3 || n%4 == 3 && n/4 < 5
	})
	in.expect(want...)
	in.requireOrder()
	in.requireOnce()
	for _, m := range in.all() {
		require.Equal(x, []any{topic, int64(numberOf(m.Body) / 4), 1}, []any{m.Topic, m.Offset, m.Attempt})
	}

	c.Unfollow("key-0")
	x.send(p, ms[24:28]...)
	in.await(ms[25:28]...)
	x.lull()
	in.expect(append(want, ms[25:28]...)...)
	x.ok(c.Follow(x.ctx, "key-0"))
	in.await(ms[24])
	in.requireOnce()

	in.clear()
	x.ok(c.FollowFrom(x.ctx, rocketmq.AtOffset(5), "key-1"))
	in.expect(ms[21], ms[25])
	if !x.d.usesGRPC(x.path) {
		require.ErrorIs(x, c.FollowFrom(x.ctx, rocketmq.AtOffset(8), "key-1"), rocketmq.ErrOffset)
	}
	return nil
}

// takesNames moves a name while its owner is in a call, and again while that member is cut off.
func (x *trial) takesNames() error {
	topic, l := x.parent(true), x.link()
	ms := named(numbered(topic, 0, 12), 1)
	called, release := x.latch(), x.latch()
	lost := make(chan string, 10)
	onLost := func(who string) consumer.StreamsOption {
		return consumer.OnNameLost(func(_ context.Context, name string) { lost <- who + " " + name })
	}
	awaitLoss := func() string {
		x.until("a member has lost the name", func() bool { return len(lost) > 0 })
		return <-lost
	}
	inA, inB := &inbox{x: x}, &inbox{x: x}
	inA.fail = func(m *rocketmq.MessageView) error {
		if m.Offset == 2 {
			called.open()
			release.wait()
		}
		return nil
	}
	a, err := x.streams(x.client(slices.Concat(x.d.subscriber, l.options())), topic, inA, onLost("a"))
	if err != nil {
		return err
	}
	x.Cleanup(release.open)
	b, err := x.streams(x.subscriber(), topic, inB, onLost("b"))
	x.ok(err)
	p := x.producer()
	x.send(p, ms[:6]...)
	x.ok(a.FollowFrom(x.ctx, rocketmq.Earliest(), "key-0"))
	called.wait()
	x.ok(b.Follow(x.ctx, "key-0"))
	require.Equal(x, "a key-0", awaitLoss())
	require.Empty(x, a.Following())
	x.lull()
	require.Empty(x, inB.all(), "the new owner waits for the call")
	release.open()
	inA.expect(ms[:3]...)
	inB.expect(ms[3:6]...)

	x.ok(a.Follow(x.ctx, "key-0"))
	require.Equal(x, "b key-0", awaitLoss())
	l.CutFor(3 * time.Second)
	x.ok(b.Follow(x.ctx, "key-0"))
	require.Equal(x, "b key-0", awaitLoss(), "the member that was cut off takes the name back")
	x.send(p, ms[6:]...)
	inA.await(ms[6:]...)
	inB.expect(ms[3:6]...)
	return nil
}

// hearsOfBursts has news on more names than Apache's brokers note. They would come 10 to 20 s later.
func (x *trial) hearsOfBursts() error {
	const names = 400
	topic, in := x.parent(false), &inbox{x: x}
	c, err := x.streams(x.subscriber(), topic, in)
	if err != nil {
		return err
	}
	ms := named(numbered(topic, 0, 2*names), names)
	send := func(ms []*rocketmq.Message) {
		_, err := x.directProducer().SendBatch(x.ctx, ms)
		x.ok(err)
	}
	arrive := func(ms []*rocketmq.Message) {
		began := time.Now()
		in.await(ms...)
		if x.d.cluster != nil { // real time depends on the machine
			require.Less(x, time.Since(began), 3*time.Second)
		}
		x.Logf("%d names after %v", len(ms), time.Since(began))
	}
	send(ms[:names])
	x.ok(c.Follow(x.ctx, liteNames(names)...))
	arrive(ms[:names])
	x.ok(c.Pause(topic))
	x.lull()
	send(ms[names:])
	x.ok(c.Resume(topic))
	arrive(ms[names:])
	in.requireOrder()
	in.requireOnce()
	return nil
}

func (x *trial) namesSetting() error {
	topic, in := x.parent(false), &inbox{x: x}
	if !x.d.lacksLite {
		x.ok(x.d.admin.SetGroupAttributes(x.ctx, x.name, map[string]string{wire.AttrLiteQuota: "2"}))
	}
	c, err := x.streams(x.client(x.d.operator), topic, in)
	if err != nil {
		return err
	}
	x.ok(c.Follow(x.ctx, "a", "b"))
	err = c.Follow(x.ctx, "b", "c")
	require.ErrorIs(x, err, rocketmq.ErrNoPermission)
	require.ErrorContains(x, err, wire.AttrLiteQuota)
	require.Equal(x, []string{"a", "b"}, c.Following())

	x.name += "-b"
	refused := func(topic, setting string) {
		_, err := x.streams(x.subscriber(), topic, in)
		require.True(x, errors.Is(err, rocketmq.ErrUnsupported), "%v", err)
		require.ErrorContains(x, err, setting)
	}
	refused(topic, wire.AttrLiteParent)
	x.path = nil
	refused(x.topic("FIFO"), wire.AttrMessageType+"=LITE")
	return nil
}

// A proxy says that the topic does not exist while its brokers are down.
func TestFollowWaitsBehindTheProxy(t *testing.T) {
	grpcVariant.inBubble(t, "outage", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		c, err := x.streams(x.subscriber(), x.parent(true), &inbox{x: x})
		x.ok(err)
		for _, name := range d.cluster.Brokers() {
			d.cluster.Kill(name)
		}
		time.Sleep(30 * time.Second)
		followed := make(chan error)
		go func() { followed <- c.Follow(x.ctx, "a") }()
		time.Sleep(30 * time.Second)
		for _, name := range d.cluster.Brokers() {
			d.cluster.Restart(name)
		}
		x.ok(<-followed)
	})
}

func TestOrdinaryGroupOnAParent(t *testing.T) {
	for _, v := range []variant{plainVariant, grpcVariant} {
		v.inBubble(t, "dead letter", nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic := x.topic("LITE")
			x.start(consumer.NewPop(x.subscriber(), x.name, consumer.Subscribe(topic, selector.All(),
				consumer.Each(func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(errFailed) }))))
			x.send(x.producer(), named(numbered(topic, 0, 2), 1)...)
			require.ElementsMatch(x, []string{"0", "1"}, x.deadLetters(2))
		})
	}
}
