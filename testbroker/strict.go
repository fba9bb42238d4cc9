package testbroker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Strict makes the test fail, when the cluster is closed, if it has detected mistakes
// that a real cluster ignores or that only cause trouble later:
//
//   - a request about a topic that does not exist and is not created later, unless
//     [AutoCreate] is on; retry and dead-letter topics may be missing
//   - a request code that a broker or name server does not know
//   - members of a consumer group that have different subscriptions, or of which only
//     some broadcast
//   - two clients with the same id
//   - a producer or consumer of a [Cluster.Client] that the test has not closed
//   - a client that is still connected
//   - a topic or group that the test passes to [Cluster.Messages], [Cluster.Lag] or
//     [Cluster.DeadLetters], but that no client uses
//
// Outages are not mistakes. For a cluster of [Start], [Cluster.Close] returns
// the findings.
func Strict() Option { return func(c *config) { c.strict = true } }

// strict checks the requests of clients for [Strict].
type strict struct {
	imitates bool // see Apache

	mu              sync.Mutex // guards the fields below
	autoCreate      bool       // is on, or was
	found           []string
	topics          map[string]struct{}   // registered by brokers at any time
	groups          map[string]struct{}   // used by clients at any time
	inspectedGroups []string              // groups that the test has inspected
	requiredTopics  []string              // topics that must exist when the cluster is closed
	peers           map[*tapConn]*peer    // open connections
	latestConn      map[clientAt]*tapConn // the newest connection of each client
	changed         chan struct{}         // closed and replaced when a connection ends
}

// clientAt identifies a client's connection to a server. Each client has only one.
type clientAt struct{ server, id string }

// peer describes the other end of a connection.
type peer struct {
	broker bool              // it has registered topics
	id     string            // "" until its first heartbeat
	groups map[string]string // subscriptions by consumer group
}

func newStrict(autoCreate bool) *strict {
	return &strict{
		autoCreate: autoCreate, topics: map[string]struct{}{}, groups: map[string]struct{}{},
		peers: map[*tapConn]*peer{}, latestConn: map[clientAt]*tapConn{}, changed: make(chan struct{}),
	}
}

// report records a finding, unless it is a duplicate. The caller holds mu.
func (s *strict) report(format string, args ...any) {
	what := "strict: " + fmt.Sprintf(format, args...)
	if !slices.Contains(s.found, what) {
		s.found = append(s.found, what)
	}
}

// checkRequest is called for each request.
func (s *strict) checkRequest(c *tapConn, call *Call) {
	if call.ToClient {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.peers[c]
	if p == nil {
		select {
		case <-c.closed:
			return
		default:
		}
		p = &peer{groups: map[string]string{}}
		s.peers[c] = p
	}
	for _, g := range call.groups {
		s.groups[g] = struct{}{}
	}
	switch call.Op {
	case RegisterBroker:
		p.broker = true
		if b, err := wire.DecodeRegisterBrokerBody(slices.Clone(call.Body())); err == nil {
			for t := range b.Topics {
				s.topics[t] = struct{}{}
			}
		}
	case Heartbeat:
		if h, err := wire.DecodeHeartbeat(slices.Clone(call.Body())); err == nil {
			s.heartbeat(c, p, &h)
		}
	case UnregisterClient:
		if g, _ := call.Field("consumerGroup"); g != "" {
			delete(p.groups, g)
		}
	}
	// A client that reconnects does not use its old connection again. But if the
	// server was frozen, it may read old requests late.
	at := clientAt{call.Server, p.id}
	if p.id != "" && s.latestConn[at] != c && !c.wasFrozen.Load() {
		s.report("two clients have the id %s; give one of them another instance name", p.id)
	}
}

func (s *strict) heartbeat(c *tapConn, p *peer, h *wire.Heartbeat) {
	if p.id != h.ClientID {
		p.id = h.ClientID
		s.latestConn[clientAt{c.t.server, p.id}] = c
	}
	for _, g := range h.Consumers {
		if h.WithoutSub {
			continue
		}
		mine := subscriptionText(&g)
		p.groups[g.Group] = mine
		for other, q := range s.peers {
			theirs, ok := q.groups[g.Group]
			if ok && theirs != mine && q.id != p.id && other.t == c.t {
				s.report("members of the group %s have different subscriptions: {%s} and {%s}", g.Group, min(mine, theirs), max(mine, theirs))
			}
		}
	}
}

// subscriptionText describes the subscriptions of a group member. Equal texts mean
// equal subscriptions.
func subscriptionText(g *wire.ConsumerData) string {
	var out []string
	for _, sub := range g.Subscriptions {
		if !wire.IsRetryTopic(sub.Topic) {
			out = append(out, sub.Topic+": "+filter.Normalize(sub.ExprType, sub.Expr))
		}
	}
	slices.Sort(out)
	if g.Model == wire.Broadcasting {
		out = append(out, "broadcasting")
	}
	return strings.Join(out, ", ")
}

// checkResponse is called for each response.
func (s *strict) checkResponse(call *Call, f *wire.Frame) {
	if call.ToClient {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch f.Code {
	case wire.RespRequestCodeNotSupported:
		if call.Server != proxyName && !s.imitates { // clients find out by trying what it can do
			s.report("%s does not know the request code %d", call.Server, call.Code)
		}
	case wire.RespTopicNotExist:
		s.requireTopic(call.Topic)
	}
}

// requireTopic records that a topic must exist when the cluster is closed. The caller
// holds mu.
func (s *strict) requireTopic(topic string) {
	if topic != "" && !wire.IsSystemTopic(topic) && !wire.IsRetryTopic(topic) && !strings.HasPrefix(topic, wire.DLQPrefix) && !slices.Contains(s.requiredTopics, topic) {
		s.requiredTopics = append(s.requiredTopics, topic)
	}
}

// noteInspected records a topic and group that the test inspects. group may be empty.
func (s *strict) noteInspected(group, topic string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requireTopic(topic)
	if g, ok := strings.CutPrefix(topic, wire.DLQPrefix); ok {
		group = g
	}
	if group != "" && !slices.Contains(s.inspectedGroups, group) {
		s.inspectedGroups = append(s.inspectedGroups, group)
	}
}

// allowAutoCreate disables the check for missing topics.
func (s *strict) allowAutoCreate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.autoCreate = true
}

// connClosed is called for each connection that has ended.
func (s *strict) connClosed(c *tapConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.peers[c]
	if p == nil {
		return
	}
	delete(s.peers, c)
	if at := (clientAt{c.t.server, p.id}); s.latestConn[at] == c {
		delete(s.latestConn, at)
	}
	close(s.changed)
	s.changed = make(chan struct{})
}

// checkOpenRoles reports producers and consumers that are still open when the client is
// closed at the end of the test.
func (s *strict) checkOpenRoles(rt *client.Runtime) {
	producers, consumers := rt.Groups()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range producers {
		if !strings.HasPrefix(g, traceGroupPrefix) {
			s.report("the producer %s was not closed", g)
		}
	}
	for _, g := range consumers {
		s.report("the consumer %s was not closed", g)
	}
}

// traceGroupPrefix starts the names of the producer groups that send message traces.
// The producer that uses them closes them.
const traceGroupPrefix = "_INNER_TRACE_PRODUCER"

// disconnectLimit is how long findings waits for the connections of closed clients to
// end.
const disconnectLimit = time.Second

// findings returns everything that was found. It waits a moment for the connections of
// clients that were just closed.
func (s *strict) findings() []string {
	late := time.NewTimer(disconnectLimit)
	defer late.Stop()
	for {
		s.mu.Lock()
		left, changed := s.connected(), s.changed
		s.mu.Unlock()
		if len(left) == 0 {
			break
		}
		select {
		case <-changed:
			continue
		case <-late.C:
		}
		break
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.requiredTopics {
		if _, exists := s.topics[t]; !exists && !s.autoCreate {
			s.report("the topic %q does not exist; create it with the option Topic, or fix the spelling", t)
		}
	}
	for _, g := range s.inspectedGroups {
		if _, exists := s.groups[g]; !exists {
			s.report("the test inspects the group %q, but no client uses it; check the spelling", g)
		}
	}
	for _, who := range s.connected() {
		s.report("the client %s is still connected; close it before the cluster", who)
	}
	return s.found
}

// connected returns the clients that are still connected. Name servers do not learn the
// ids of clients: connections without one only count if there are no others, and as one
// client. The caller holds mu.
func (s *strict) connected() []string {
	var ids, addrs []string
	for c, p := range s.peers {
		switch {
		case p.broker || c.t.faults.cuts.serverAt(c.RemoteAddr().String()) != "":
		case p.id != "":
			ids = append(ids, p.id)
		default:
			addrs = append(addrs, c.RemoteAddr().String())
		}
	}
	if len(ids) == 0 && len(addrs) > 0 {
		slices.Sort(addrs)
		return []string{"at " + strings.Join(addrs, ", ")}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
