package interop

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// resends gives up one message at its first attempt, and another one at a later attempt.
func (x *trial) resends(running bool) {
	o, ms := x.backlog(8)
	o.attempts = 2
	var mended atomic.Bool
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		switch n := numberOf(m.Body); {
		case mended.Load() || n > 1:
			return nil
		case n == 0:
			return consumer.DeadLetter(errFailed)
		}
		return consumer.RetryAfter(10*time.Millisecond, errFailed)
	}}
	m := x.join(in, o)
	x.deadLetters(2)
	mended.Store(true)
	if !running {
		m.stop()
	}
	resent := 0
	x.until("both are resent", func() bool {
		letters, err := x.d.admin.Resend(x.ctx, x.name)
		x.ok(err)
		resent += len(letters)
		return resent >= 2
	})
	if !running {
		x.join(in, o)
	}
	in.expect(ms...)
}

// withoutProxy returns the deployment of consumers that connect to the name servers.
func (d deployment) withoutProxy() *deployment {
	d.port = remotingPort
	d.proxied = false
	d.subscriber = d.direct
	return &d
}

// pullingTwin returns a trial for the same group, whose members are of a kind that pulls, at the name servers.
func (x *trial) pullingTwin(on *path) *trial {
	twin := newTrial(x.tester, x.d.withoutProxy())
	twin.name = x.name
	twin.path = on
	return twin
}

// leaveRetries runs a member that fails each of some new messages, and stops it before their retries have succeeded.
func (x *trial) leaveRetries(o memberOptions, ms *[]*rocketmq.Message) []*rocketmq.Message {
	failed := &inbox{x: x}
	o.invisible = 10 * time.Second
	stop := x.start(x.member(func(_ context.Context, m *rocketmq.MessageView) error {
		failed.add(m)
		if x.path == asSimple { // its loop has no pause before a retry
			time.Sleep(50 * time.Millisecond)
		}
		return consumer.RetryAfter(5*time.Second, errFailed)
	}, o), nil)
	defer stop()
	added := x.publishMore(o.topic, ms, 10)
	failed.await(added...)
	return added
}

// changesProtocol gives a group from a Push over remoting to a member of the trial's kind, and back.
func (x *trial) changesProtocol() {
	o := memberOptions{topic: x.topic("FIFO")}
	var ms []*rocketmq.Message
	pulling := x.pullingTwin(asPush)

	retries := pulling.leaveRetries(o, &ms)
	if x.d.cluster != nil && x.d.likeApache {
		time.Sleep(client.PullsHeldFor) // as the manual says for the KV store
	}
	in := &inbox{x: x}
	m := x.join(in, o)
	if x.d.port == grpcPort || x.path == asSimple {
		x.awaitFinding("stranded-retries")
		moved := 0
		x.until("the retries are moved", func() bool {
			some, err := x.d.admin.MoveRetries(x.ctx, x.name)
			x.ok(err)
			moved += len(some)
			return moved >= len(retries)
		})
	}
	in.await(retries...)
	m.stop()

	retries = x.leaveRetries(o, &ms)
	pulling.join(in, o)
	in.await(retries...)
	for _, m := range in.all() {
		require.Equal(x, o.topic, m.Topic)
	}
}

// changesProtocolWithBacklog stops a Push that has pulled more than it has handled and has retries waiting, and
// starts one over gRPC as soon as admin.Client.ChangeProtocol has returned.
func (x *trial) changesProtocolWithBacklog() {
	o := memberOptions{topic: x.topic("FIFO")}
	var ms []*rocketmq.Message
	pulling := x.pullingTwin(asPush)
	pulling.leaveRetries(o, &ms)
	x.until("the retries are due", func() bool {
		route, err := x.d.admin.Route(x.ctx, "%RETRY%"+x.name)
		return err == nil && len(route.Publish) > 0 && x.ends("%RETRY%"+x.name) >= len(ms)
	})

	in := &inbox{x: x}
	handle, called := pulling.held(in, x.latch())
	m := pulling.member(handle, o)
	ended := pulling.runUnchecked(m)
	_, err := x.d.admin.ChangeProtocol(x.ctx, x.name, admin.ProtocolChange{To: admin.GRPC})
	require.ErrorContains(x, err, "members online")
	x.publishMore(o.topic, &ms, 200)
	<-called.ctx.Done()
	x.lull()
	_ = m.kill()
	_ = ended()

	moved, err := x.d.admin.ChangeProtocol(x.ctx, x.name, admin.ProtocolChange{To: admin.GRPC})
	x.ok(err)
	require.Len(x, moved, 10)
	x.join(in, o)
	x.publishMore(o.topic, &ms, 20)
	in.expect(ms...)
}

func TestChangeOfProtocolKeepsTheOrderOfRunningMembers(t *testing.T) {
	grpcVariant.inBubble(t, "Ordered", []testbroker.Option{testbroker.Apache("5.5.0")}, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asOrdered
		m := x.join(&inbox{x: x}, memberOptions{topic: x.topic("FIFO")})
		back := admin.ProtocolChange{To: admin.Remoting}
		_, err := d.admin.ChangeProtocol(x.ctx, x.name, back)
		require.ErrorContains(t, err, "members online")
		m.stop()
		_, err = d.admin.ChangeProtocol(x.ctx, x.name, back)
		require.NoError(t, err)
	})
}

func TestChangeOfProtocolSkipsNothing(t *testing.T) {
	grpcVariant.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asPush
		x.changesProtocolWithBacklog()
	})
}

// awaitFinding waits until the doctor has a kind of finding about the trial's group.
func (x *trial) awaitFinding(kind string) (report *doctor.Report) {
	cl := x.client(x.d.direct)
	x.until("the doctor finds "+kind, func() bool {
		var err error
		report, err = doctor.Check(x.ctx, cl, doctor.Options{Group: x.name, StuckAfter: doctor.DefaultStuckAfter})
		x.ok(err)
		return slices.ContainsFunc(report.Findings, func(f doctor.Finding) bool { return f.Kind == kind })
	})
	return report
}

// widensFilter sends messages with a new tag between two releases of a consumer.
func (x *trial) widensFilter() {
	o := memberOptions{topic: x.topic("FIFO"), filter: selector.Tags("old")}
	in := &inbox{x: x}
	ms := published(o.topic, 0, 20)
	for _, m := range ms {
		m.Tag = "new"
	}
	m := x.join(in, o)
	time.Sleep(lull / 4) // into the next poll
	m.stop()
	x.publish(ms)
	x.lull()
	o.filter = selector.Tags("old", "new")
	x.join(in, o)
	in.expect(ms...)
}

// acceptingFewRetries gives an ordered member the limit without which it refuses a group with few retries over gRPC.
func (x *trial) acceptingFewRetries(o memberOptions) memberOptions {
	if x.path.keepsOrder() {
		o.attempts = 100
	}
	return o
}

// closesWithoutAttempts replaces members under a light load, in a group whose messages have few deliveries.
func (x *trial) closesWithoutAttempts(retries int) (longestWait time.Duration) {
	x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, MaxRetries: &retries}))
	o := x.acceptingFewRetries(memberOptions{topic: x.topic("FIFO")})
	var mu sync.Mutex
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		mu.Lock()
		defer mu.Unlock()
		longestWait = max(longestWait, time.Since(m.BornAt))
		return nil
	}}
	leaving := []*pathMember{x.join(in, o), x.join(in, o)}
	last := x.join(in, o)
	var closing sync.WaitGroup
	defer closing.Wait()
	for _, m := range leaving {
		closing.Go(m.stop)
	}
	ms := published(o.topic, 0, 80)
	p := x.producer()
	for _, m := range ms {
		time.Sleep(50 * time.Millisecond)
		x.send(p, m)
	}
	in.expect(ms...)
	closing.Wait()
	last.stop()
	in.requireOnce()
	x.Logf("longest wait %v", longestWait)
	return longestWait
}

// warnsOfMixedProtocols lets a member over gRPC join an ordered group that pulls.
func (x *trial) warnsOfMixedProtocols() {
	x.path = asOrdered
	o := memberOptions{topic: x.topic("FIFO")}
	in := &inbox{x: x}
	var log logMessages
	logging := o
	logging.client = []rocketmq.Option{rocketmq.WithLogger(warningsOf(x, &log))}
	x.keepOrder(x.name, x.path)
	x.pullingTwin(asOrdered).join(in, logging)
	x.join(in, o)
	x.until("the member that pulls warns", func() bool { return log.has("stop all members before the group changes its protocol") })
	x.awaitFinding("mixed-protocols")
}

func (l *logMessages) has(part string) bool {
	return slices.ContainsFunc(l.read(), func(line string) bool { return strings.Contains(line, part) })
}

// mixesPushes lets a member over gRPC join an unordered group that pulls.
func (x *trial) mixesPushes() {
	x.path = asPush
	o := memberOptions{topic: x.topic("FIFO")}
	x.pullingTwin(asPush).join(&inbox{x: x}, o)
	x.join(&inbox{x: x}, o)
	x.awaitFinding("mixed-protocols")
}

func TestMixedProtocolsAreReported(t *testing.T) {
	grpcVariant.inBubble(t, "Ordered", nil, func(t *testing.T, d *deployment) { newTrial(t, d).warnsOfMixedProtocols() })
	grpcVariant.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) { newTrial(t, d).mixesPushes() })
}

func TestOrderedGroupWithRetriesOfPOP(t *testing.T) {
	grpcVariant.inBubble(t, "Ordered", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asPush
		o := memberOptions{topic: x.topic("FIFO")}
		var ms []*rocketmq.Message
		retries := x.leaveRetries(o, &ms)

		in := &inbox{x: x}
		x.path = asOrdered
		x.keepOrder(x.name, x.path)
		time.Sleep(time.Minute)
		m := x.join(in, o)
		x.awaitFinding("stranded-retries")
		m.stop()

		x.pullingTwin(asOrdered).join(in, o)
		in.await(retries...)
	})
}

func TestRetriesOfPOPThatAccessControlKeepsFromPulls(t *testing.T) {
	grpcVariant.inBubble(t, "Push", []testbroker.Option{testbroker.Apache("5.5.1")}, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asPush
		o := memberOptions{topic: x.topic("FIFO")}
		x.leaveRetries(o, new([]*rocketmq.Message))
		time.Sleep(time.Minute)

		var log logMessages
		o.client = []rocketmq.Option{rocketmq.WithLogger(warningsOf(x, &log))}
		x.pullingTwin(asPush).join(&inbox{x: x}, o)
		x.until("the member warns", func() bool { return log.has("access control does not let this member pull the retries") })
		x.awaitFinding("stranded-retries")
	})
}

func TestClosingMemberHandlesLastDeliveries(t *testing.T) {
	for _, kind := range withHandlersOverGRPC {
		grpcVariant.inBubble(t, testName(kind.name), nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = kind
			require.Less(t, x.closesWithoutAttempts(0), time.Second, "the longest wait in virtual time")
		})
	}
}

// A group called group_topic has a retry topic with the name that POP would use for the other group.
func TestPushLeavesTheRetriesOfAnotherGroup(t *testing.T) {
	plainVariant.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asPush
		topic := x.topic("FIFO")
		x.leaveRetries(memberOptions{topic: x.topic("FIFO"), group: x.name + "_" + topic}, new([]*rocketmq.Message))
		in := &inbox{x: x}
		x.join(in, memberOptions{topic: topic})
		time.Sleep(time.Minute)
		require.Empty(t, in.all())
		stranded, err := d.admin.StrandedRetries(x.ctx, x.name)
		require.NoError(t, err)
		require.Empty(t, stranded)
	})
}

func TestResendEndsTheFindingOfFailures(t *testing.T) {
	grpcVariant.inBubble(t, "Push", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asPush
		o, ms := x.backlog(16)
		m := x.join(&inbox{x: x, fail: func(*rocketmq.MessageView) error { return consumer.DeadLetter(errFailed) }}, o)
		x.awaitFinding("failing-group")
		m.stop()

		in := &inbox{x: x}
		m = x.join(in, o)
		_, err := d.admin.Resend(x.ctx, x.name)
		x.ok(err)
		in.expect(ms...)
		m.stop() // Apache's brokers would not list it
		groups, err := d.admin.GroupSummaries(x.ctx)
		x.ok(err)
		require.Len(x, groups, 1)
		require.Empty(x, groups[0].Failures.Failing)
	})
}
