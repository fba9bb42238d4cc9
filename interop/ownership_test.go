package interop

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

// This file has the trials in which a queue changes its owner while a member is slow or away.

// handOverBound returns how long the idle queues of a member that stops may wait.
func (x *trial) handOverBound() time.Duration {
	if x.d.proxied {
		return 3 * time.Second // Members hear of a change up to a second later.
	}
	return 2 * time.Second
}

// twoMembers starts members that share a topic with 4 queues at each broker. The second has a link and its own handler.
func (x *trial) twoMembers(in *inbox, handle func(context.Context, *rocketmq.MessageView) error) (topic string, second *pathMember, l *link) {
	o := memberOptions{topic: x.topic("FIFO")}
	x.resize(o.topic, 4)
	first := x.join(in, o)
	l = x.link()
	o.client = l.options()
	second = x.member(handle, o)
	x.runUnchecked(second)
	half := len(x.queues(o.topic)) / 2
	x.until("the members share the queues", func() bool { return len(first.queues(o.topic)) == half && len(second.queues(o.topic)) == half })
	x.lull()
	return o.topic, second, l
}

// stopsWithSlowCall closes a member while one of its calls hangs, and returns how long its other queues have waited.
// If killed is set, that call never returns.
func (x *trial) stopsWithSlowCall(killed bool) (waited time.Duration) {
	in, release := &inbox{x: x}, x.latch()
	var slow atomic.Pointer[rocketmq.MessageView]
	topic, leaving, l := x.twoMembers(in, func(ctx context.Context, m *rocketmq.MessageView) error {
		if slow.CompareAndSwap(nil, m) {
			select {
			case <-release.ctx.Done():
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return in.handle(ctx, m)
	})
	var ms []*rocketmq.Message
	queues := x.queues(topic)
	// publish puts message n into the queue with the index n.
	elsewhere := func(some []*rocketmq.Message) []*rocketmq.Message {
		return slices.DeleteFunc(slices.Clone(some), func(m *rocketmq.Message) bool {
			return queues[numberOf(m.Body)%publishedKeys%len(queues)] == slow.Load().Queue
		})
	}
	x.publishMore(topic, &ms, len(queues))
	x.until("a call hangs", func() bool { return slow.Load() != nil })
	in.await(elsewhere(ms)...)

	var closing sync.WaitGroup
	defer closing.Wait()
	defer release.open()
	began := time.Now()
	closing.Go(func() { _ = leaving.Close(x.ctx) })
	time.Sleep(100 * time.Millisecond) // in which its pulls end
	in.await(elsewhere(x.publishMore(topic, &ms, 4*len(queues)))...)
	waited = time.Since(began)
	x.Logf("the idle queues have waited for %v", waited)

	time.Sleep(time.Until(began.Add(10 * time.Second)))
	require.Len(x, in.all(), len(elsewhere(ms)), "the busy queue waits for its call")
	if killed {
		l.CutFor(time.Hour)
		_ = leaving.kill()
	} else {
		release.open()
	}
	in.expect(ms...)
	in.requireOnce()
	if x.path.keepsOrder() {
		in.requireOrder()
	}
	return waited
}

// returnsAfterCut cuts a member off until the other has handled new messages in all queues.
func (x *trial) returnsAfterCut() {
	const away = 30 * time.Second
	in := &inbox{x: x}
	var handled atomic.Int32
	topic, _, l := x.twoMembers(in, func(ctx context.Context, m *rocketmq.MessageView) error {
		handled.Add(1)
		return in.handle(ctx, m)
	})
	var ms []*rocketmq.Message
	in.expect(x.publishMore(topic, &ms, 32)...)
	x.awaitCommits(topic)
	l.CutFor(away)
	in.await(x.publishMore(topic, &ms, 200)...)
	before := handled.Load()
	x.until("the member has returned", func() bool {
		time.Sleep(500 * time.Millisecond)
		in.await(x.publishMore(topic, &ms, 16)...)
		return handled.Load() > before
	})
	x.lull()
	in.expect(ms...)
	in.requireOnce()
}

// ownersThatPull are the deployments whose members divide the queues among themselves.
var ownersThatPull = []variant{plainVariant, leastRightsVariant, proxyVariant}

func TestSlowCallHoldsOnlyItsQueue(t *testing.T) {
	for _, v := range ownersThatPull {
		for _, kind := range []*path{asPush, asOrdered, asByKey} {
			for name, killed := range map[string]bool{"returns": false, "killed": true} {
				v.inBubble(t, testName(kind.name)+"/"+name, nil, func(t *testing.T, d *deployment) {
					x := newTrial(t, d)
					x.path = kind
					require.LessOrEqual(t, x.stopsWithSlowCall(killed), x.handOverBound(), "in virtual time")
				})
			}
		}
	}
}

func TestMemberThatReturnsRepeatsNothing(t *testing.T) {
	for _, v := range ownersThatPull {
		for _, kind := range []*path{asPush, asOrdered, asLitePull} {
			v.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = kind
				x.returnsAfterCut()
			})
		}
	}
}
