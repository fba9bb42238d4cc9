package interop

import (
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/client"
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
		m.resetToCommitted(g)
		if g.plan.waits || g.plan.batches {
			m.ledger.excuse(g.name, repeats, 0) // POP does not know which messages after the committed offset are finished
		}
		g.d = m.d
	}
	g.changedProtocol = true
	m.ledger.log("%s changes its protocol, to gRPC: %t", g.name, g.d == m.d)
	g.join()
}

// resetToCommitted waits and resets a stopped group, as the manual requires for the KV store. That store would
// continue after the last pulls, which a member over gRPC can neither see nor rewind.
// No committed offset moves, so the ledger still finds any message that was committed but not handled.
func (m *model) resetToCommitted(g *modelGroup) {
	time.Sleep(client.PullsHeldFor)
	lag, err := m.d.admin.Lag(m.ctx, g.name)
	m.ok(err)
	for _, q := range lag.Queues {
		if q.Queue.Topic != modelTopic {
			continue
		}
		offset, committed := m.d.cluster.Offset(g.name, q.Queue)
		if committed && offset < q.End {
			m.ledger.log("reset %s to its offset %d in %s", g.name, offset, q.Queue)
			if g.pops() && !g.path.keepsOrder() {
				m.ledger.excuse(g.name, repeats, 0) // the committed offset is where the last POP began
			}
			_, err := m.d.admin.ResetOffset(m.ctx, g.name, modelTopic, rocketmq.AtOffset(offset), q.Queue)
			m.ok(err)
		}
	}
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
