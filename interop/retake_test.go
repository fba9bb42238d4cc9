package interop

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Behind Apache's proxy, a member that takes its names back and one that follows them meanwhile can both be told of a loss.
func TestRetakenNamesKeepOneMember(t *testing.T) {
	names := liteNames(40)
	// try calls race when a has just taken its names back after an outage.
	try := func(name string, race func(x *trial, a, b *consumer.Streams)) {
		grpcVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic, in := x.parent(true), &inbox{x: x}
			a, err := x.streams(x.subscriber(), topic, in)
			x.ok(err)
			x.ok(a.Follow(x.ctx, names[1:]...))
			x.restartBrokers(func() {})
			x.ok(a.Follow(x.ctx, names[0]))
			b, err := x.streams(x.subscriber(), topic, in)
			x.ok(err)
			race(x, a, b)
			time.Sleep(time.Minute) // virtual time
			require.ElementsMatch(t, names, slices.Concat(a.Following(), b.Following()))
			ms := named(numbered(topic, 0, len(names)), len(names))
			x.send(x.producer(), ms...)
			in.expect(ms...)
		})
	}
	try("the other gives up", func(x *trial, _, b *consumer.Streams) {
		x.ok(b.Follow(x.ctx, names[1:]...))
		b.Unfollow(names...) // as after a notice
	})
	try("both retake", func(x *trial, _, b *consumer.Streams) {
		followed := make(chan error)
		x.restartBrokers(func() { go func() { followed <- b.Follow(x.ctx, names...) }() })
		x.ok(<-followed)
	})
	try("FollowFrom before the notice", func(x *trial, a, b *consumer.Streams) {
		time.Sleep(40 * time.Second)
		late := x.d.cluster.On(testbroker.Op(wire.ReqNotifyUnsubscribeLite)).Delay(30 * time.Millisecond)
		x.ok(b.Follow(x.ctx, names...))
		synctest.Wait() // The broker sends its notices after its response.
		late.Remove()
		x.ok(a.FollowFrom(x.ctx, rocketmq.Earliest(), names...))
	})
	try("a later loss counts", func(x *trial, a, b *consumer.Streams) {
		time.Sleep(40 * time.Second)
		x.ok(b.Follow(x.ctx, names...))
		x.lull()
		require.Empty(x, a.Following())
	})
}

// Apache's broker may tell neither of two members that take a name at the same time after an outage. Here the broker
// tells neither because the group is shared until both have taken the names.
func TestUnreportedRetakesKeepOneMember(t *testing.T) {
	for _, v := range []*variant{&plainVariant, &grpcVariant} {
		v.inBubble(t, "restart", nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic, names := x.parent(false), []string{"key-1", "key-2"} // with the same home
			a, err := x.streams(x.subscriber(), topic, &inbox{x: x})
			x.ok(err)
			x.ok(a.Follow(x.ctx, names[1:]...))
			x.restartBrokers(func() {})
			x.ok(a.Follow(x.ctx, names[0])) // returns when a has retaken the other name
			b, err := x.streams(x.subscriber(), topic, &inbox{x: x})
			x.ok(err)
			x.ok(b.Follow(x.ctx, names[1:]...))
			x.ok(d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Exclusive: new(true)}))
			time.Sleep(time.Minute) // virtual time
			require.ElementsMatch(t, names, slices.Concat(a.Following(), b.Following()))
		})
	}
}

// Only the notice of a name's home counts, so none does if the home changes between the notices of two brokers.
// Here no broker sends one, because the group is shared until both members have taken the names.
func TestMoreQueuesBehindAProxyKeepOneMember(t *testing.T) {
	grpcVariant.inBubble(t, "resize", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic, names := x.parent(false), liteNames(16)
		a, err := x.streams(x.subscriber(), topic, &inbox{x: x})
		x.ok(err)
		x.ok(a.Follow(x.ctx, names...))
		b, err := x.streams(x.subscriber(), topic, &inbox{x: x})
		x.ok(err)
		x.ok(b.Follow(x.ctx, names...))
		time.Sleep(time.Minute) // virtual time
		x.ok(d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Exclusive: new(true)}))
		x.ok(d.admin.UpdateTopic(x.ctx, topic, admin.TopicChange{ReadQueues: 9, WriteQueues: 9}))
		time.Sleep(time.Minute)
		require.ElementsMatch(t, names, slices.Concat(a.Following(), b.Following()))
	})
}

// A member also takes a name when it goes back to messages that a broker seems to have skipped.
func TestGoingBackKeepsOneMember(t *testing.T) {
	grpcVariant.inBubble(t, "the other gives up", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic, in, offsets := x.parent(false), &inbox{x: x}, make(chan int64, 16)
		p, ms := x.producer(), named(numbered(topic, 0, 3), 1)
		a, err := consumer.NewStreams(x.subscriber(), x.name, consumer.Subscribe(topic, selector.All(),
			consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error { offsets <- m.Offset; return nil })))
		x.start(a, err)
		x.ok(a.Follow(x.ctx, "key-0"))
		next := func() (offset int64) {
			select {
			case offset = <-offsets:
			case <-x.ctx.Done():
				t.Fatal("a got no message")
			}
			return offset
		}
		x.send(p, ms[0])
		next()
		x.lull()
		x.restartBrokers(func() { x.ok(a.Pause(topic)) })
		time.Sleep(40 * time.Second) // virtual time, in which the retake after the outage ends

		// While the group is shared, b can take a message without a notice to a.
		b, err := x.streams(x.subscriber(), topic, in)
		x.ok(err)
		x.ok(b.Follow(x.ctx, "key-0"))
		x.send(p, ms[1])
		in.await(ms[1])
		x.lull()
		b.Unfollow("key-0")
		x.ok(d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Exclusive: new(true)}))
		x.ok(a.Resume(topic))
		x.lull()
		x.send(p, ms[2])
		require.Zero(t, next(), "a goes back")

		x.ok(b.Follow(x.ctx, "key-0"))
		b.Unfollow("key-0") // as after a notice
		x.lull()
		require.Equal(t, []string{"key-0"}, a.Following())
	})
}

// restartBrokers calls meanwhile when members have noticed that all brokers are down.
func (x *trial) restartBrokers(meanwhile func()) {
	for _, name := range x.d.cluster.Brokers() {
		x.d.cluster.Kill(name)
	}
	time.Sleep(10 * time.Second)
	meanwhile()
	for _, name := range x.d.cluster.Brokers() {
		x.d.cluster.Restart(name)
	}
}

// FollowFrom moves a group in two steps. Both must reach a broker that has just returned.
func TestFollowFromAfterARestartSkipsNothing(t *testing.T) {
	grpcVariant.inBubble(t, "earliest", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic, in := x.parent(true), &inbox{x: x}
		c, err := x.streams(x.subscriber(), topic, in)
		x.ok(err)
		ms := named(numbered(topic, 0, 32), 16)
		d.cluster.Kill("broker-b")
		time.Sleep(10 * time.Second)
		x.send(x.producer(), ms[:16]...)
		d.cluster.Restart("broker-b")
		x.ok(c.FollowFrom(x.ctx, rocketmq.Earliest(), liteNames(16)...))
		in.await(ms[:16]...)
		time.Sleep(30 * time.Second)
		x.send(x.producer(), ms[16:]...)
		in.await(ms...)
	})
}

func TestFollowFromNeedsNoNameServer(t *testing.T) {
	grpcVariant.inBubble(t, "frozen", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic, in := x.parent(true), &inbox{x: x}
		c, err := x.streams(x.subscriber(), topic, in)
		x.ok(err)
		ms := named(numbered(topic, 0, 6), 3)
		x.send(x.producer(), ms...)
		x.ok(c.FollowFrom(x.ctx, rocketmq.Earliest(), liteNames(3)[0]))
		d.cluster.Freeze("namesrv-0")
		defer d.cluster.Thaw("namesrv-0")
		ctx, cancel := context.WithTimeout(x.ctx, 5*time.Second)
		defer cancel()
		x.ok(c.FollowFrom(ctx, rocketmq.Earliest(), liteNames(3)[1:]...))
		in.await(ms...)
	})
}
