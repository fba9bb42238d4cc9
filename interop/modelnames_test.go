package interop

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// modelNames is the number of lite topics of a script. Members of shared groups follow all of them.
const modelNames = publishedKeys

// A nameLedger knows which names of an exclusive group must have a member. A name is wanted after a call
// of Follow, until a member that has it gives it up. That member may still take it from a later owner with
// a request in flight, so only a Follow that begins after a pause makes the name wanted again.
type nameLedger struct {
	mu          sync.Mutex
	wanted      map[string]bool
	doubtsUntil map[string]time.Time
	follows     int      // calls that have not returned
	unmoved     []string // the names of calls of FollowFrom that have failed
}

func newNameLedger() *nameLedger {
	return &nameLedger{wanted: map[string]bool{}, doubtsUntil: map[string]time.Time{}}
}

// giveUp is called before a member stops following names. Call the result when it has done so.
func (l *nameLedger) giveUp(names []string) (done func()) {
	doubt := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, name := range names {
			delete(l.wanted, name)
			l.doubtsUntil[name] = time.Now().Add(4 * longestDelay)
		}
	}
	doubt()
	return doubt
}

// claim is called before a member follows names. Call the result when that has returned.
func (l *nameLedger) claim(names []string) (done func(error)) {
	began := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.follows++
	return func(err error) {
		if err != nil {
			l.giveUp(names)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.follows--
		for _, name := range names {
			if began.After(l.doubtsUntil[name]) {
				l.wanted[name] = true
			}
		}
	}
}

// noteFailedMove records names whose group may be past the first message until FollowFrom is repeated.
func (l *nameLedger) noteFailedMove(names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unmoved = append(l.unmoved, names...)
}

func (m *modelMember) streams() *consumer.Streams { return m.runner.(*following).Streams }

func someNames(r *rand.Rand) []string {
	names := liteNames(modelNames)
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:1+r.IntN(len(names))]
}

// follow lets up to three members take the same names. It does not wait, so that later steps meet the calls.
func (m *model) follow(s step) {
	g, r := m.groups[s.group], s.random()
	if g.names == nil || len(g.members) == 0 {
		return
	}
	names := someNames(r)
	for range 1 + r.IntN(3) {
		g.anyMember(r).follow(names, oneOf(r, rocketmq.Position{}, rocketmq.Position{}, rocketmq.Earliest()))
		time.Sleep(oneOf(r, 0, time.Millisecond, 100*time.Millisecond))
	}
}

func (m *modelMember) follow(names []string, from rocketmq.Position) {
	g := m.group
	g.ledger.log("%s follows %v from %v", m, names, from)
	done := g.names.claim(names)
	m.tasks.Go(func() {
		began := time.Now()
		err := m.streams().FollowFrom(g.ctx, from, names...)
		if from == rocketmq.Earliest() { // brokers then do not wait for the previous owner
			g.ledger.excuseSince(g.name, repeats|overlaps|moving, began)
		}
		if err != nil {
			g.ledger.log("%s could not follow %v: %v", m, names, err)
			assert.True(g, errors.Is(err, rocketmq.ErrClosed) || g.ledger.disturbedSince(g.name, m.joined), "Follow: %v", err)
		}
		if err != nil && from == rocketmq.Earliest() {
			g.ledger.excuse(g.name, moving, 24*time.Hour)
			g.names.noteFailedMove(names)
		}
		done(err)
	})
}

func (m *model) unfollow(s step) {
	g, r := m.groups[s.group], s.random()
	member := g.anyMember(r)
	if g.names == nil || member == nil {
		return
	}
	names := someNames(r)
	m.ledger.log("%s unfollows %v", member, names)
	g.names.giveUp(names)
	member.streams().Unfollow(names...)
}

// owners returns the members that follow each name.
func (g *modelGroup) owners() map[string][]*modelMember {
	owners := map[string][]*modelMember{}
	for _, m := range g.members {
		for _, name := range m.streams().Following() {
			owners[name] = append(owners[name], m)
		}
	}
	return owners
}

// requireWantedNames checks that each wanted name has a member. That holds at any time, because a member
// follows a name from the beginning of its call, and is told of a loss only after another one has taken it.
func (g *modelGroup) requireWantedNames() {
	synctest.Wait()
	g.names.mu.Lock()
	defer g.names.mu.Unlock()
	owners := g.owners()
	for _, name := range liteNames(modelNames) {
		if g.names.wanted[name] && len(owners[name]) == 0 {
			g.Fatalf("%s: %s of %s has none", checkNames, name, g.name)
		}
	}
}

// judgeNames checks that each wanted name has one member, and no name has two. No fault may be active.
func (g *modelGroup) judgeNames() (compared int, err error) {
	time.Sleep(30 * time.Second) // members dial again, and take their names back
	g.names.mu.Lock()
	defer g.names.mu.Unlock()
	if g.names.follows > 0 {
		return 0, fmt.Errorf("%s: %d calls of Follow have not returned", g.name, g.names.follows)
	}
	owners := g.owners()
	for _, name := range liteNames(modelNames) {
		if len(owners[name]) > 1 || len(owners[name]) == 0 && g.names.wanted[name] {
			g.ledger.log("%s has the members %v", name, owners[name])
			err = errors.Join(err, fmt.Errorf("%s of %s has the members %v", name, g.name, owners[name]))
		}
	}
	return len(g.names.wanted), err
}

// followOrphans gives the names without a member to the first one. It also repeats the moves that have failed.
func (g *modelGroup) followOrphans() {
	g.names.mu.Lock()
	unmoved := g.names.unmoved
	g.names.unmoved = nil
	g.names.mu.Unlock()
	if unmoved != nil {
		g.ledger.excuse(g.name, repeats|overlaps, 0)
		g.ok(g.members[0].streams().FollowFrom(g.ctx, rocketmq.Earliest(), unmoved...))
	}
	owners := g.owners()
	orphans := slices.DeleteFunc(liteNames(modelNames), func(name string) bool { return len(owners[name]) > 0 })
	g.ok(g.members[0].streams().Follow(g.ctx, orphans...))
}
