package interop

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/consumer"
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
	try("a later loss counts", func(x *trial, a, b *consumer.Streams) {
		time.Sleep(40 * time.Second)
		x.ok(b.Follow(x.ctx, names...))
		x.lull()
		require.Empty(x, a.Following())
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
