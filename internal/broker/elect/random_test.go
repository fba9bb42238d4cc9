package elect

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/crashtest"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

// A seed decides the faults, but not raft's timeouts or the order of goroutines. To repeat a failure:
//
//	CRASH_SEEDS=1000 go test -tags slow -run 'TestSimulation/seed=17$' -count 100
func TestSimulation(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	acked, terms := 0, 0
	n := crashtest.Seeds(t, 12)
	for seed := range seed.Range(t, n) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			s := mustHold(t, setup{seed: seed, async: seed%3 == 2}, randomFaults)
			acked, terms = acked+s.history.acked, terms+len(s.net.leaders)
		})
	}
	t.Logf("%d seeds, %d leaders, %d messages acknowledged", n, terms, acked)
}

// One member of a busy group loses power again and again, mostly without having flushed. That
// reaches states of its files that are rare in TestSimulation.
func TestPowerLossOfOneMember(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for seed := range seed.Range(t, crashtest.Seeds(t, 4)) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			mustHold(t, setup{seed: seed, async: seed%4 > 0}, repeatedPowerLoss)
		})
	}
}

func repeatedPowerLoss(s *sim) {
	m, _, _ := s.settle()
	w := storm{sim: s, dice: s.rand, victim: m}
	for range 20 {
		m.crashAt(w.death(m), after(w.dice.IntN(300)))
		m.start()
		for range w.dice.IntN(30) {
			w.load()
			s.pass(w.upTo(60 * time.Millisecond))
			if w.dice.IntN(8) == 0 {
				w.operate(m)
			}
		}
		if w.dice.IntN(4) == 0 {
			s.settle()
		}
	}
}

// after matches all file operations except the next n.
func after(n int) func(mfile.CrashOp) bool {
	return func(mfile.CrashOp) bool {
		n--
		return n < 0
	}
}

// storm is a series of overlapping faults.
type storm struct {
	*sim
	dice *rand.Rand // of one fault, so that its outcome does not change later ones
	// victim is the only machine that may lose data, as the group does not recover by itself
	// if a majority does. It is nil while the group is being founded.
	victim *machine
}

func randomFaults(s *sim) {
	if s.seed%4 == 1 {
		s.runAlone(s.machines[s.rand.IntN(3)])
	}
	for range s.rand.IntN(3) {
		s.newMachine()
	}
	for _, m := range s.machines {
		m.start()
	}
	w := storm{sim: s}
	for i := range uint64(100) {
		w.dice = rand.New(rand.NewPCG(s.seed, 2+i))
		if i%30 == 10 {
			s.settle()
			for _, m := range s.machines[:3] {
				m.lostData = false
			}
			w.victim = w.anyMachine()
		}
		w.fault()
		for range w.dice.IntN(12) {
			w.load()
			s.pass(w.upTo(60 * time.Millisecond))
		}
	}
}

func (w *storm) anyMachine() *machine { return w.machines[w.dice.IntN(len(w.machines))] }

func (w *storm) upTo(d time.Duration) time.Duration {
	return time.Duration(w.dice.Int64N(d.Microseconds())) * time.Microsecond
}

// topic returns some topics so rarely that cleaning removes all their records.
func (w *storm) topic() string { return string(rune('a' + min(int(w.dice.ExpFloat64()), 4))) }

// load uses all members that believe to lead.
func (w *storm) load() {
	for _, m := range w.running() {
		if !m.view().Serving {
			continue
		}
		for range w.dice.IntN(4) {
			w.put(m, w.topic(), w.dice.IntN(1500))
		}
		if w.dice.IntN(30) == 0 {
			topic := w.topic()
			w.request(m, "delete "+topic, func(ctx context.Context) error { return m.store.DeleteTopic(ctx, topic) })
		}
		v := m.table.Add(1)
		m.journal.After(func(err error) {
			if err == nil {
				w.confirm(v)
			}
		})
	}
}

func (w *storm) fault() {
	m := w.anyMachine()
	if leader := w.leader(); w.dice.IntN(3) == 0 && leader != nil {
		m = leader
	}
	switch w.dice.IntN(10) {
	case 0, 1:
		w.crash(m)
	case 2:
		w.disturb(m)
	case 3:
		w.disturbNetwork(m)
	case 4, 5:
		w.operate(m)
	case 6:
		w.note("the network heals")
		w.net.heal()
	default:
		for _, m := range w.machines {
			if w.dice.IntN(3) > 0 {
				w.note("%s is repaired", m.Name)
				m.repair()
			}
		}
	}
}

// death returns a way in which the machine may die.
func (w *storm) death(m *machine) func() {
	if w.dice.IntN(4) > 0 && (!w.async || m == w.victim) {
		return m.losePower
	}
	return m.kill
}

func (w *storm) crash(m *machine) {
	switch w.dice.IntN(8) {
	case 0:
		m.stop()
	case 1:
		for _, m := range w.machines {
			w.death(m)()
		}
	case 2:
		if w.victim != nil {
			w.victim.replaceDisk(newDisk())
		}
	case 3:
		w.death(m)()
	default:
		left := w.dice.IntN(30)
		if m.process == nil { // during recovery, or while it catches up
			left = w.dice.IntN(200)
		}
		m.crashAt(w.death(m), after(left))
		m.start()
	}
}

func (w *storm) disturb(m *machine) {
	switch w.dice.IntN(4) {
	case 0:
		m.freeze()
	case 1:
		m.fillDisk()
	case 2:
		w.note("the disk of %s is slow", m.Name)
		m.flushTime.Store(int64(w.upTo(100 * time.Millisecond)))
	default:
		w.note("the clock of %s jumps", m.Name)
		m.clock.skew.Store(int64(w.upTo(10 * time.Second)))
	}
}

func (w *storm) disturbNetwork(m *machine) {
	switch other := w.anyMachine(); w.dice.IntN(6) {
	case 0:
		w.net.isolate(m)
	case 1:
		w.note("%s cannot send to %s", m.Name, other.Name)
		w.net.drop(func(p packet) bool { return p.from == m && p.to == other })
	case 2:
		w.note("%s cannot receive", m.Name)
		w.net.drop(func(p packet) bool { return p.to == m })
	case 3:
		w.note("the network loses messages")
		w.net.drop(func(p packet) bool { return p.Message != nil && w.net.rand.IntN(5) == 0 })
	case 4:
		w.note("the network is slow")
		w.net.locked(func() { w.net.delay = w.upTo(400 * time.Millisecond) })
	default:
		w.note("old messages arrive")
		seen := w.net.messages()
		for range min(len(seen), 30) {
			w.net.replay(seen[len(seen)-1-w.dice.IntN(1+w.dice.IntN(len(seen)))])
		}
	}
}

// operate does what an operator might. The founding members are never removed.
func (w *storm) operate(m *machine) {
	spare := w.machines[len(w.machines)-1-w.dice.IntN(max(len(w.machines)-3, 1))]
	switch leader, kind := w.leader(), w.dice.IntN(7); {
	case leader == nil:
	case kind == 0:
		w.request(leader, "hand over", func(ctx context.Context) error { return leader.node.Handover(ctx, "") })
	case kind <= 2 && len(w.machines) > 3:
		w.request(leader, "add "+spare.Name, func(ctx context.Context) error { return leader.node.Add(ctx, spare.Peer) })
	case kind == 3 && len(w.machines) > 3:
		w.request(leader, "remove "+spare.Name, func(ctx context.Context) error { return leader.node.Remove(ctx, spare.Name) })
	case kind == 4 && m.process != nil:
		m.clean()
	default:
		leader.clean()
	}
}

// request runs f in the background. It may fail.
func (w *storm) request(m *machine, what string, f func(context.Context) error) {
	m.tasks.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		w.note("%s was asked to %s: err=%v", m.Name, what, f(ctx))
	})
}
