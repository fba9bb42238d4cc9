package interop

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/testbroker"
)

// The ways in which the clients of a script reach the brokers.
const (
	viaBrokers = "directly"
	viaProxy   = "at the proxy's remoting port"
	viaGRPC    = "at the proxy's gRPC port"
)

// A setup is the cluster of a script, and the type of its topic.
type setup struct {
	variant   variant
	via       string
	topicType testbroker.TopicType
}

// setups take turns, so that a few consecutive seeds have all of them.
var setups = []setup{
	{plainVariant, viaBrokers, testbroker.TypeMixed},
	{plainVariant, viaBrokers, testbroker.TypeLite},
	{proxyVariant, viaProxy, testbroker.TypeMixed},
	{grpcVariant, viaGRPC, testbroker.TypeMixed},
	{grpcVariant, viaGRPC, testbroker.TypeLite},
	{leastRightsVariant, viaBrokers, testbroker.TypeMixed},
	{leastRightsVariant, viaBrokers, testbroker.TypeLite},
	{bothVariant, viaProxy, testbroker.TypeMixed},
	{bothVariant, viaProxy, testbroker.TypeLite},
	{plainVariant, viaBrokers, testbroker.TypeMixed},
	{grpcVariant, viaGRPC, testbroker.TypeTransaction},
	{leastRightsVariant, viaBrokers, testbroker.TypeMixed},
}

// A script is one run of the model.
type script struct {
	setup
	nameServers int
	evicts      bool // messages may leave the brokers' memory
	losesPower  bool // brokers may lose their last messages
	groups      []groupPlan
	steps       []step
}

type groupPlan struct {
	name      string
	path      *path
	exclusive bool
	condition condition // none, or fullCache
	filtered  bool      // it subscribes with usualFilter
	failEvery int       // every nth message fails
	slowCalls bool      // some calls take seconds
	waits     bool      // some messages are postponed, and some calls hang
	batches   bool
	perKey    bool
	overflows bool
}

// A step is an action with all arguments that any action needs.
type step struct {
	action *action
	group  int
	way    *path
	count  int           // of messages
	seed   uint64        // for any other decision
	wait   time.Duration // before the next step
}

// random returns the source of the step's other decisions.
func (s step) random() *rand.Rand { return rand.New(rand.NewPCG(s.seed, 0)) }

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func drawScript(t tester, seed uint64) script {
	r := rand.New(rand.NewPCG(seed, 0))
	s := script{setup: setups[seed%uint64(len(setups))], nameServers: 1 + r.IntN(2)}
	// A name that is new to a group starts at its beginning only while that is in memory.
	s.evicts = s.topicType != testbroker.TypeLite && r.IntN(2) == 0
	for i := range 1 + r.IntN(3) {
		g := groupPlan{
			name:      fmt.Sprint("app-group-", i),
			path:      oneOf(r, s.consumerPaths(t)...),
			condition: oneOf(r, 0, fullCache),
			filtered:  r.IntN(2) == 0 && s.topicType != testbroker.TypeLite,
			failEvery: oneOf(r, 3, 11, 50),
			slowCalls: r.IntN(2) == 0,
		}
		g.exclusive = g.path == asStreams && (i == 0 || r.IntN(2) == 0)
		if hasHandlers(g.path) && g.path != asBroadcast {
			// An ordered POP repeats all messages after one that is unfinished, also those of other keys.
			g.waits = r.IntN(2) == 0 && (g.path != asByKey || s.via != viaGRPC)
			g.batches = r.IntN(2) == 0
		}
		s.groups = append(s.groups, g)
	}
	s.losesPower = s.via == viaBrokers && !slices.ContainsFunc(s.groups, func(g groupPlan) bool { return !dividesQueues(g.path) })
	s.drawLimitsOfKeys(rand.New(rand.NewPCG(seed, 1)))
	actions := s.drawActions(r)
	for range 15 + r.IntN(40) {
		a := oneOf(r, actions...)
		s.steps = append(s.steps, step{
			action: a,
			group:  oneOf(r, s.groupsFor(a)...),
			way:    oneOf(r, s.ways()...),
			count:  2 + r.IntN(100),
			seed:   r.Uint64(),
			wait:   oneOf(r, 0, 0, 0, time.Millisecond, 20*time.Millisecond, 200*time.Millisecond, 2*time.Second, 2*time.Second, 40*time.Second),
		})
	}
	return s
}

// drawLimitsOfKeys gives PerKey to most groups that accept it, and Overflow to most of these.
func (s script) drawLimitsOfKeys(r *rand.Rand) {
	for i := range s.groups {
		g := &s.groups[i]
		g.perKey = (g.path == asPush || g.path == asPop) && r.IntN(3) > 0
		g.overflows = g.perKey && r.IntN(4) > 0
	}
}

// dividesQueues reports whether the members of a kind each pull their own queues, unless they use gRPC.
func dividesQueues(kind *path) bool {
	return slices.Contains([]*path{asPush, asOrdered, asByKey, asLitePull}, kind)
}

// drawActions returns the actions of a script, each as often as its weight says. A script lacks about half
// of the optional actions. Otherwise each would have a fault that excuses a repeat, or repairs a loss.
func (s script) drawActions(r *rand.Rand) (weighted []*action) {
	for _, a := range actions {
		if (a.needs == nil || a.needs(s)) && len(s.groupsFor(a)) > 0 && (!a.optional || r.IntN(2) == 0) {
			weighted = append(weighted, slices.Repeat([]*action{a}, a.weight)...)
		}
	}
	return weighted
}

func (s script) consumerPaths(t tester) []*path {
	if s.topicType == testbroker.TypeLite {
		return []*path{asStreams}
	}
	return slices.DeleteFunc(slices.Clone(queuePaths), func(p *path) bool { return documented(t, p.name, s.variant.column) == refused })
}

// ways returns the ways to send that the topic takes.
func (s script) ways() []*path {
	switch {
	case s.topicType == testbroker.TypeTransaction:
		return []*path{byTransaction}
	case s.topicType == testbroker.TypeLite || s.variant.port == grpcPort:
		return slices.DeleteFunc(slices.Clone(sendPaths), func(p *path) bool { return p == byTransaction })
	}
	return sendPaths
}

// String leaves out the steps, which the trace of the ledger shows.
func (s script) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, topic %s, %d name servers", s.variant.name, s.topicType, s.nameServers)
	for _, g := range s.groups {
		fmt.Fprintf(&b, "\n%s: %s, exclusive %t, %s, filtered %t, every %d. fails, slow calls %t, waits %t, batches %t, per key %t, overflows %t",
			g.name, g.path.name, g.exclusive, g.condition, g.filtered, g.failEvery, g.slowCalls, g.waits, g.batches, g.perKey, g.overflows)
	}
	return b.String()
}
