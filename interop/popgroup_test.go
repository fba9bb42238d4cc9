//go:build interop

package interop

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// popGroups tests groups with members of the type consumer.Pop at Apache's broker.
func popGroups(t *testing.T, version string, c *cluster) {
	d := (&apacheSite{version: version, namesrv: c.namesrv}).deployment(t, version, c.namesrv)
	beside(t, "frozen member", true, func(t *testing.T) {
		pairing(c.name, "16 of "+usPop, "taken over from a frozen one after %v", newTrial(t, d).frozenMember().Round(time.Second))
	})
	beside(t, "dead letters again", true, func(t *testing.T) {
		newTrial(t, d).popResent()
		pairing(c.name, usPop, "dead letters resent 2 handled 2")
	})
	beside(t, "one group", true, func(t *testing.T) { popShared(t, version, c, usPop) })
}

// A freezer stalls the connections of a client, without closing them.
type freezer struct {
	frozen atomic.Bool
	thawed latch
}

func (f *freezer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return freezableConn{conn, f}, nil
}

func (f *freezer) stall() {
	if f.frozen.Load() {
		f.thawed.wait()
	}
}

type freezableConn struct {
	net.Conn
	f *freezer
}

func (c freezableConn) Read(b []byte) (int, error) {
	defer c.f.stall()
	return c.Conn.Read(b)
}

func (c freezableConn) Write(b []byte) (int, error) {
	c.f.stall()
	return c.Conn.Write(b)
}

// frozenMember runs 16 members on 4 queues. Each keeps its first message until all have one. Then
// one freezes. It returns how long the others took from then on.
func (x *trial) frozenMember() time.Duration {
	const members = 16
	topic := x.name + "-shared"
	x.ok(x.d.admin.CreateTopic(x.ctx, admin.TopicConfig{Name: topic, Queues: 4}))
	var busy atomic.Int32
	var kept atomic.Pointer[rocketmq.MessageView]
	f, allBusy := &freezer{thawed: x.latch()}, x.latch()
	defer f.thawed.open()
	join := func(cl *rocketmq.Client, in *inbox) {
		_, _, err := x.runPop(cl, consumer.WithInvisible(popInvisible), in.subscribe(topic, selector.All(), consumer.Concurrency(1)))
		x.ok(err)
	}
	join(x.client(append(slices.Clone(x.d.subscriber), rocketmq.WithDialer(f.dial))), &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		kept.Store(m)
		busy.Add(1)
		f.thawed.wait()
		return errFailed
	}})
	others := &inbox{x: x, fail: func(*rocketmq.MessageView) error {
		busy.Add(1)
		allBusy.wait()
		return nil
	}}
	for range members - 1 {
		join(x.subscriber(), others)
	}
	ms, sent := numbered(topic, 0, 10*members), time.Now()
	x.send(x.producer(), ms...)
	x.until("all members have work", func() bool { return busy.Load() == members })
	f.frozen.Store(true)
	frozen := time.Now()
	allBusy.open()
	others.expect(ms...)
	require.Equal(x, len(ms), len(others.all()))
	again := others.all()[slices.IndexFunc(others.all(), func(m *rocketmq.MessageView) bool { return m.ID == kept.Load().ID })]
	require.Equal(x, []any{topic, 2}, []any{again.Topic, again.Attempt})
	require.GreaterOrEqual(x, time.Since(sent), popInvisible)
	return time.Since(frozen)
}

// popResent resends two dead letters: one from its first attempt, and one from a retry.
func (x *trial) popResent() {
	topic := x.topic("NORMAL")
	ms := numbered(topic, 0, 2)
	var repaired atomic.Bool
	in := &inbox{x: x, fail: func(m *rocketmq.MessageView) error {
		switch {
		case repaired.Load():
			return nil
		case string(m.Body) == "0":
			return consumer.DeadLetter(errFailed)
		}
		return consumer.RetryAfter(time.Second, errFailed)
	}}
	_, _, err := x.runPop(x.subscriber(), consumer.WithMaxAttempts(2), in.subscribe(topic, selector.All()))
	x.ok(err)
	sent := x.send(x.producer(), ms...)
	require.ElementsMatch(x, []string{"0", "1"}, x.deadLetters(2))
	repaired.Store(true)
	_, err = x.operator().Resend(x.ctx, x.name)
	x.ok(err)
	in.expect(ms...)
	for _, m := range in.all() {
		require.Equal(x, []any{topic, sent[m.Body[0]-'0'].MessageID, 1}, []any{m.Topic, m.ID, m.Attempt})
	}
}
