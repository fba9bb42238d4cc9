//go:build interop

package interop

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Java's driver has more requests for lite topics:
//
//	op           fields                                                       reply
//	lite         like push, with the parent as topic
//	subscribe    topic, the name; filter, its start: min, max or an offset
//	unsubscribe  topic
//	subscribed                                                                handle, the names
//
// It sends a message with the property "lite" to that lite topic, and reports the lite topic of a message as its group.

// TestLiteJava pairs our client with Java's lite consumer and producer, at two brokers.
// TestLiteTopicsAtApache does the same at Apache's servers.
func TestLiteJava(t *testing.T) {
	java := startDriver(t, grpcJava.command(t, ""))
	for _, v := range []variant{{name: "testbroker"}, {name: "testbroker proxy", options: []testbroker.Option{testbroker.Proxy()}, port: grpcPort}} {
		t.Run(v.name, func(t *testing.T) {
			c := testbroker.New(t, append(v.options, testbroker.Brokers(2))...)
			liteWithJava(t, v.name, v.start(t, c), java, c.Endpoints())
		})
	}
}

// A liteMeeting is a parent topic and a group that our client shares with Java's.
type liteMeeting struct {
	*trial
	java   *scenario
	parent string
	ours   *producer.Producer
}

func liteWithJava(t *testing.T, server string, d *deployment, java *driver, endpoints string) {
	var all sync.WaitGroup
	for name, c := range map[string]struct {
		fifo, exclusive bool
		run             func(*liteMeeting)
	}{
		"to Java": {true, false, (*liteMeeting).toJava}, "from Java": {true, false, (*liteMeeting).fromJava},
		"starts": {true, false, (*liteMeeting).starts}, "exclusive": {true, true, (*liteMeeting).takeTurns},
		"retry in the client": {true, false, (*liteMeeting).retry}, "retry by the broker": {false, false, (*liteMeeting).retry},
	} {
		if !c.fifo && d.cluster == nil { // at Apache's proxy the message takes about a minute to come again
			continue
		}
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				x := newTrial(t, d)
				m := &liteMeeting{trial: x, parent: x.parent(c.exclusive), ours: x.producer()}
				x.ok(d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: x.name, Ordered: &c.fifo}))
				m.java = newScenario(t, &grpcTarget{endpoints: endpoints}, java, grpcJava, x.name)
				m.java.config.Topic = m.parent
				c.run(m)
				pairing("ours and java grpc "+grpcJava.version, server, "lite topics, %s: as expected", name)
			})
		})
	}
	all.Wait()
}

func subscribeLite(c *grpcClient, name, start string) {
	c.t.Helper()
	c.do(driverRequest{Op: "subscribe", Topic: name, Filter: start})
}

// expectLite checks that the next messages of Java's listener are these, in their order within each name.
func expectLite(c *grpcClient, ms ...*rocketmq.Message) []grpcMessage {
	c.t.Helper()
	reported, want, got := c.reported(len(ms)), map[string][]string{}, map[string][]string{}
	for i, m := range ms {
		want[m.LiteTopic] = append(want[m.LiteTopic], string(m.Body))
		got[reported[i].Group] = append(got[reported[i].Group], string(reported[i].Body))
	}
	require.Equal(c.t, want, got)
	return reported
}

// toJava has a backlog in each name, and then new messages.
func (m *liteMeeting) toJava() {
	const names = 8
	java, ms := m.java.open("lite"), named(numbered(m.parent, 0, 20*names), names)
	m.send(m.ours, ms[:len(ms)/2]...)
	for _, name := range liteNames(names) {
		subscribeLite(java, name, "min")
	}
	m.send(m.ours, ms[len(ms)/2:]...)
	expectLite(java, ms...)
}

// fromJava lets the producers take turns in each name. A name's offsets have no gap only if both choose the same broker.
func (m *liteMeeting) fromJava() {
	const names = 16
	in := &inbox{x: m.trial}
	c, err := m.streams(m.subscriber(), m.parent, in)
	m.ok(err)
	m.ok(c.Follow(m.ctx, liteNames(names)...))
	java, ms := m.java.open("producer"), named(numbered(m.parent, 0, 5*names), names)
	for i, msg := range ms {
		if i/names%2 == 1 {
			m.send(m.ours, msg)
			continue
		}
		java.send(grpcMessage{Topic: m.parent, Body: msg.Body, Tag: "java", Keys: []string{}, Properties: map[string]string{"lite": msg.LiteTopic}})
	}
	in.expect(ms...)
	in.requireOrder()
	in.requireOnce()
	brokers := map[string]bool{}
	for _, v := range in.all() {
		n := numberOf(v.Body)
		require.Equal(m, []any{ms[n].LiteTopic, int64(n / names)}, []any{v.LiteTopic, v.Offset})
		brokers[v.Queue.Broker] = true
	}
	require.Len(m, brokers, 2)
}

// starts gives three names a start each. Then it removes one, which later continues where it has stopped.
func (m *liteMeeting) starts() {
	java, ms := m.java.open("lite"), named(numbered(m.parent, 0, 18), 3)
	m.send(m.ours, ms[:9]...)
	m.stored(m.parent, ms[:9]...)
	for i, start := range []string{"min", "2", "max"} {
		subscribeLite(java, ms[i].LiteTopic, start)
	}
	m.send(m.ours, ms[9:12]...)
	expectLite(java, ms[0], ms[3], ms[6], ms[7], ms[9], ms[10], ms[11])

	java.do(driverRequest{Op: "unsubscribe", Topic: "key-0"})
	for round := range slices.Chunk(ms[12:], 3) {
		m.send(m.ours, round...)
		expectLite(java, round[1:]...)
	}
	subscribeLite(java, "key-0", "")
	expectLite(java, ms[12], ms[15])
}

// retry fails once. In a FIFO group Java repeats the call itself, and otherwise it gives the message back.
func (m *liteMeeting) retry() {
	java, ms := m.java.open("lite"), named(numbered(m.parent, 0, 2), 1)
	subscribeLite(java, "key-0", "")
	ms[0].Properties = map[string]string{"fail": "1"}
	m.send(m.ours, ms[0])
	got := expectLite(java, ms[0], ms[0])
	require.Equal(m, []int{1, 2}, []int{got[0].Attempt, got[1].Attempt})
	m.send(m.ours, ms[1])
	expectLite(java, ms[1])
}

// takeTurns moves a name from Java to our member and back.
func (m *liteMeeting) takeTurns() {
	in, lost := &inbox{x: m.trial}, make(chan string, 10)
	c, err := m.streams(m.subscriber(), m.parent, in, consumer.OnNameLost(func(_ context.Context, name string) { lost <- name }))
	m.ok(err)
	java, ms := m.java.open("lite"), named(numbered(m.parent, 0, 9), 1)
	subscribeLite(java, "key-0", "")
	m.send(m.ours, ms[:3]...)
	expectLite(java, ms[:3]...)

	m.ok(c.Follow(m.ctx, "key-0"))
	m.until("Java has lost the name", func() bool { return java.do(driverRequest{Op: "subscribed"}).Handle == "" })
	m.send(m.ours, ms[3:6]...)
	in.expect(ms[3:6]...)

	subscribeLite(java, "key-0", "")
	m.until("our member has lost the name", func() bool { return len(lost) > 0 })
	require.Equal(m, "key-0", <-lost)
	require.Empty(m, c.Following())
	m.send(m.ours, ms[6:]...)
	expectLite(java, ms[6:]...)
	in.expect(ms[3:6]...)
}
