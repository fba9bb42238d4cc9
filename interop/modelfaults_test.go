package interop

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A killedServer is down until the script restarts it.
type killedServer struct {
	server string
	since  time.Time
}

const (
	// longestDelay is how long a request or response is held back at most. It is below all timeouts of consumers.
	longestDelay = 1500 * time.Millisecond
	// proxyRecovery is how long the proxy keeps a route, and a client waits before it dials again.
	proxyRecovery = 5 * time.Second
	// lockTrust is longer than members rely on a lock, or on the invisible time of the model's messages.
	lockTrust = 40 * time.Second
)

// serversWork reports whether all requests get a timely response.
func (m *model) serversWork() bool {
	return m.down == nil && !m.ledger.active(lostResponse|delay|recovery)
}

func (m *model) crashMember(s step) {
	if member := m.groups[s.group].anyMember(s.random()); member != nil {
		member.leave(true)
	}
}

// cutMember cuts a member off. It goes on running, and returns later.
func (m *model) cutMember(s step) {
	r := s.random()
	member := m.groups[s.group].anyMember(r)
	if member == nil {
		return
	}
	d := oneOf(r, 10*time.Millisecond, time.Second, 10*time.Second, 45*time.Second, 150*time.Second)
	m.ledger.log("cut %s off for %v", member, d)
	m.ledger.excuse(member.group.name, repeats|cut, d)
	member.link.CutFor(d)
}

// cutMemberAndSend sends when a member has been cut off for so long that nothing excuses a repeat. The
// member must not handle those messages again when it returns.
func (m *model) cutMemberAndSend(s step) {
	member := m.groups[s.group].anyMember(s.random())
	if member == nil {
		return
	}
	const away = aftermath + 30*time.Second
	m.ledger.log("cut %s off for %v, and send meanwhile", member, away)
	m.ledger.excuse(member.group.name, repeats, 0)
	m.ledger.excuse(member.group.name, cut, away)
	if m.compared[checkNewTopic] > 0 { // The member may take the others' offsets for its own from the earlier topic.
		m.ledger.excuse(member.group.name, repeats, away)
	}
	member.link.CutFor(away)
	time.Sleep(aftermath + time.Second)
	m.send(s)
}

// losePower crashes a broker just after a send, and sends other messages to the offsets that it has lost.
func (m *model) losePower(s step) {
	if !m.serversWork() {
		return
	}
	r := s.random()
	m.send(s)
	time.Sleep(oneOf(r, 20*time.Millisecond, 300*time.Millisecond))
	server := oneOf(r, m.d.cluster.Brokers()...)
	m.ledger.log("%s loses power", server)
	m.noteDown(server)
	moved := m.d.cluster.MessagesOn(server, modelOverflow)
	m.d.cluster.Crash(server, r.Uint64())
	m.ledger.losePower(moved)
	time.Sleep(oneOf(r, 0, 2*time.Second, time.Minute))
	m.restart()
	s.wait = 0 // Producers may not have noticed the restart yet.
	m.send(s)
}

func (m *model) killOrRestartBroker(s step) {
	m.killOrRestart(oneOf(s.random(), m.d.cluster.Brokers()...))
}

func (m *model) killOrRestartProxy(step) { m.killOrRestart("proxy") }

// killOrRestart leaves at most one server down.
func (m *model) killOrRestart(server string) {
	if m.down != nil {
		m.restart()
		return
	}
	m.ledger.log("kill %s", server)
	m.noteDown(server)
	m.d.cluster.Kill(server)
}

func (m *model) noteDown(server string) {
	m.down = &killedServer{server, time.Now()}
	m.killed = true
	m.ledger.beginOutage()
}

func (m *model) restart() {
	m.ledger.log("restart %s", m.down.server)
	m.ledger.endOutage()
	if m.down.server != "proxy" && time.Since(m.down.since) < lockTrust {
		m.ledger.excuse(allGroups, overlaps, 0) // the broker has forgotten locks that members still rely on
	}
	if m.d.proxied {
		m.ledger.excuse(allGroups, recovery, proxyRecovery)
	}
	m.d.cluster.Restart(m.down.server)
	m.down = nil
}

// pauseBrokers stops all brokers for less than the timeouts, while messages are sent, or a member joins or closes.
// That excuses no repeat, except in a group that uses gRPC.
func (m *model) pauseBrokers(s step) {
	if !m.serversWork() {
		return
	}
	r := s.random()
	d := oneOf(r, 400*time.Millisecond, 1200*time.Millisecond, 2500*time.Millisecond)
	m.ledger.log("pause all brokers for %v", d)
	for _, g := range m.groups {
		if m.d.usesGRPC(g.path) {
			m.ledger.excuse(g.name, repeats, d)
		}
	}
	resumed := m.pause(d, m.d.cluster.Brokers()...)
	defer resumed()
	oneOf(r, m.send, m.send, m.join, m.closeMember)(s)
}

// The requests whose responses are lost or delayed, in groups that belong to one job.
var faultyOps = [][]testbroker.Op{
	{testbroker.SendMessage, testbroker.SendBatch},
	{testbroker.PullMessage, testbroker.PopMessage, popLite},
	{testbroker.AckMessage, testbroker.ChangeInvisible, testbroker.SendBack},
	{testbroker.QueryOffset, testbroker.CommitOffset, testbroker.MaxOffset},
	{testbroker.LockQueues, testbroker.UnlockQueues, claimNames},
	{testbroker.Heartbeat, testbroker.ListConsumers},
	{testbroker.QueryRoute},
}

const (
	popLite    = testbroker.Op(wire.ReqPopLiteMessage)
	claimNames = testbroker.Op(wire.ReqLiteSubscriptionCtl)
)

// someOf returns a rule for about half of the requests of some kinds, and ends it after d.
func (m *model) someOf(r *rand.Rand, ops []testbroker.Op, d time.Duration, apply func(*testbroker.Rule) *testbroker.Handle) {
	var mu sync.Mutex
	coin := rand.New(rand.NewPCG(r.Uint64(), 0))
	handle := apply(m.d.cluster.On(ops...).Optional().Where(func(*testbroker.Call) bool {
		mu.Lock()
		defer mu.Unlock()
		return coin.IntN(2) == 0
	}))
	timer := time.AfterFunc(d, handle.Remove)
	m.Cleanup(func() { timer.Stop() })
}

// loseResponses lets servers carry out a few requests without a response.
func (m *model) loseResponses(s step) {
	r := s.random()
	ops, n, disconnect := oneOf(r, faultyOps...), 1+r.IntN(4), r.IntN(2) == 0
	const lasts = 5 * time.Second
	m.ledger.log("lose up to %d responses to %v, disconnect %t", n, ops, disconnect)
	m.ledger.excuse(allGroups, repeats|lostResponse, lasts+proxyRecovery)
	m.ledger.lostResponses = true
	m.someOf(r, ops, lasts, func(rule *testbroker.Rule) *testbroker.Handle {
		if disconnect {
			return rule.AfterApply().Times(n).Disconnect()
		}
		return rule.AfterApply().Times(n).Drop()
	})
}

// delayResponses lets responses overtake each other for a while.
func (m *model) delayResponses(s step) {
	r := s.random()
	ops := slices.Concat(oneOf(r, faultyOps...), oneOf(r, faultyOps...))
	by, lasts := drawDelay(r)
	m.ledger.log("delay responses to %v by %v for %v", ops, by, lasts)
	m.ledger.excuse(allGroups, repeats|delay, lasts+by)
	m.someOf(r, ops, lasts, func(rule *testbroker.Rule) *testbroker.Handle { return rule.AfterApply().Delay(by) })
}

// delayClaims lets the requests for names overtake each other.
func (m *model) delayClaims(s step) {
	r := s.random()
	by, lasts := drawDelay(r)
	m.ledger.log("delay requests for names by %v for %v", by, lasts)
	m.ledger.excuse(allGroups, repeats|delay, lasts+by)
	m.someOf(r, []testbroker.Op{claimNames}, lasts, func(rule *testbroker.Rule) *testbroker.Handle { return rule.Delay(by) })
}

// stallMember delays a member's responses and notifications. In an exclusive group, members take names meanwhile.
func (m *model) stallMember(s step) {
	r := s.random()
	member := m.groups[s.group].anyMember(r)
	if member == nil {
		return
	}
	by, _ := drawDelay(r)
	m.ledger.log("%s receives nothing for %v", member, by)
	m.ledger.excuse(member.group.name, repeats|delay, by)
	member.link.StallFor(by)
	m.follow(s)
}

func drawDelay(r *rand.Rand) (by, lasts time.Duration) {
	return oneOf(r, 5*time.Millisecond, 300*time.Millisecond, longestDelay), oneOf(r, 5*time.Second, time.Minute)
}

// settle ends all faults, and checks the names of exclusive groups when the members have recovered.
func (m *model) settle(step) {
	m.ledger.log("settle")
	if m.down != nil {
		m.restart()
	}
	for m.ledger.active(cut | lostResponse | delay | recovery) {
		time.Sleep(time.Second)
	}
	for _, g := range m.groups {
		g.awaitStarts()
		if g.names != nil {
			m.count(checkNames)(g.judgeNames())
		}
	}
}
