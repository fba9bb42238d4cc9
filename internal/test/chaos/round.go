package chaos

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// runRound carries out a plan and adds the results to sum. program is empty in virtual time.
func runRound(t *testing.T, p plan, program string, sum *summary) {
	c := startCluster(t, setup{size: p.size, settings: p.settings(), program: program, latency: p.latency})
	c.log.Info("CHAOS: round", "test", t.Name(), "members", p.size, "sync_flush", p.syncFlush, "file_size", p.fileSize, "latency", p.latency)
	l := newLoad(c)
	l.startAll()
	l.awaitAck(time.Now())
	for _, e := range p.episodes {
		injected := c.runEpisode(e)
		c.awaitHealthy()
		l.awaitAck(time.Now())
		var pauses []time.Duration
		for _, at := range injected {
			pauses = append(pauses, l.awaitAck(at.done).Sub(at.begun))
		}
		failed := len(l.errorsSince(injected[0].begun))
		c.log.Info("CHAOS: recovered", "pauses", pauses, "failed_sends", failed)
		sum.addEpisode(p, e, pauses, failed)
	}
	l.finish()

	v := check(l.history, c.shutDown())
	sum.addVerdict(l.history, v)
	for kind, list := range v.found {
		t.Errorf("%s: %d\n%s", kind, len(list), strings.Join(list[:min(len(list), 5)], "\n"))
	}
	assert.NotEmpty(t, l.offsets, "no offset was checked")
	assert.NotEmpty(t, l.keyEvents, "no key was checked")
	assert.NotEmpty(t, l.locks, "no lock was checked")
}

// injection is the time that it took to inject a fault. Until it is done, the old leader may still answer.
type injection struct{ begun, done time.Time }

// runEpisode injects and undoes the faults of an episode.
func (c *cluster) runEpisode(e episode) (injected []injection) {
	type event struct {
		at time.Duration
		do func()
	}
	var events []event
	for _, s := range e {
		var m *member
		var undo func()
		events = append(events, event{s.from, func() {
			if m = c.members()[s.victim]; s.atLeader {
				leader, _ := c.leader()
				m = cmp.Or(leader, m)
			}
			c.log.Info("CHAOS: begin", "fault", s.name, "member", m.name)
			begun := time.Now()
			undo = s.inject(target{c, m, rand.New(rand.NewPCG(s.seed, 0))})
			injected = append(injected, injection{begun, time.Now()})
		}}, event{s.until, func() {
			c.log.Info("CHAOS: end", "fault", s.name, "member", m.name)
			undo()
		}})
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	begun := time.Now()
	for _, ev := range events {
		time.Sleep(ev.at - time.Since(begun))
		ev.do()
	}
	return injected
}
