package groupcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A message that one member's filter leaves out is skipped for the whole group. So a member with a filter keeps track of
// the others' filters, and does not pass a message that one of them selects.
//
// Brokers announce a new member on the connection that also brings the messages, before that member is ready. So it
// is enough to look at the group after such a notice, before the next messages are used.
//
// Apache's proxy sends no notices, and forwards no requests to members. It only has the newest subscription of each topic. Members
// look at that every second, and assume that it belongs to those that have joined since. So a member that changes
// the filter looks before it joins, and then waits until the others have noticed it.

const (
	// filtersOften is how long a comparison holds behind a proxy, or while filters differ.
	filtersOften = time.Second
	// filtersSeldom is how long it holds otherwise, in case a notice is lost.
	filtersSeldom = 20 * time.Second
	// filtersLimit bounds each of the two steps of a comparison, because messages wait for it.
	filtersLimit = time.Second
	// awayFor is how long a member still counts when it is not listed. It may be reconnecting, or its broker has restarted.
	awayFor = 5 * time.Second
)

// ErrLeftToOthers says that a member does not go on, because it would skip messages that another member wants.
var ErrLeftToOthers = errors.New("waiting for a member of the group whose filter selects other messages")

// A Peer is another member, with its filter for one topic.
type Peer struct {
	ClientID string
	Filter   filter.Expr
}

// Err returns the [ErrLeftToOthers] that names the peer.
func (p Peer) Err() error { return fmt.Errorf("%w: %s has %q", ErrLeftToOthers, p.ClientID, p.Filter) }

// Uncovered has the members that may want messages which this member's filters leave out, by the name of the topic
// on the wire. It must not be changed.
type Uncovered map[string][]Peer

// Filters compares the filters of a member with those of the others. Its methods are safe for concurrent use.
type Filters struct {
	w *Watcher
	// renew, unless it is nil, gives the member's subscriptions a version after newest, and tells the brokers.
	renew func(newest int64)

	changed atomic.Bool // the group has changed since the last comparison began
	last    atomic.Pointer[comparison]

	turn     run.Turn // guards all below, and is held during a comparison
	peers    map[peerKey]*peer
	versions map[string]int64 // of the broker's subscriptions at the last comparison, by topic
	denied   bool
}

type comparison struct {
	uncovered Uncovered
	until     time.Time
}

// A peerKey has the address, because a member that restarts with another filter may keep its id.
type peerKey struct{ id, addr string }

type peer struct {
	filters  map[string]filter.Expr // by topic
	unlisted time.Time              // since when; zero while it is listed
}

// Filters returns what the watcher knows of the members' filters.
func (w *Watcher) Filters() *Filters { return w.filters }

// Outdate makes the next call of [Filters.Uncovered] look at the group.
func (f *Filters) Outdate() { f.changed.Store(true) }

// Uncovered returns the members whose filters this member's do not cover. It looks at the group if that may have changed. If the
// brokers do not tell, the last result stays. It only fails if ctx ends.
func (f *Filters) Uncovered(ctx context.Context) (Uncovered, error) {
	if last := f.last.Load(); f.holds(last) {
		return last.uncovered, nil
	}
	if err := f.turn.TakeContext(ctx); err != nil {
		return nil, err
	}
	defer f.turn.Release()
	last := f.last.Load()
	if f.holds(last) {
		return last.uncovered, nil
	}
	f.last.Store(nil) // Other callers have to wait for the result.
	f.changed.Store(false)
	own := f.own()
	often := false
	if slices.ContainsFunc(slices.Collect(maps.Values(own)), func(e filter.Expr) bool { return !e.All() }) {
		often = f.look(ctx, own)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	last = &comparison{uncovered: f.uncovered(own), until: time.Now().Add(filtersSeldom)}
	if often || len(last.uncovered) > 0 {
		last.until = time.Now().Add(filtersOften)
	}
	f.last.Store(last)
	return last.uncovered, nil
}

func (f *Filters) holds(c *comparison) bool {
	return c != nil && !f.changed.Load() && f.last.Load() == c && time.Now().Before(c.until)
}

// BeforeJoining must be called behind a proxy before the member's first heartbeat, which hides the filters of the others. If
// those differ, it returns how long after that heartbeat the others may still skip messages. openFor is how long their
// requests for messages stay open and do so.
func (f *Filters) BeforeJoining(ctx context.Context, openFor time.Duration) time.Duration {
	if f.turn.TakeContext(ctx) != nil {
		return 0
	}
	defer f.turn.Release()
	own := f.own()
	f.look(ctx, own)
	if !f.anyDiffers(own) {
		return 0
	}
	f.overrule() // The others' clocks may be ahead.
	return 2*filtersOften + openFor
}

func (f *Filters) own() map[string]filter.Expr {
	return compileAll(f.w.member.HeartbeatData().Subscriptions)
}

func compileAll(subscriptions []wire.Subscription) map[string]filter.Expr {
	filters := make(map[string]filter.Expr, len(subscriptions))
	for _, s := range subscriptions {
		if !wire.IsRetryTopic(s.Topic) {
			filters[s.Topic] = filter.Compile(s.ExprType, s.Expr)
		}
	}
	return filters
}

// look updates the peers. It reports whether to look again soon, because no notice would say when.
func (f *Filters) look(ctx context.Context, own map[string]filter.Expr) (again bool) {
	if f.denied { // Each further attempt would be in the broker's audit log.
		return false
	}
	listing, cancel := context.WithTimeout(ctx, filtersLimit)
	defer cancel()
	group, addr, err := f.w.connections(listing)
	if refusal, ok := errors.AsType[*rocketmq.BrokerError](err); ok && refusal.Code == rocketmq.CodeConsumerNotOnline {
		err = nil
	}
	switch {
	case errors.Is(err, rocketmq.ErrNoPermission):
		f.w.log.Info("this member cannot compare its filter with the others', so it skips messages that only they select; give its user Get for the group")
		f.denied = true
		return false
	case err != nil:
		f.w.log.Debug("filters of the members not compared", "err", err)
		return !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, rocketmq.ErrTimeout) // Messages must not wait all the time.
	}
	proxied := f.w.rt.IsProxy(addr)
	differed := f.anyDiffers(own)
	if assumed := f.noteListed(group, own); !proxied {
		f.askPeers(ctx, addr, assumed)
	}
	if differed && !f.anyDiffers(own) {
		f.overrule() // The next member to join would take the filter of one that has gone for the group's.
	}
	return proxied || f.anyDiffers(own)
}

// overrule makes the broker take this member's subscriptions for the newest.
func (f *Filters) overrule() {
	if f.renew != nil && len(f.versions) > 0 {
		f.renew(slices.Max(slices.Collect(maps.Values(f.versions))))
	}
}

// noteListed updates the peers from a broker's list, and returns those whose filters it has only assumed.
func (f *Filters) noteListed(group wire.ConsumerConnection, own map[string]filter.Expr) (assumed []peerKey) {
	self, now := f.w.rt.ClientID(), time.Now()
	listed, joined := make(map[peerKey]bool), false
	for _, c := range group.Connections {
		if owner, _ := client.SessionOwner(c.ClientID, f.w.member.Group()); owner != self {
			key := peerKey{c.ClientID, c.ClientAddr}
			listed[key] = true
			joined = joined || f.peers[key] == nil
		}
	}
	versions := make(map[string]int64)
	for topic := range own {
		versions[topic] = group.Subscriptions[topic].Version
	}
	// If nobody has joined, a member has subscribed again. That may be any of them.
	subscribed := !joined && !maps.Equal(versions, f.versions) && !f.isOwn(versions)
	f.versions = versions
	newest := compileAll(slices.Collect(maps.Values(group.Subscriptions)))
	for key := range listed {
		if f.peers[key] == nil || subscribed {
			f.peers[key] = &peer{filters: newest}
			assumed = append(assumed, key)
		}
		f.peers[key].unlisted = time.Time{}
	}
	for key, p := range f.peers {
		switch {
		case listed[key]:
		case p.unlisted.IsZero():
			p.unlisted = now
		case now.Sub(p.unlisted) >= awayFor:
			delete(f.peers, key)
		}
	}
	return assumed
}

// isOwn reports whether the broker's subscriptions are those of this member.
func (f *Filters) isOwn(versions map[string]int64) bool {
	return !slices.ContainsFunc(f.w.member.HeartbeatData().Subscriptions, func(s wire.Subscription) bool {
		version, compared := versions[s.Topic]
		return compared && version != s.Version
	})
}

// askPeers asks members for their filters. Not every client responds.
func (f *Filters) askPeers(ctx context.Context, addr string, keys []peerKey) {
	ctx, cancel := context.WithTimeout(ctx, filtersLimit)
	defer cancel()
	var mu sync.Mutex // guards the peers
	run.EachLimited(ctx, mostAsked, keys, func(ctx context.Context, key peerKey) error {
		if info, err := f.w.ask(ctx, addr, key.id); err == nil {
			mu.Lock()
			defer mu.Unlock()
			f.peers[key] = &peer{filters: compileAll(info.Subscriptions)}
		}
		return nil
	})
}

// anyDiffers reports whether a peer has another filter for a topic of this member.
func (f *Filters) anyDiffers(own map[string]filter.Expr) bool {
	for _, p := range f.peers {
		for topic, theirs := range p.filters {
			if ours, subscribed := own[topic]; subscribed && ours.String() != theirs.String() {
				return true
			}
		}
	}
	return false
}

// uncovered lists one peer for each filter that this member's do not cover.
func (f *Filters) uncovered(own map[string]filter.Expr) Uncovered {
	all := make(Uncovered)
	for key, p := range f.peers {
		for topic, theirs := range p.filters {
			ours, subscribed := own[topic]
			known := slices.ContainsFunc(all[topic], func(other Peer) bool { return other.Filter.Covers(theirs) })
			if subscribed && !ours.Covers(theirs) && !known {
				all[topic] = append(all[topic], Peer{key.id, theirs})
			}
		}
	}
	return all
}
