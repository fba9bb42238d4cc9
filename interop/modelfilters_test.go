package interop

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The tags of the model's messages. No group with a filter wants tagCreated. Refunds are only sent during a deployment.
const (
	tagPaid     = "paid"
	tagRefunded = "refunded"
	tagCreated  = "created"
)

var (
	usualFilter  = selector.Tags(tagPaid, tagRefunded)
	narrowFilter = selector.Tags(tagPaid)
)

// tag gives the messages of a send their tags. The last ones are filtered out, so that a broker can lose just those.
func (m *model) tag(ms []*rocketmq.Message) {
	for i, msg := range ms {
		switch {
		case i >= len(ms)*2/3:
			msg.Tag = tagCreated
		case m.sendsRefunds && i%2 == 0:
			msg.Tag = tagRefunded
		default:
			msg.Tag = tagPaid
		}
	}
}

// wanted returns the stored messages that the group's filter selects.
func (g *modelGroup) wanted(stored []storedMessage) []storedMessage {
	return slices.DeleteFunc(slices.Clone(stored), func(m storedMessage) bool { return g.plan.filtered && m.tag == tagCreated })
}

// comparesFilters reports whether members can learn each other's filters. That takes remoting, and a permission.
func comparesFilters(s script) bool {
	return hasQueueGroups(s) && s.via != viaGRPC && s.variant.name != leastRightsVariant.name
}

// deployFilter sends refunds while members with the narrow filter run beside those with the usual one. The first
// deployment of a script widens the filter. Later the group may owe refunds, so it keeps a member that wants them.
func (m *model) deployFilter(s step) {
	g := m.groups[s.group]
	unlisted := g.path == asSimple && m.script.via != viaBrokers // The bundled proxy lists no gRPC sessions.
	if unlisted || g.changedProtocol || !m.serversWork() {
		return
	}
	m.settle(s)
	g.prepareToCatchUp()
	time.Sleep(aftermath) // in which brokers forget the members that have crashed
	began, widens := time.Now(), !m.sentRefunds
	m.ledger.log("%s gets a member with the narrow filter, first: %t", g.name, widens)
	if widens {
		g.shrinkTo(0)
	}
	g.filter = narrowFilter
	g.join()
	narrow := g.members[len(g.members)-1]
	g.filter = usualFilter
	g.awaitStarts()
	if widens {
		g.join()
		g.awaitStarts()
	}
	m.sendsRefunds, m.sentRefunds = true, true
	s.wait = time.Second
	m.send(s)
	m.sendsRefunds = false
	time.Sleep(oneOf(s.random(), 20*time.Millisecond, 2*time.Second, time.Minute))
	narrow.leave(false)
	m.compared[checkFilters]++
	m.ledger.excuseSince(g.name, repeats, began) // A list of finished messages only serves a member with the same filter.
}

// recreateTopic deletes the topic and creates it again. Like Apache's brokers, the bundled ones may hold the pulls meanwhile.
func (m *model) recreateTopic(s step) {
	if !m.serversWork() {
		return
	}
	for _, sender := range m.senders {
		m.ok(sender.flush(m.ctx))
	}
	r := s.random()
	held := r.IntN(2) == 0
	m.ledger.log("create the topic again, pulls are held: %t", held)
	m.ledger.loseTopic()
	m.ledger.excuse(allGroups, repeats|overlaps|recovery, settling)
	if held {
		responses := m.d.cluster.On(testbroker.PullMessage).Topic(modelTopic).Optional().Hold()
		defer responses.Release()
		time.Sleep(settling) // in which the pulls that wait at the brokers end
	}
	m.ok(m.d.admin.DeleteTopic(m.ctx, modelTopic))
	time.Sleep(time.Second)
	m.d.cluster.CreateTopic(modelTopic, m.queues)
	m.ledger.excuse(allGroups, repeats|overlaps|recovery, settling)
	m.send(s)
	m.compared[checkNewTopic]++
}

// loseTopic excuses the loss of all messages so far. The offsets of earlier skips mean nothing any more.
func (l *ledger) loseTopic() {
	for i := range l.sends {
		l.sends[i].certain, l.sends[i].ordered = false, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.groups {
		h.events = append(h.events, event{reset: true})
	}
}
