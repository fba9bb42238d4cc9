//go:build interop

package interop

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// A meeting is a topic and a group that our client shares with Java's, both over gRPC.
type meeting struct {
	*scenario
	x    *trial
	java *grpcClient // Java's producer
	ours *producer.Producer
	sent []grpcMessage
}

// withJavaOverGRPC pairs our client with the official one at the gRPC port of Apache's proxy.
func withJavaOverGRPC(t *testing.T, s *apacheSite, d *deployment, endpoints string) {
	target := &grpcTarget{cluster: &cluster{name: "proxy " + s.version, apache: true, namesrv: s.namesrv}, endpoints: endpoints, admin: d.admin}
	java := startDriver(t, grpcJava.command(t, ""))
	var all sync.WaitGroup
	for name, c := range map[string]struct {
		kind string
		on   *path
		run  func(*meeting)
	}{
		"whole": {"NORMAL", asPush, (*meeting).whole}, "keys": {"FIFO", asOrdered, (*meeting).keys},
		"delays": {"DELAY", asPush, (*meeting).delays}, "priorities": {"PRIORITY", asSimple, (*meeting).priorities},
		"Push": {"NORMAL", asPush, (*meeting).share}, "Pop": {"NORMAL", asPop, (*meeting).share},
		"Simple": {"NORMAL", asSimple, (*meeting).share}, "Ordered": {"FIFO", asOrdered, (*meeting).share},
	} {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				x := newTrial(t, d)
				x.path = c.on
				m := &meeting{scenario: newScenario(t, target, java, grpcJava, x.name), x: x, ours: x.producer()}
				m.create(c.kind)
				m.java = m.open("producer")
				c.run(m)
				pairing("ours and java grpc "+grpcJava.version, target.name, "%s: messages %d as expected", name, len(m.sent))
			})
		})
	}
	all.Wait()
}

// sendBoth sends a message with Java's producer, and then with ours.
func (m *meeting) sendBoth(g grpcMessage) {
	m.sent = append(m.sent, m.java.send(g))
	ours := &rocketmq.Message{Topic: g.Topic, Body: g.Body, Tag: g.Tag, Keys: g.Keys, Properties: g.Properties, ShardingKey: g.Group}
	if g.DeliverAt != 0 {
		ours.Delay = rocketmq.DeliverAt(time.UnixMilli(g.DeliverAt))
	}
	if g.Priority != 0 {
		ours.Priority = rocketmq.PriorityLevel(g.Priority)
	}
	g.ID = m.x.send(m.ours, ours)[0].MessageID
	m.sent = append(m.sent, g)
}

func asGRPCMessages(views []*rocketmq.MessageView) (all []grpcMessage) {
	for _, v := range views {
		m := v.Message()
		delete(m.Properties, wire.PropPriority) // Message copies it as a property
		priority, _ := v.Priority().Level()
		all = append(all, grpcMessage{Topic: m.Topic, Body: m.Body, Tag: m.Tag, Keys: m.Keys, Properties: m.Properties, Group: m.ShardingKey, Priority: priority, ID: v.ID})
	}
	return all
}

// bothRead checks that a group of each client gets all messages unchanged, and returns them in their order.
func (m *meeting) bothRead() (ours, java []grpcMessage) {
	in := &inbox{x: m.x}
	member := m.x.join(in, memberOptions{topic: m.name, group: m.name + "-ours"})
	java = m.open("simple").take(len(m.sent))
	m.x.until("our member has all messages", func() bool { return len(in.all()) >= len(m.sent) })
	member.stop()
	ours = asGRPCMessages(in.all())
	m.same(m.sent, ours)
	m.same(m.sent, java)
	return ours, java
}

// stored returns what the brokers have.
func (m *meeting) stored() (all []*rocketmq.MessageView) {
	for v, err := range m.admin.Read(m.x.ctx, m.name, admin.Range{}) {
		m.x.ok(err)
		all = append(all, v)
	}
	require.Len(m.t, all, len(m.sent))
	return all
}

func (m *meeting) whole() {
	for i, body := range [][]byte{{0}, noise(100), noise(3 << 20), bytes.Repeat([]byte("compress me "), 250_000)} {
		g := m.message(i, "region", "north")
		g.Body = body
		m.sendBoth(g)
	}
	m.bothRead()
}

func (m *meeting) keys() {
	for i := range 48 {
		g := m.message(i)
		g.Group = fmt.Sprint("konto-\u00fc", i%12)
		m.sendBoth(g)
	}
	ours, java := m.bothRead()
	require.Equal(m.t, idsByGroup(m.sent), idsByGroup(ours))
	require.Equal(m.t, idsByGroup(m.sent), idsByGroup(java))
	homes := map[string]rocketmq.Queue{}
	for _, v := range m.stored() {
		if home, known := homes[v.ShardingKey]; known {
			require.Equal(m.t, home, v.Queue, "both producers give %s the same queue", v.ShardingKey)
		}
		homes[v.ShardingKey] = v.Queue
	}
}

func (m *meeting) delays() {
	due, g := time.Now().Add(grpcLeeway), m.message(0)
	g.DeliverAt = due.UnixMilli()
	m.sendBoth(g)
	m.bothRead()
	for _, v := range m.stored() {
		require.False(m.t, v.StoredAt.Before(due.Add(-time.Second-time.Millisecond)), "delivered early") // brokers round down
	}
}

func (m *meeting) priorities() {
	want := map[string]int{}
	for i, priority := range []int{3, 1, 7, 5} {
		g := m.message(i)
		g.Priority = priority
		m.sendBoth(g)
		for _, sent := range m.sent[2*i:] {
			want[sent.ID] = priority
		}
	}
	ours, _ := m.bothRead()
	for _, g := range ours {
		require.Equal(m.t, want[g.ID], g.Priority)
	}
	for _, v := range m.stored() {
		require.Equal(m.t, want[v.ID], v.Queue.ID, "the priority chooses the queue")
	}
}

// share runs a member of each client in one group, until each has got messages of both producers.
func (m *meeting) share() {
	java, in := m.open("push"), &inbox{x: m.x}
	member := m.x.join(in, memberOptions{topic: m.name})
	var ours, theirs []grpcMessage
	hasBoth := func(got []grpcMessage) bool {
		var producers [2]bool // they take turns
		for _, g := range got {
			producers[max(0, slices.IndexFunc(m.sent, func(s grpcMessage) bool { return s.ID == g.ID }))%2] = true
		}
		return producers[0] && producers[1]
	}
	m.x.until("both members have messages of both producers", func() bool {
		for i := range 16 {
			g := m.message(i)
			if m.x.path == asOrdered {
				g.Group = fmt.Sprint("account", i%8)
			}
			m.sendBoth(g)
		}
		m.x.until("the group has all messages", func() bool {
			theirs = append(theirs, java.reported(len(java.reports))...)
			return len(theirs)+len(in.all()) >= len(m.sent)
		})
		ours = asGRPCMessages(in.all())
		return hasBoth(ours) && hasBoth(theirs)
	})
	member.stop()
	m.same(m.sent, slices.Concat(asGRPCMessages(in.all()), theirs))
	if m.x.path != asOrdered {
		return
	}
	for _, got := range [][]grpcMessage{ours, theirs} {
		share := slices.DeleteFunc(slices.Clone(m.sent), func(s grpcMessage) bool {
			return !slices.ContainsFunc(got, func(g grpcMessage) bool { return g.ID == s.ID })
		})
		require.Equal(m.t, idsByGroup(share), idsByGroup(got))
	}
}
