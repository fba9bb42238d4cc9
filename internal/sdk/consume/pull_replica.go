package consume

import (
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// Queues are pulled from the master of their broker. It may suggest a replica for messages that
// it would have to read from its disk. While no master answers, a replica serves the messages
// that it has received, and keeps the offsets. When there is a master again, queues return to it,
// and their offsets are committed there. Ordered queues wait for the master, because it has the
// locks.

// sourceLocked returns where to pull next, and whether that is a replica.
func (q *queue) sourceLocked() (addr string, replica bool) {
	r := q.topic.route.Load()
	if r == nil {
		return "", false
	}
	b, rt := r.Brokers[q.host()], q.c.cfg.Runtime
	master := b.Master()
	switch suggested := b.Addrs[q.source]; {
	case q.source != client.MasterID && suggested != "" && !rt.Down(suggested):
		addr = suggested
	case q.c.ownership.needsMaster():
		addr = master
	default:
		addr = rt.Reader(b)
	}
	return addr, addr != master
}

// withoutMaster reports whether the queue's broker has no master that answers.
func (q *queue) withoutMaster() bool {
	master := q.topic.masterOnly(q.host())
	return master == "" || q.c.cfg.Runtime.Down(master)
}

// recheckSource is called when the queue's broker has another master, or one of its
// servers goes down or comes back. It ends the pause after a failure, and takes back a
// pull that waits at the wrong server, or for a connection to it.
func (q *queue) recheckSource() {
	q.mu.Lock()
	if q.replicated() {
		// A replica may have dropped the offset that it was sent, and be the master now.
		q.commitTime, q.movedAt = time.Time{}, time.Now()
	}
	addr, _ := q.sourceLocked()
	waits := (q.phase == phaseWaiting || q.phase == phaseConnecting && addr != q.asked) && addr != "" && !q.c.cfg.Runtime.Down(addr)
	if waits {
		q.phase = phaseIdle
	}
	q.displaced = q.phase == phasePulling && addr != "" && addr != q.asked
	displaced, conn, token, n := q.displaced, q.conn, q.token, q.pulls
	moved := addr != q.asked
	q.mu.Unlock()
	if moved {
		q.resetWindow()
	}
	switch {
	case waits:
		q.startPull()
	case displaced:
		q.redirectPull(conn, token, n)
	}
}

// redirectPull cancels a pull and sends another one, unless it is being answered.
func (q *queue) redirectPull(conn *remoting.Conn, token remoting.Token, n uint64) {
	if !conn.Cancel(token) {
		return
	}
	q.mu.Lock()
	again := q.phase == phasePulling && q.pulls == n
	if again {
		q.phase = phaseIdle
	}
	q.mu.Unlock()
	if again {
		q.startPull()
	}
}

// masterChanged is called when a broker has another master, or when one of its servers goes down
// or comes back.
func (c *core) masterChanged(broker string) {
	replicated := false
	for _, q := range c.queues() {
		if q.host() == broker {
			q.recheckSource()
			replicated = replicated || q.replicated()
		}
	}
	c.ownership.masterChanged(broker)
	c.commitSoon()
	if replicated {
		kick(c.commitHurry)
	}
	c.rebalanceSoon()
}

// serverChanged is called when the server at addr goes down or comes back.
func (c *core) serverChanged(addr string) {
	changed := make(map[string]bool)
	for _, t := range c.topics.all() {
		r := t.route.Load()
		if r == nil {
			continue
		}
		for name, b := range r.Brokers {
			for _, a := range b.Addrs {
				changed[name] = changed[name] || a == addr
			}
		}
	}
	for name, yes := range changed {
		if yes {
			c.masterChanged(name)
		}
	}
}
