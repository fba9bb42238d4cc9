package interop

import (
	"strconv"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// An action does nothing if the state does not allow it.
type action struct {
	do       func(*model, step)
	weight   int
	optional bool
	needs    func(script) bool    // nil: any script can have it
	suits    func(groupPlan) bool // nil: any group
}

// groupsFor returns the indexes of the groups that an action suits.
func (s script) groupsFor(a *action) (indexes []int) {
	for i, g := range s.groups {
		if a.suits == nil || a.suits(g) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func canCloseWhileBusy(g groupPlan) bool {
	return dividesQueues(g.path) && hasHandlers(g.path) && !g.waits
}
func sharesFilter(g groupPlan) bool { return g.filtered && g.path != asBroadcast }

var actions = []*action{
	{do: (*model).send, weight: 8},
	{do: (*model).join, weight: 3},
	{do: (*model).closeMember, weight: 2},
	{do: (*model).closeBusyMember, weight: 3, needs: func(s script) bool { return hasQueueGroups(s) && s.via != viaGRPC }, suits: canCloseWhileBusy},
	{do: (*model).togglePause, weight: 1, optional: true},
	{do: (*model).pauseBrokers, weight: 2, optional: true},

	{do: (*model).reset, weight: 1, optional: true, needs: hasQueueGroups},
	{do: (*model).skip, weight: 1, optional: true, needs: hasQueueGroups},
	{do: (*model).resend, weight: 2, optional: true, needs: hasQueueGroups},
	{do: (*model).changeProtocol, weight: 2, needs: hasGRPCQueueGroups},
	{do: (*model).addQueues, weight: 2, optional: true, needs: canGrow},
	{do: (*model).addBroker, weight: 1, optional: true, needs: canGrow},
	{do: (*model).deployFilter, weight: 3, needs: comparesFilters, suits: sharesFilter},
	{do: (*model).recreateTopic, weight: 2, needs: func(s script) bool { return s.losesPower }},
	{do: (*model).evict, weight: 2, needs: func(s script) bool { return s.evicts }},

	{do: (*model).crashMember, weight: 1, optional: true},
	{do: (*model).cutMember, weight: 2, optional: true},
	{do: (*model).cutMemberAndSend, weight: 2, optional: true, needs: hasQueueGroups},
	{do: (*model).losePower, weight: 3, optional: true, needs: func(s script) bool { return s.losesPower }},
	{do: (*model).stallMember, weight: 3, optional: true},
	{do: (*model).killOrRestartBroker, weight: 3, optional: true},
	{do: (*model).killOrRestartProxy, weight: 2, optional: true, needs: func(s script) bool { return s.via != viaBrokers }},
	{do: (*model).loseResponses, weight: 2, optional: true},
	{do: (*model).delayResponses, weight: 3, optional: true},

	{do: (*model).follow, weight: 8, needs: hasLiteGroups},
	{do: (*model).unfollow, weight: 1, optional: true, needs: hasLiteGroups},
	{do: (*model).delayClaims, weight: 3, optional: true, needs: hasLiteGroups},
	{do: (*model).settle, weight: 2, needs: hasLiteGroups},
}

func hasLiteGroups(s script) bool  { return s.topicType == testbroker.TypeLite }
func hasQueueGroups(s script) bool { return !hasLiteGroups(s) }

// canGrow reports whether groups must read added queues from their beginning. Over gRPC they do that
// only while the beginning is in memory.
func canGrow(s script) bool { return !s.evicts || s.variant.port == remotingPort }

// send does not wait for asynchronous sends, so that later steps meet them.
func (m *model) send(s step) {
	sender, r := m.senderFor(s.way), s.random()
	first := len(m.ledger.sends)
	ms := numbered(modelTopic, first, first+s.count)
	m.tag(ms)
	withKeys := r.IntN(2) == 0 && m.script.topicType != testbroker.TypeTransaction
	switch {
	case hasLiteGroups(m.script):
		withKeys = true
		named(ms, modelNames)
	case withKeys:
		for i, msg := range ms { // each producer has its own
			msg.ShardingKey = testName(s.way.name) + "-" + strconv.Itoa(i%9)
		}
	}
	if r.IntN(16) == 0 {
		pad(ms[1], 3<<20)
	}
	early := 0
	if r.IntN(2) == 0 && sender.producer != nil {
		early = len(ms) / 2
	}
	m.ledger.log("send %d to %d by %s, the first %d asynchronously, keys %t", first, first+s.count-1, s.way.name, early, withKeys)
	mustSucceed := m.serversWork() && s.wait > 0
	began := time.Now()
	receipts := make([]receipt, early)
	sendAsync(m.ctx, sender.producer, ms[:early], receipts, nil)
	for _, part := range [][]receipt{receipts, sender.begin(ms[early:])} {
		for i := range part {
			m.ledger.sends = append(m.ledger.sends, ledgerSend{
				receipt: &part[i],
				at:      began,
				way:     s.way,
				certain: s.way != byOneway,
				ordered: withKeys,
			})
		}
	}
	if mustSucceed {
		m.ok(sender.flush(m.ctx))
		for n, sent := range m.ledger.sends[first:] {
			require.NoError(m, sent.receipt.err, "message %d, while all servers work", first+n)
		}
	}
}

func (m *model) senderFor(way *path) *pathSender {
	if m.senders[way] == nil {
		m.path = way
		m.senders[way] = m.sender(senderOptions{topic: modelTopic, defaultTimeouts: true, client: []rocketmq.Option{m.ledger.logger(allGroups, way.name)}})
	}
	return m.senders[way]
}

func (m *model) join(s step) {
	if g := m.groups[s.group]; len(g.members) == 0 || len(g.members) < 4 && g.path != asBroadcast {
		g.join()
	}
}

func (m *model) closeMember(s step) {
	if member := m.groups[s.group].anyMember(s.random()); member != nil {
		member.leave(false)
	}
}

// closeBusyMember closes a member while one of its calls hangs. Its other queues must go on meanwhile.
func (m *model) closeBusyMember(s step) {
	g := m.groups[s.group]
	if g.pops() || !m.serversWork() {
		return
	}
	for len(g.members) < 2 {
		g.join()
	}
	m.settle(s)
	g.prepareToCatchUp()
	time.Sleep(2 * aftermath) // in which the backlog is handled, and the locks of dead members expire
	leaving, release := g.anyMember(s.random()), make(chan struct{})
	leaving.holdUntil.Store(&release)
	m.sendToEachQueue()
	time.Sleep(25 * time.Second) // in which the other calls end, even slow ones that fail twice
	busy := leaving.heldQueues.Load()
	if leaving.holdUntil.Store(nil); busy == nil { // It has no queue.
		close(release)
		return
	}

	var closing sync.WaitGroup
	began := time.Now()
	closing.Go(func() { _ = leaving.Close(m.ctx) })
	time.Sleep(time.Millisecond)
	sent := m.sendToEachQueue()
	time.Sleep(20 * time.Second)
	close(release)
	closing.Wait()
	for _, q := range *busy {
		delete(sent, q)
	}
	m.count(checkIdleQueues)(m.ledger.judgeFirstCalls(g.name, sent, began.Add(g.handOverBound())))
	leaving.tasks.Wait()
	leaving.failure.Store(nil) // Run has not ended by itself.
	leaving.leave(false)
}

// sendToEachQueue returns the numbers of the messages.
func (m *model) sendToEachQueue() map[rocketmq.Queue]int {
	p, err := producer.New(m.operator)
	m.ok(err)
	defer func() { m.ok(p.Close(m.ctx)) }()
	numbers := make(map[rocketmq.Queue]int)
	for _, q := range m.trial.queues(modelTopic) {
		n := len(m.ledger.sends)
		numbers[q] = n
		m.ledger.sends = append(m.ledger.sends, ledgerSend{receipt: &receipt{}, at: time.Now(), way: sendPaths[0], certain: true})
		msg := numbered(modelTopic, n, n+1)[0]
		msg.Tag = tagPaid
		_, err := p.Send(m.ctx, msg, producer.To(q))
		m.ok(err)
	}
	return numbers
}

func (m *model) togglePause(s step) {
	if member := m.groups[s.group].anyMember(s.random()); member != nil {
		member.setPaused(!member.paused)
	}
}

// movable reports whether an operator can move the offsets of a group. Brokers have none of a broadcasting
// one, and a member that is cut off misses the reset.
func (m *model) movable(g *modelGroup) bool {
	return m.serversWork() && !g.hasCutMember() && g.path != asBroadcast
}

func (m *model) reset(s step) {
	g := m.groups[s.group]
	if !m.movable(g) {
		return
	}
	m.ledger.log("reset %s", g.name)
	m.ledger.excuse(g.name, repeats|overlaps, settling)
	m.ledger.note(g.name, event{reset: true})
	_, err := m.d.admin.ResetOffset(m.ctx, g.name, modelTopic, rocketmq.Earliest())
	m.ok(err)
	time.Sleep(settling)
}

func (m *model) skip(s step) {
	g := m.groups[s.group]
	if !m.movable(g) {
		return
	}
	m.ledger.log("skip the backlog of %s", g.name)
	m.ledger.excuse(g.name, repeats|overlaps, settling)
	skipped := new([]admin.QueueOffset)
	m.ledger.note(g.name, event{skipped: skipped})
	var err error
	*skipped, err = m.d.admin.ResetOffset(m.ctx, g.name, modelTopic, rocketmq.Latest())
	m.ok(err)
}

// addQueues adds queues one by one. The client that does that must know them long before its periodic refresh.
func (m *model) addQueues(s step) {
	const maxQueues = 8
	if m.down != nil || m.ledger.active(lostResponse) || m.queues == maxQueues {
		return
	}
	rt := bridge.Of(m.operator).Runtime
	_, err := rt.Route(m.ctx, modelTopic)
	m.ok(err)
	for range min(1+s.random().IntN(3), maxQueues-m.queues) {
		m.queues++
		m.ledger.log("resize to %d queues", m.queues)
		m.ok(admin.New(m.operator).UpdateTopic(m.ctx, modelTopic, admin.TopicChange{ReadQueues: m.queues, WriteQueues: m.queues}))
	}
	want := m.queues * len(m.d.cluster.Brokers())
	m.compared[checkOwnChange]++
	var known int
	eventually.Within(3*longestDelay, eventually.Every(10*time.Millisecond), func() bool {
		route, _ := rt.CachedRoute(modelTopic)
		known = len(route.Publish)
		return known == want
	})
	require.True(m, known == want, "%s: it knows %d of %d queues", checkOwnChange, known, want)
}

// addBroker comes before addQueues, because a new broker has as many queues as the topic had at first.
func (m *model) addBroker(step) {
	if m.serversWork() && len(m.d.cluster.Brokers()) < 3 && m.queues == 2 {
		m.ledger.log("add %s", m.d.cluster.AddBroker())
	}
}

func (m *model) evict(step) {
	m.ledger.log("evict")
	m.d.cluster.EvictFromMemory()
}
