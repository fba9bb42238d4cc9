//go:build interop

package interop

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// TestLiteTopicsAtApache has what the tables cannot: restarts, and brokers with other settings.
func TestLiteTopicsAtApache(t *testing.T) {
	s := &apacheSite{version: "5.5.0"}
	if !slices.Contains(versions, s.version) {
		t.Skip("lite topics need 5.5.0")
	}
	s.startNamesrv(t)
	a, startA := s.broker(t, "broker-a", "mappedFileSizeConsumeQueue=2000")                                       // each name has a file
	_, startB := s.broker(t, "broker-b", "mappedFileSizeConsumeQueue=2000", "initPopOffsetByCheckMsgInMem=false") // as if no message were in memory
	together(t, startA, startB)
	direct := s.deployment(t, s.version, s.namesrv)
	p := s.proxy(t, direct.admin)
	p.start(t)
	t.Run("java", func(t *testing.T) {
		java := startDriver(t, grpcJava.command(t, ""))
		liteWithJava(t, "proxy "+s.version, direct, java, p.grpc)
	})
	restart := func(meanwhile func()) {
		_ = a.broking.stop() // a JVM has a status after a signal
		meanwhile()
		startA()
	}
	for _, d := range oneOrAll(t, "", direct, direct.through("gRPC", grpcPort, p.grpc)) {
		t.Run("stray dead letter "+d.column, func(t *testing.T) { newTrial(t, d).passesStray() })
		t.Run("acknowledged during a poll "+d.column, func(t *testing.T) { newTrial(t, d).acknowledgesDuringPolls() })
		t.Run("two gateways "+d.column, func(t *testing.T) { newTrial(t, d).reconnectsBetweenGateways() })
		t.Run("cold names "+d.column, func(t *testing.T) { newTrial(t, d).followsColdNames(func() {}) })
		t.Run("many names "+d.column, func(t *testing.T) {
			x := newTrial(t, d)
			var cancel context.CancelFunc
			x.ctx, cancel = context.WithTimeout(t.Context(), 3**trialLimit) // six messages for each name, each with a receipt of its own
			defer cancel()
			names := 2000
			if *allCells {
				names = 10000
			}
			x.movesManyNames(names, func() { restart(func() {}) })
		})
		t.Run("moved during an outage "+d.column, func(t *testing.T) { newTrial(t, d).movesDuringOutage(restart) })
	}
	t.Run("example", func(t *testing.T) {
		out, err := example(t, goBuild(t, "..", "./examples/streams"), a)
		require.NoError(t, err, out)
	})
	t.Run("wildcard", func(t *testing.T) {
		x := newTrial(t, direct)
		topic := x.parent(false)
		x.ok(direct.admin.SetGroupAttributes(x.ctx, x.name, map[string]string{wire.AttrLiteWildcard: "true"}))
		_, err := x.streams(x.subscriber(), topic, &inbox{x: x})
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.ErrorContains(t, err, wire.AttrLiteWildcard)
	})
	t.Run("without enableLmq", func(t *testing.T) {
		_, startC := s.broker(t, "broker-c", "enableLmq=false")
		startC()
		x := newTrial(t, direct)
		topic := x.topic("LITE")
		x.ok(direct.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, LiteParent: &topic}))
		_, err := x.streams(x.subscriber(), topic, &inbox{x: x})
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.ErrorContains(t, err, "enableLmq=false")
	})
}

// passesStray has the broker make a dead letter of a first message, as Java's clients do. It takes the place of the second.
func (x *trial) passesStray() {
	topic, in := x.parent(false), &inbox{x: x}
	p, ms := x.producer(), named(numbered(topic, 0, 5), 1)
	x.send(p, ms[0])
	first := x.stored(topic, ms[0]).all()[0]
	_, position, err := wire.ParseOffsetMsgID(first.OffsetID)
	x.ok(err)
	r, err := x.d.admin.Do(x.ctx, first.Queue.Broker, admin.Request{Code: wire.ReqConsumerSendMsgBack, Fields: map[string]string{
		"offset": strconv.FormatInt(position, 10), "group": x.name + "-b", "delayLevel": "-1", "originTopic": topic,
	}})
	x.ok(err)
	require.Zero(x, r.Code, r.Remark)
	x.send(p, ms[1:4]...)
	c, err := x.streams(x.subscriber(), topic, in, consumer.WithInvisible(3*time.Second))
	x.ok(err)
	x.ok(c.Follow(x.ctx, "key-0"))
	in.await(ms[0], ms[2], ms[3])
	x.send(p, ms[4])
	in.await(ms[4])
	in.clear()
	time.Sleep(8 * time.Second)
	require.Empty(x, in.all(), "the run does not come again")
}

// acknowledgesDuringPolls provokes apache/rocketmq#11191. In each round, the handler of a name's first message sends
// a second one. A poll then finds the name locked, just while the first message is acknowledged, and the broker may
// lose the note that the acknowledgement makes. Without a reminder, the second message would wait for up to 30 s.
func (x *trial) acknowledgesDuringPolls() {
	const names, rounds = 16, 300
	topic, p := x.parent(false), x.directProducer()
	second := make(chan struct{}, names*rounds)
	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if string(m.Body) == "second" {
			second <- struct{}{}
			return nil
		}
		p.SendAsync(x.ctx, &rocketmq.Message{Topic: topic, LiteTopic: m.LiteTopic, Body: []byte("second")},
			func(_ rocketmq.SendResult, err error) { assert.NoError(x, err) })
		return nil
	})
	c, err := consumer.NewStreams(x.subscriber(), x.name, consumer.Subscribe(topic, selector.All(), handler))
	x.start(c, err)
	x.ok(c.FollowFrom(x.ctx, rocketmq.Earliest(), liteNames(names)...))
	stalls := 0
	for round := range rounds {
		began := time.Now()
		_, err := p.SendBatch(x.ctx, named(numbered(topic, 0, names), names))
		x.ok(err)
		for range names {
			select {
			case <-second:
			case <-time.After(10 * time.Second):
				x.Fatalf("a name has stalled in round %d", round)
			}
		}
		if time.Since(began) > 500*time.Millisecond {
			stalls++
		}
	}
	x.Logf("%d of %d rounds waited for a reminder", stalls, rounds)
}

// movesDuringOutage moves names while their broker is out of the route, so that it cannot tell their owners.
func (x *trial) movesDuringOutage(restart func(meanwhile func())) {
	topic, names, in := x.parent(true), liteNames(80), &inbox{x: x}
	var all []*consumer.Streams
	member := func() *consumer.Streams {
		// The regular refreshes of the route miss the outage.
		c := x.client(slices.Concat(x.d.subscriber, []rocketmq.Option{rocketmq.WithRouteRefresh(70 * time.Second)}))
		s, err := x.streams(c, topic, in, consumer.OnNameLost(func(context.Context, string) {}))
		x.ok(err)
		all = append(all, s)
		return s
	}
	for share := range slices.Chunk(names, 10) {
		x.ok(member().Follow(x.ctx, share...))
	}
	taker := member()
	restart(func() { x.ok(taker.Follow(x.ctx, names...)) })
	x.awaitOneMemberEach(names, all)
	ms := named(numbered(topic, 0, len(names)), len(names))
	x.send(x.producer(), ms...)
	in.await(ms...)
}
