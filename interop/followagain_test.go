package interop

import (
	"context"
	"math/rand/v2"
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

// The member whose FollowFrom was the last has the name, however soon that follows another one, and despite late notices.
func TestLastFollowFromKeepsTheName(t *testing.T) {
	try := func(name string, race func(x *trial, followFrom func(*consumer.Streams), last, other *consumer.Streams)) {
		grpcVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic, in := x.parent(true), &inbox{x: x}
			last, err := x.streams(x.subscriber(), topic, in)
			x.ok(err)
			other, err := x.streams(x.subscriber(), topic, &inbox{x: x})
			x.ok(err)
			race(x, func(c *consumer.Streams) { x.ok(c.FollowFrom(x.ctx, rocketmq.AtOffset(0), "key-0")) }, last, other)
			time.Sleep(time.Minute) // virtual time
			require.Equal(t, []string{"key-0"}, last.Following())
			require.Empty(t, other.Following())
			ms := named(numbered(topic, 0, 3), 1)
			x.send(x.producer(), ms...)
			in.expect(ms...)
		})
	}
	try("the other has just followed again", func(_ *trial, followFrom func(*consumer.Streams), last, other *consumer.Streams) {
		followFrom(other)
		followFrom(other)
		followFrom(last)
	})
	try("the notice comes after Unfollow", func(x *trial, followFrom func(*consumer.Streams), last, other *consumer.Streams) {
		followFrom(last)
		late := x.d.cluster.On(testbroker.Op(wire.ReqNotifyUnsubscribeLite)).Delay(30 * time.Millisecond)
		x.ok(other.Follow(x.ctx, "key-0"))
		synctest.Wait() // The broker sends its notices after its response.
		late.Remove()
		last.Unfollow("key-0")
		time.Sleep(time.Millisecond)
		followFrom(last)
	})
}

// A member sees a gap when another one moves the group, and may see it before its notice. Here the gap is from a time when the group was shared.
func TestGapDoesNotTakeANameFromItsNextOwner(t *testing.T) {
	grpcVariant.inBubble(t, "moved", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		topic, inA, inB := x.parent(false), &inbox{x: x}, &inbox{x: x}
		p, ms := x.producer(), named(numbered(topic, 0, 3), 1)
		a, err := x.streams(x.subscriber(), topic, inA)
		x.ok(err)
		b, err := x.streams(x.subscriber(), topic, inB)
		x.ok(err)
		handles := func(c *consumer.Streams, in *inbox, m *rocketmq.Message) {
			x.ok(c.Follow(x.ctx, "key-0"))
			x.send(p, m)
			in.await(m)
		}
		handles(a, inA, ms[0])
		x.ok(a.Pause(topic))
		time.Sleep(time.Minute) // virtual time
		x.ok(b.Follow(x.ctx, "key-0"))
		time.Sleep(time.Minute)
		handles(b, inB, ms[1])
		b.Unfollow("key-0")
		x.ok(d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Exclusive: new(true)}))
		x.ok(a.Resume(topic))
		x.lull()
		handles(a, inA, ms[2])
		x.ok(b.Follow(x.ctx, "key-0"))
		time.Sleep(time.Minute)
		require.Equal(t, []string{"key-0"}, b.Following())
		require.Empty(t, a.Following())
	})
}

func TestReaderReconnectsBetweenGateways(t *testing.T) {
	for _, v := range []*variant{&plainVariant, &grpcVariant} {
		v.inBubble(t, "two", nil, func(t *testing.T, d *deployment) { newTrial(t, d).reconnectsBetweenGateways() })
	}
}

// reconnectsBetweenGateways reads a name in parts, each at one of two members. The other has often not unfollowed yet.
func (x *trial) reconnectsBetweenGateways() {
	const connections, each = 40, 3
	topic, p := x.parent(true), x.producer()
	ms := named(numbered(topic, 0, connections*each), 1)
	var gateways [2]*consumer.Streams
	var pieces [2]chan int64
	for i := range gateways {
		pieces[i] = make(chan int64, connections*len(ms))
		c, err := consumer.NewStreams(x.subscriber(), x.name, consumer.Subscribe(topic, selector.All(),
			consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				pieces[i] <- m.Offset
				return nil
			})))
		x.start(c, err)
		gateways[i] = c
	}
	random := rand.New(rand.NewPCG(1, 2))
	for next := int64(0); next < connections*each; {
		i := random.IntN(2)
		if random.IntN(3) == 0 {
			gateways[1-i].Unfollow("key-0")
		}
		x.ok(gateways[i].FollowFrom(x.ctx, rocketmq.AtOffset(next), "key-0"))
		x.send(p, ms[next:next+each]...)
		for end := next + each; next < end; {
			select {
			case offset := <-pieces[i]:
				require.LessOrEqual(x, offset, next)
				next = max(next, offset+1)
			case <-x.ctx.Done():
				x.Fatalf("piece %d has not come; the gateway follows %q", next, gateways[i].Following())
			}
		}
	}
}

func TestFollowStartsANewGroupAtTheBeginning(t *testing.T) {
	for _, v := range []*variant{&plainVariant, &grpcVariant} {
		v.inBubble(t, "cold", nil, func(t *testing.T, d *deployment) { newTrial(t, d).followsColdNames(d.cluster.EvictFromMemory) })
	}
}

// followsColdNames follows names whose messages have left the brokers' memory, at first with a new group.
func (x *trial) followsColdNames(evict func()) {
	const names = 8
	topic, p := x.parent(false), x.producer()
	ms := named(numbered(topic, 0, 6*names), names)
	for _, part := range [][]*rocketmq.Message{ms[:3*names], ms[3*names:]} {
		x.send(p, part...)
		evict()
		in := &inbox{x: x}
		c, err := x.streams(x.subscriber(), topic, in)
		x.ok(err)
		x.ok(c.Follow(x.ctx, liteNames(names)...))
		in.expect(part...)
		x.ok(c.Close(x.ctx))
	}
}

func TestPausedMemberReadsMovedNamesFromTheirBeginning(t *testing.T) {
	for _, v := range []*variant{&plainVariant, &grpcVariant} {
		v.inBubble(t, "resize", nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic, in := x.parent(false), &inbox{x: x}
			c, err := x.streams(x.subscriber(), topic, in)
			x.ok(err)
			x.ok(c.Follow(x.ctx, liteNames(16)...))
			x.ok(c.Pause(topic))
			x.ok(d.admin.UpdateTopic(x.ctx, topic, admin.TopicChange{ReadQueues: 9, WriteQueues: 9}))
			time.Sleep(time.Minute) // virtual time
			ms := named(numbered(topic, 0, 48), 16)
			x.send(x.producer(), ms...)
			d.cluster.EvictFromMemory()
			x.ok(c.Resume(topic))
			in.expect(ms...)
		})
	}
}
