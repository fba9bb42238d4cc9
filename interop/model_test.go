package interop

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// The numbers of scripts that give each check something to compare.
const (
	fixedScripts  = 48  // from seed 1
	enoughScripts = 120 // from any seed
)

var scripts = flag.Uint64("scripts", fixedScripts, "number of scripts of TestModel; their seeds count up from TEST_SEED")

// TestModel plays random scripts in virtual time. They mix all paths with faults and changes, and a ledger
// judges loss, order and repeats. A seed fixes the script, but not the order of goroutines.
func TestModel(t *testing.T) {
	slow.Test(t)
	total := &coverage{compared: map[coverageKey]int{}}
	t.Cleanup(func() {
		covering := *scripts >= enoughScripts || *scripts >= fixedScripts && seed.Get(t) == 1
		if covering && total.scripts == *scripts { // not if some were selected, or have failed
			total.require(t)
		}
	})
	for seed := range seed.Range(t, *scripts) {
		s := drawScript(t, seed)
		t.Run(fmt.Sprintf("%s/%s/seed=%d", s.variant.name, s.topicType, seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { total.add(s, s.play(t)) })
		})
	}
}

// A check is one kind of comparison that the model makes.
type check string

const (
	checkStored       check = "confirmed messages are stored"
	checkStoredOrder  check = "a key is stored in order"
	checkHandled      check = "stored messages are handled"
	checkHandledOrder check = "a lane is handled in order"
	checkOverlaps     check = "ordered calls do not overlap"
	checkRepeats      check = "nothing repeats without a fault"
	checkCancelled    check = "no call is cancelled without a fault"
	checkCopies       check = "nothing is stored twice without a fault"
	checkGoroutines   check = "goroutines do not pile up"
	checkNames        check = "an exclusive name has one member"
	checkResent       check = "resent dead letters are handled"
	checkIdleQueues   check = "idle queues go on while a member closes"
	checkFilters      check = "a deployment that changes the filter skips nothing"
	checkNewTopic     check = "a topic that is created again is read"
	checkOwnChange    check = "a client sees its change of a topic"
	checkMoved        check = "nothing is moved twice without a fault"
)

// coverage counts what the checks of a run have compared, so that none can pass by skipping everything.
type coverage struct {
	mu       sync.Mutex
	scripts  uint64
	compared map[coverageKey]int
}

type coverageKey struct {
	check check
	via   string
}

func (c *coverage) add(s script, compared map[check]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scripts++
	for check, n := range compared {
		c.compared[coverageKey{check, s.via}] += n
	}
}

func (c *coverage) require(t *testing.T) {
	all := []check{checkStored, checkStoredOrder, checkHandled, checkHandledOrder, checkOverlaps, checkRepeats, checkCancelled, checkCopies, checkGoroutines, checkNames, checkResent, checkOwnChange}
	for _, check := range all {
		for _, via := range []string{viaBrokers, viaProxy, viaGRPC} {
			n := c.compared[coverageKey{check, via}]
			t.Logf("%s, %s: %d comparisons", check, via, n)
			assert.Positive(t, n, "%s, %s: nothing was compared", check, via)
		}
	}
	for _, key := range []coverageKey{{checkIdleQueues, viaBrokers}, {checkNewTopic, viaBrokers}, {checkFilters, viaBrokers}, {checkFilters, viaProxy}, {checkMoved, viaBrokers}} {
		t.Logf("%s, %s: %d comparisons", key.check, key.via, c.compared[key])
		assert.Positive(t, c.compared[key], "%s, %s: nothing was compared", key.check, key.via)
	}
}

// A model is the state of one script. Only the test's goroutine uses it, apart from the ledger.
type model struct {
	*trial
	script   script
	ledger   *ledger
	compared map[check]int
	queues   int              // at each broker
	operator *rocketmq.Client // adds the queues
	senders  map[*path]*pathSender
	groups   []*modelGroup
	down     *killedServer // of a broker or the proxy
	killed   bool          // a server has been down

	sendsRefunds, sentRefunds bool
}

const (
	modelTopic    = "app-model"
	modelOverflow = "app-overflow" // All groups share it.
)

// settling is the time in which a reset must have reached the members, and a broker has saved it.
const settling = 20 * time.Second

// longTrial returns a trial that does not end before the model does.
func longTrial(t tester, d *deployment) *trial {
	x := newTrial(t, d)
	ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
	t.Cleanup(cancel)
	x.ctx = ctx
	return x
}

// play runs the script, and returns how much each check has compared.
func (s script) play(t *testing.T) map[check]int {
	l := newLedger()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s\n%s", s, strings.Join(l.trace, "\n"))
		}
	})
	c, err := testbroker.Start(t.Context(), s.clusterOptions()...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close(context.Background())) })
	d := s.variant.start(t, c)
	if comparesFilters(s) && slices.ContainsFunc(s.groups, func(g groupPlan) bool { return g.filtered }) {
		d.subscriber = d.operator // who has Get for the groups
	}
	m := &model{trial: longTrial(t, d), script: s, ledger: l, compared: map[check]int{}, queues: 2, senders: map[*path]*pathSender{}}
	m.operator = m.client(d.direct)
	for _, plan := range s.groups {
		m.groups = append(m.groups, m.startGroup(plan))
	}
	if s.evicts && d.port != remotingPort {
		time.Sleep(settling) // over gRPC, a group is not safe before its broker has saved where it starts
	}
	for _, step := range s.steps {
		for _, g := range m.groups {
			g.replaceFailedStarts()
		}
		step.action.do(m, step)
		time.Sleep(step.wait)
		for _, g := range m.groups {
			if g.names != nil && step.wait > 0 {
				g.requireWantedNames()
			}
		}
	}
	m.judge()
	return m.compared
}

// judge ends all faults, and expects each group to catch up.
func (m *model) judge() {
	m.settle(step{})
	for _, s := range m.senders {
		m.ok(s.flush(m.ctx))
	}
	for _, g := range m.groups {
		g.prepareToCatchUp()
	}
	stored := m.awaitCatchUp()
	if m.killed || m.ledger.lostResponses || m.d.proxied { // the check of a transaction may commit it after later ones
		for i, s := range m.ledger.sends {
			m.ledger.sends[i].ordered = s.ordered && s.way != byTransaction
		}
	}
	m.count(checkCopies)(m.ledger.judgeCopies(stored))
	m.count(checkStoredOrder)(m.ledger.judgeStoredOrder(stored))
	for _, g := range m.groups {
		if g.path.keepsOrder() || g.path == asLitePull {
			m.count(checkHandledOrder)(m.ledger.judgeHandledOrder(g.name, g.path == asByKey, g.wanted(stored)))
		}
		if g.path.keepsOrder() {
			m.count(checkOverlaps)(m.ledger.judgeOverlaps(g.name, g.path == asByKey))
		}
		if g.plan.overflows {
			m.count(checkMoved)(m.ledger.judgeMoves(g.name, stored, m.d.cluster.Messages(modelOverflow)))
		}
		m.count(checkRepeats)(m.ledger.judgeRepeats(g.name, stored))
		// The model's own loops cancel their calls when they end, and so does the loss of an exclusive name.
		if g.path != asLitePull && g.path != asSimple && g.names == nil {
			m.count(checkCancelled)(m.ledger.judgeCancelled(g.name))
		}
	}
	m.judgeGoroutines()
}

// count returns a function that takes the result of a check.
func (m *model) count(c check) func(compared int, err error) {
	return func(compared int, err error) {
		m.Helper()
		m.compared[c] += compared
		assert.NoError(m, err, c)
	}
}

// awaitCatchUp waits until all that was confirmed is stored, and all that is stored was handled.
func (m *model) awaitCatchUp() (stored []storedMessage) {
	stored = locate(m.d.cluster.Messages(modelTopic))
	var waits time.Duration
	for _, g := range m.groups {
		waits = max(waits, g.serialWaits(m.ledger.unhandled(g.name, g.wanted(stored))))
	}
	var missing []string
	eventually.Within(15*time.Minute+waits, eventually.Every(10*time.Second), func() bool {
		stored = locate(m.d.cluster.Messages(modelTopic))
		missing = nil
		confirmed, lost := m.ledger.unstored(stored)
		if lost != nil {
			missing = append(missing, fmt.Sprint("confirmed, but not stored: ", lost))
		}
		for _, g := range m.groups {
			if owed := m.ledger.unhandled(g.name, g.wanted(stored)); owed != nil {
				m.redeliver(g)
				missing = append(missing, fmt.Sprintf("%s has not handled %v", g.name, owed))
			}
		}
		if missing == nil {
			m.compared[checkStored] += confirmed
			m.compared[checkHandled] += len(stored)
		}
		return missing == nil
	})
	for _, g := range m.groups {
		if owed := m.ledger.unhandled(g.name, g.wanted(stored)); owed != nil {
			m.ledger.logHistory(g.name, owed[0], stored)
		}
	}
	require.Empty(m, missing)
	return stored
}

// judgeGoroutines compares the oldest member of each group with a new one in its place.
func (m *model) judgeGoroutines() {
	var old []string
	var counts []int
	for _, g := range m.groups {
		g.shrinkTo(1)
	}
	time.Sleep(35 * time.Second) // in which a member takes over from the others, and closes its spare connections
	if m.script.via == viaProxy {
		time.Sleep(remoting.DefaultIdleTimeout) // and the connections on which it has given up pulls
	}
	for _, g := range m.groups {
		count, stacks := g.members[0].goroutines()
		counts = append(counts, count)
		old = append(old, stacks)
		g.shrinkTo(0)
		g.prepareToCatchUp()
	}
	time.Sleep(10 * time.Second)
	for i, g := range m.groups {
		count, _ := g.members[0].goroutines()
		m.compared[checkGoroutines] += count
		slack := 5 // such as for a further connection
		if g.pops() || m.d.proxied {
			slack += m.queues * len(m.d.cluster.Brokers()) // a member that has been busy keeps polls and connections
		}
		assert.LessOrEqual(m, counts[i], count+slack, "%s; the goroutines of the old member of %s:\n%s", checkGoroutines, g.name, old[i])
	}
}

func (s script) clusterOptions() []testbroker.Option {
	options := []testbroker.Option{testbroker.TypedTopic(modelTopic, 2, s.topicType), testbroker.Topic(modelOverflow, 2), testbroker.NameServers(s.nameServers)}
	for _, g := range s.groups {
		switch {
		case g.exclusive || g.path == asStreams:
			group := topology.Group{Name: g.name, LiteParent: modelTopic, Exclusive: g.exclusive}
			options = append(options, testbroker.Declare(topology.Plan{Groups: []topology.Group{group}}))
		case g.path.keepsOrder() && s.variant.describe(nil).usesGRPC(g.path):
			options = append(options, testbroker.OrderedGroup(g.name))
		}
	}
	if s.losesPower {
		options = append(options, testbroker.CrashDisk())
	}
	return s.variant.clusterOptions(options...)
}
