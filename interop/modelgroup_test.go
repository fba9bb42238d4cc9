package interop

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/selector"
)

// A modelGroup is a consumer group whose members are all of the kind of its trial.
type modelGroup struct {
	*trial
	plan    groupPlan
	ledger  *ledger
	names   *nameLedger // nil unless the group is exclusive
	members []*modelMember
	joined  int
	filter  selector.Expr // of the members that join

	changedProtocol bool

	mu       sync.Mutex
	attempts map[int]int // by the number of the message
}

type modelMember struct {
	*pathMember
	group  *modelGroup
	number int
	link   *link
	paused bool
	joined time.Time
	tasks  sync.WaitGroup

	ready   chan struct{}         // closed when Ready has returned nil
	failure atomic.Pointer[error] // why Ready has failed or Run has ended
	// ranReady says that Run has ended after Ready. A LitePull can become ready after its first poll has failed.
	ranReady atomic.Bool

	holdUntil  atomic.Pointer[chan struct{}]    // makes its next call wait for the channel
	heldQueues atomic.Pointer[[]rocketmq.Queue] // of that call

	callsOfTenants [tenants]atomic.Int32 // only with PerKey
}

func (m *modelMember) String() string { return fmt.Sprint(m.group.name, "/", m.number) }

// startGroup returns a group whose first member is ready, so that it owes every later message.
func (m *model) startGroup(plan groupPlan) *modelGroup {
	g := &modelGroup{trial: longTrial(m.tester, m.d), plan: plan, ledger: m.ledger, attempts: map[int]int{}}
	g.name = plan.name
	g.path = plan.path
	g.condition = plan.condition
	g.preparedGroups.Store(g.name, nil) // by the options of the cluster, which added brokers get, too
	if plan.filtered {
		g.filter = usualFilter
	}
	if plan.exclusive {
		g.names = newNameLedger()
	}
	g.join()
	g.awaitStarts()
	return g
}

// join does not wait until the member is ready, because a server may be down.
func (g *modelGroup) join() {
	g.joined++
	pprof.Do(g.ctx, pprof.Labels("member", g.label(g.joined)), func(context.Context) { g.startMember() })
}

// label marks the goroutines of a member and its client. It is unique in the process.
func (g *modelGroup) label(member int) string { return fmt.Sprintf("<%p %d>", g, member) }

// goroutines returns the number and the stacks of the goroutines of a member and its client. It leaves out
// idle workers, which a pool keeps up to the concurrency of its handler.
func (m *modelMember) goroutines() (count int, stacks string) {
	synctest.Wait()
	var profile strings.Builder
	m.x.ok(pprof.Lookup("goroutine").WriteTo(&profile, 1))
	_, records, _ := strings.Cut(profile.String(), "\n")
	for record := range strings.SplitSeq(records, "\n\n") {
		idleWorker := strings.Count(record, "\n#\t") == 1 && strings.Contains(record, "ants/v2.(*goWorker).run")
		if idleWorker || !strings.Contains(record, m.group.label(m.number)) {
			continue
		}
		var n int
		_, err := fmt.Sscan(record, &n)
		m.x.ok(err)
		count += n
		stacks += record + "\n"
	}
	return count, stacks
}

func (g *modelGroup) startMember() {
	m := &modelMember{group: g, number: g.joined, link: g.link(), joined: time.Now(), ready: make(chan struct{})}
	g.ledger.log("%s joins", m)
	options := memberOptions{topic: modelTopic, filter: g.filter, client: append(m.link.options(), g.ledger.logger(g.name, m.String())), persistent: true}
	switch g.path {
	case asPop, asInOrder:
		options.invisible = 20 * time.Second
	case asStreams:
		options.invisible = 20 * time.Second
		options.onNameLost = func(_ context.Context, name string) { g.ledger.log("%s has lost %s", m, name) }
	}
	if g.plan.batches {
		options.handleBatch = m.handleBatch
	}
	if g.plan.batches && !g.path.keepsOrder() && !g.plan.perKey && m.number%2 == 0 {
		options.subscribe = []consumer.SubscribeOption{consumer.BatchWait(300 * time.Millisecond)}
	}
	if g.plan.perKey {
		options.subscribe = append(options.subscribe, consumer.PerKeyFunc(1, tenantOf))
	}
	if g.plan.overflows { // A few messages fill a queue.
		options.subscribe = append(options.subscribe, consumer.Overflow(modelOverflow), consumer.Span(8), consumer.CacheMessages(8))
	}
	m.pathMember = g.member(m.handle, options)
	g.members = append(g.members, m)
	g.Cleanup(func() {
		_ = m.kill()
		m.tasks.Wait()
	})
	m.tasks.Go(func() {
		err := m.Run(context.Background())
		m.ranReady.Store(run.IsClosed(m.ready))
		m.failure.Store(&err)
	})
	starting := m.runner
	if g.names != nil { // it begins without names
		starting = m.streams()
	}
	m.tasks.Go(func() {
		if err := starting.Ready(g.ctx); err != nil {
			m.failure.Store(&err)
			return
		}
		close(m.ready)
	})
}

// replaceFailedStarts does what a supervisor would: a member fails if it cannot reach the cluster at its start.
func (g *modelGroup) replaceFailedStarts() {
	for _, m := range slices.Clone(g.members) {
		if m.failure.Load() != nil {
			m.leave(false)
			g.join()
		}
	}
}

// awaitStarts waits until all members are ready. No fault may be active.
func (g *modelGroup) awaitStarts() {
	isStarting := func(m *modelMember) bool { return !run.IsClosed(m.ready) || m.failure.Load() != nil }
	ready := eventually.Within(5*time.Minute, eventually.Every(100*time.Millisecond), func() bool {
		if !slices.ContainsFunc(g.members, isStarting) {
			return true
		}
		g.replaceFailedStarts()
		return false
	})
	if !ready {
		g.Fatalf("a member of %s does not become ready", g.name)
	}
}

// prepareToCatchUp gives each message a member that can handle it.
func (g *modelGroup) prepareToCatchUp() {
	if len(g.members) == 0 {
		g.join()
	}
	g.awaitStarts()
	for _, m := range g.members {
		m.setPaused(false)
	}
	if g.names != nil {
		g.followOrphans()
	}
}

// pops reports whether the members get their messages with POP, and so own no queues.
func (g *modelGroup) pops() bool {
	return g.d.usesGRPC(g.path) || slices.Contains([]*path{asPop, asInOrder, asStreams, asSimple}, g.path)
}

func (g *modelGroup) anyMember(r *rand.Rand) *modelMember {
	if len(g.members) == 0 {
		return nil
	}
	return oneOf(r, g.members...)
}

func (g *modelGroup) hasCutMember() bool {
	return slices.ContainsFunc(g.members, func(m *modelMember) bool { return m.link.IsCut() })
}

// shrinkTo closes the youngest members.
func (g *modelGroup) shrinkTo(n int) {
	for len(g.members) > n {
		g.members[len(g.members)-1].leave(false)
	}
}

// leave ignores what Close returns: whatever it could not do must not lose a message.
func (m *modelMember) leave(crash bool) {
	g := m.group
	g.members = slices.DeleteFunc(g.members, func(other *modelMember) bool { return other == m })
	if err := m.failure.Load(); err != nil {
		g.ledger.log("%s has failed: %v", m, *err)
		if m.ranReady.Load() || !g.ledger.disturbedSince(g.name, m.joined) {
			g.Fatalf("Run of %s has ended by itself: %v", m, *err)
		}
	}
	if g.names != nil {
		left := g.names.giveUp(m.streams().Following())
		defer left()
	}
	if crash {
		g.ledger.log("%s crashes", m)
		g.ledger.excuse(g.name, repeats, 0)
		m.link.CutFor(24 * time.Hour)
		g.ledger.crash(g.name, m.number)
		_ = m.kill()
	} else {
		g.ledger.log("%s closes", m)
		ctx, cancel := context.WithTimeout(g.ctx, 30*time.Second)
		defer cancel()
		_ = m.Close(ctx)
	}
	m.tasks.Wait()
	ctx, cancel := context.WithTimeout(g.ctx, 30*time.Second)
	defer cancel()
	_ = m.client.Close(ctx)
}

func (m *modelMember) setPaused(paused bool) {
	if m.pause == nil || m.paused == paused {
		return
	}
	m.group.ledger.log("%s is paused: %t", m, paused)
	m.paused = paused
	if paused {
		m.x.ok(m.pause())
	} else {
		m.x.ok(m.resume())
	}
}
