package chaos

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// fault is a kind of fault. Faults overlap, so each must cope with a member that is down or frozen.
type fault struct {
	name   string
	inject func(target) (undo func())
	traits trait
}

type trait int

const (
	virtualOnly   trait = 1 << iota
	syncFlushOnly       // other groups do not promise to survive it
	losesData           // the member forgets what it has acknowledged
	losesUnsynced       // the same, with asynchronous flush
)

var faults = []fault{
	{"kill", target.kill, 0},
	{"freeze", target.freeze, 0},
	{"shutdown", target.shutDown, 0},
	{"handover", target.handOver, 0},
	{"majority killed", target.killMajority, 0},
	{"emptied disk", target.wipe, losesData},
	{"replaced member", target.replace, losesData},
	{"partition from all", target.isolate, virtualOnly},
	{"partition of a minority", target.splitOff, virtualOnly},
	{"partition of one link", target.cutLink, virtualOnly},
	{"one-way partition", target.cutOneWay, virtualOnly},
	{"power loss", target.losePower, virtualOnly | losesUnsynced},
	{"power loss of all", target.loseAllPower, virtualOnly | syncFlushOnly},
	{"full disk", target.fillDisk, virtualOnly},
	{"slow disk", target.slowDisk, virtualOnly},
	{"clock jump", target.jumpClock, virtualOnly},
}

// maxClockJump is small enough that no lock expires.
const maxClockJump = 10 * time.Second

// target is the member that a fault hits.
type target struct {
	c    *cluster
	m    *member
	rand *rand.Rand
}

// withOthers returns n members, beginning with the target.
func (t target) withOthers(n int) []*member {
	others := slices.DeleteFunc(slices.Clone(t.c.members()), func(m *member) bool { return m == t.m })
	t.rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append([]*member{t.m}, others[:n-1]...)
}

func hasHost(list []*member, host string) bool {
	return slices.ContainsFunc(list, func(m *member) bool { return m.host == host })
}

func (t target) kill() func() {
	t.m.kill()
	return t.m.start
}

func (t target) freeze() func() {
	t.m.freeze()
	return t.m.thaw
}

func (t target) shutDown() func() {
	assert.NoError(t.c.t, t.m.terminate(), "stopping %s", t.m.name)
	return t.m.start
}

func (t target) handOver() func() {
	_, err := t.c.call(t.m, time.Second, wire.ReqHandover, "")
	t.c.log.Info("CHAOS: handover answered", "err", err) // other faults may prevent it
	return func() {}
}

func (t target) killMajority() func() {
	victims := t.withOthers(t.c.size - t.rand.IntN(t.c.size/2+1))
	for _, m := range victims {
		m.kill()
	}
	return func() {
		for _, m := range victims {
			m.start()
		}
	}
}

func (t target) wipe() func() {
	t.m.kill()
	t.m.machine.wipe()
	return t.m.start
}

// replace kills a member for good and starts one with another name. The group is told in the
// background, so that other faults hit the change.
func (t target) replace() func() {
	t.m.kill()
	t.m.retired = true
	list := slices.Clone(t.c.members())
	i := slices.Index(list, t.m)
	list[i] = nil
	t.c.setMembers(list)
	t.c.background.Go(func() {
		_ = persist(t.c.t.Context(), t.c.changeMembers) // awaitHealthy reports a failure
	})
	return func() {}
}

// changeMembers asks the leader for one change towards the intended members. It returns nil if none is needed.
func (c *cluster) changeMembers() error {
	again := errors.New("the members are not the intended ones yet")
	leader, status := c.leader()
	if leader == nil {
		return again
	}
	for _, m := range c.members() {
		if !slices.ContainsFunc(status.Members, func(x wire.ElectionMember) bool { return x.Name == m.name }) {
			_, err := c.call(leader, time.Second, wire.ReqAddMember, m.peer())
			return errors.Join(again, err)
		}
	}
	for _, x := range status.Members {
		if !slices.ContainsFunc(c.members(), func(m *member) bool { return x.Name == m.name }) {
			_, err := c.call(leader, time.Second, wire.ReqRemoveMember, x.Name)
			return errors.Join(again, err)
		}
	}
	return nil
}

func (t target) isolate() func() { return t.c.net.isolate(t.m.host) }

// blockMembers cuts ways between members. Clients and the name server still reach all of them.
func (t target) blockMembers(blocks cut) func() {
	all := t.c.members()
	return t.c.net.block(func(from, to string) bool { return hasHost(all, from) && hasHost(all, to) && blocks(from, to) })
}

func (t target) splitOff() func() {
	side := t.withOthers(t.c.size / 2)
	return t.blockMembers(func(from, to string) bool { return hasHost(side, from) != hasHost(side, to) })
}

func (t target) cutLink() func() {
	ends := t.withOthers(2)
	return t.blockMembers(func(from, to string) bool { return hasHost(ends, from) && hasHost(ends, to) })
}

func (t target) cutOneWay() func() {
	blocks := pick[cut](t.rand,
		func(from, _ string) bool { return from == t.m.host },
		func(_, to string) bool { return to == t.m.host })
	return pick(t.rand, t.blockMembers, t.c.net.block)(blocks)
}

func (t target) losePower() func() { return t.cutPower(t.m) }

func (t target) loseAllPower() func() { return t.cutPower(t.c.members()...) }

// cutPower stops machines at the same instant. Their connections seem alive until they are back.
func (t target) cutPower(victims ...*member) func() {
	heal := t.c.net.block(func(from, to string) bool { return hasHost(victims, from) || hasHost(victims, to) })
	for _, m := range victims {
		t.c.net.crash(m.host)
		m.virtual().dying.Store(true)
	}
	for _, m := range victims {
		m.kill()
		v := m.virtual()
		v.disk = v.disk.PowerLoss(t.rand.Uint64())
		v.boots++
	}
	return func() {
		heal()
		for _, m := range victims {
			m.start()
		}
	}
}

func (t target) fillDisk() func() {
	full := &t.m.virtual().diskFull
	full.Store(true)
	return func() { full.Store(false) }
}

func (t target) slowDisk() func() {
	delay := &t.m.virtual().diskDelay
	delay.Store(int64(pick[time.Duration](t.rand, 20, 200, 1000) * time.Millisecond))
	return func() { delay.Store(0) }
}

// jumpClock sets the clock wrong. Half of the time it stays so.
func (t target) jumpClock() func() {
	t.c.clockJumped.Store(true)
	offset := &t.m.virtual().clockOffset
	offset.Store(int64(upTo(t.rand, 2*maxClockJump) - maxClockJump))
	return pick(t.rand, func() { offset.Store(0) }, func() {})
}
