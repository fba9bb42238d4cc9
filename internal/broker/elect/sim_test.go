package elect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	simFileSize = 8 << 10
	simStep     = 20 * time.Millisecond // between two checks
	patience    = 15 * time.Second      // for anything that must happen eventually
)

// setup describes a simulated group.
type setup struct {
	seed   uint64
	async  bool
	broken rule
}

// sim runs real nodes, stores and journals in virtual time. One goroutine runs the script; only
// note, violate and confirm may be called by others.
type sim struct {
	setup
	rand     *rand.Rand
	net      *network
	machines []*machine // the first three found the group
	history  history
	began    time.Time

	mu        sync.Mutex // guards the fields below
	notes     []string
	violation string // the first one
	acks      []ack  // not checked yet
	confirmed int64  // highest value of the journal's table that a leader has committed
}

// simulate runs a script, ends all faults, and checks that the group recovers.
func simulate(t *testing.T, cfg setup, script func(*sim)) *sim {
	s := &sim{setup: cfg, rand: rand.New(rand.NewPCG(cfg.seed, 0)), history: newHistory()}
	synctest.Test(t, func(*testing.T) {
		s.began, s.net = time.Now(), newNetwork(s)
		for range 3 {
			s.newMachine()
		}
		var wg sync.WaitGroup
		wg.Go(func() { // ended by the first violation
			script(s)
			s.settle()
		})
		wg.Wait()
		for _, m := range s.machines {
			m.kill()
		}
		s.net.close()
	})
	return s
}

// mustHold fails the test if the script leads to a violation.
func mustHold(t *testing.T, cfg setup, script func(*sim)) *sim {
	t.Helper()
	s := simulate(t, cfg, script)
	if s.violation != "" {
		t.Fatalf("violation: %s\n%s", s.violation, strings.Join(s.notes, "\n"))
	}
	return s
}

func (s *sim) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.violation == "" {
		s.notes = append(s.notes, fmt.Sprintf("%7.3f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
	}
}

func (s *sim) violate(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.violation == "" {
		s.violation = fmt.Sprintf(format, args...)
	}
}

// confirm notes a committed value of the journal's table, and returns the highest one.
func (s *sim) confirm(v int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = max(s.confirmed, v)
	return s.confirmed
}

// must ends the script if err is not nil.
func (s *sim) must(err error) {
	if err != nil {
		s.violate("%v", err)
		runtime.Goexit()
	}
}

// pass lets time pass and checks the invariants meanwhile.
func (s *sim) pass(d time.Duration) {
	for ; d > 0; d -= simStep {
		time.Sleep(min(d, simStep))
		s.check()
		for _, m := range s.machines {
			m.finishCrash()
		}
		s.mu.Lock()
		violated := s.violation != ""
		s.mu.Unlock()
		if violated {
			runtime.Goexit()
		}
	}
}

func (s *sim) await(what string, done func() bool) {
	for end := time.Now().Add(patience); !done(); s.pass(simStep) {
		if time.Now().After(end) {
			for _, m := range s.running() {
				s.note("%s: %+v", m.Name, m.status())
			}
			s.must(fmt.Errorf("no progress: waiting for %s", what))
		}
	}
}

func (s *sim) running() []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m.process == nil })
}

// leader returns the serving member with the highest term, or nil.
func (s *sim) leader() (best *machine) {
	for _, m := range s.running() {
		if v := m.view(); v.Serving && (best == nil || v.Term > best.view().Term) {
			best = m
		}
	}
	return best
}

func (s *sim) awaitLeaderAfter(old *machine) (m *machine) {
	s.await("another leader", func() bool {
		m = s.leader()
		return m != nil && m != old
	})
	return m
}

// put sends a unique message without waiting. The channel receives a value if it is acknowledged.
func (s *sim) put(m *machine, topic string, size int) <-chan struct{} {
	body := fmt.Appendf(nil, "%d %s", len(s.history.sent), bytes.Repeat([]byte{'x'}, size))
	s.history.sent[string(body)] = true
	acked := make(chan struct{}, 1)
	m.store.Put(&store.Message{Topic: []byte(topic), Body: body}, store.WaiterFunc(func(r store.PutResult) {
		if r.Status.Stored() {
			s.mu.Lock()
			s.acks = append(s.acks, ack{r, body})
			s.mu.Unlock()
			acked <- struct{}{}
		}
	}))
	return acked
}

// commit sends n messages and waits until they are acknowledged.
func (s *sim) commit(m *machine, n int) {
	for range n {
		acked := s.put(m, "a", 1000)
		s.await("an acknowledgement", func() bool { return len(acked) > 0 })
	}
}

// settle ends all faults and waits until all members have a vote and all of the log, including a
// new message. It returns the leader and two other machines.
func (s *sim) settle() (a, b, c *machine) {
	s.note("all faults end")
	s.net.heal()
	for _, m := range s.machines {
		m.repair()
	}
	var acked <-chan struct{}
	var members []*machine
	s.await("the group to recover", func() bool {
		if a = s.leader(); a == nil {
			return false
		}
		if len(acked) == 0 {
			acked = s.put(a, "a", 0)
			return false
		}
		members = s.membersInStep(a.status())
		return members != nil
	})
	for _, m := range members {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		err := m.store.WaitDispatched(ctx)
		cancel()
		s.must(err)
		s.check()
		s.must(s.history.checkQueues(m))
	}
	others := slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m == a })
	return a, others[0], others[1]
}

// membersInStep returns the members if all of them vote and agree with the leader, or nil.
func (s *sim) membersInStep(leader wire.ElectionStatus) (list []*machine) {
	for _, x := range leader.Members {
		m := s.net.machine(x.Addr)
		st := m.status()
		if x.Lag != 0 || st.Committed != leader.Stored || len(st.Members) != len(leader.Members) ||
			slices.ContainsFunc(st.Members, func(x wire.ElectionMember) bool { return !x.Voter || x.Problem != "" }) {
			return nil
		}
		list = append(list, m)
	}
	return list
}

// runAlone gives a machine messages from a time as a single broker.
func (s *sim) runAlone(m *machine) {
	cfg := m.storeConfig()
	cfg.Elected, cfg.SyncFlush = false, true
	st, err := store.Open(cfg)
	s.must(err)
	for range 20 {
		<-s.put(&machine{process: &process{store: st}}, "a", 1000)
	}
	s.must(errors.Join(s.history.read(st, new(int64)), st.Close()))
}
