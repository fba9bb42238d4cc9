package interop

import (
	"errors"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

func hasGRPCQueueGroups(s script) bool { return hasQueueGroups(s) && s.via == viaGRPC }

// changeProtocol takes a group from gRPC to remoting or back. It stops all members first, but waits
// neither for the backlog nor for retries.
func (m *model) changeProtocol(s step) {
	g := m.groups[s.group]
	if !m.movable(g) {
		return
	}
	g.shrinkTo(0)
	if g.d == m.d {
		g.d = m.d.withoutProxy()
		m.ledger.excuse(g.name, repeats, 0) // during a backlog, the KV store's committed offsets are one POP behind
	} else {
		g.d = m.d
	}
	g.changedProtocol = true
	m.ledger.log("%s changes its protocol, to gRPC: %t", g.name, g.d == m.d)
	g.join()
}

// givesUp reports whether the group's handlers make some messages dead letters. Those would leave gaps in an order.
func (g *modelGroup) givesUp() bool { return g.path == asPush || g.path == asPop }

func (m *model) resend(s step) {
	if g := m.groups[s.group]; m.movable(g) {
		m.redeliver(g)
	}
}

// redeliver does what an operator does about dead letters, and about the retries that a change of protocol has stranded.
func (m *model) redeliver(g *modelGroup) {
	if !g.givesUp() {
		return
	}
	resent, err := m.d.admin.Resend(m.ctx, g.name)
	if !errors.Is(err, rocketmq.ErrNotFound) {
		m.ok(err)
	}
	var moved []admin.ResendResult
	if g.changedProtocol {
		moved, err = m.d.admin.MoveRetries(m.ctx, g.name)
		m.ok(err)
	}
	m.compared[checkResent] += len(resent)
	if len(resent)+len(moved) > 0 {
		m.ledger.log("resend %d dead letters of %s, and move %d retries", len(resent), g.name, len(moved))
	}
}
