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

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A message that one member's filter leaves out is skipped for the whole group. So a member with a filter keeps track of
// the others' filters, and does not pass a message that one of them selects.
//
// Brokers announce a new member on the connection that also brings the messages, before that member is ready. So a
// member looks at the group after such a notice, and uses no further messages until it has.
//
// Apache's proxy sends no notices, and forwards no requests to members. See proxied.go for that.

const (
	// filtersOften is how long a comparison holds behind a proxy, or while filters differ.
	filtersOften = time.Second
	// filtersSeldom is how long it holds otherwise, in case a notice is lost.
	filtersSeldom = 20 * time.Second
	// filtersLimit bounds each request of a comparison, because messages wait for it. After a timeout, a request
	// gets the client's whole request timeout.
	filtersLimit = time.Second
	// awayFor is how long a member still counts when it is not listed. It may be reconnecting, or its broker has restarted.
	awayFor = 5 * time.Second
)

// ErrLeftToOthers says that a member does not go on, because it would skip messages that another member wants.
var ErrLeftToOthers = errors.New("waiting for a member of the group whose filter selects other messages")

// A Peer is another member, with its filter for one topic.
type Peer struct {
	ClientID string // "" for a member that may have joined while no broker lists the group
	Filter   filter.Expr
}

// Err returns the [ErrLeftToOthers] that names the peer.
func (p Peer) Err() error {
	if p.ClientID == "" {
		return fmt.Errorf("%w: no broker lists the members in time, so such a member may have joined", ErrLeftToOthers)
	}
	return fmt.Errorf("%w: %s has %q", ErrLeftToOthers, p.ClientID, p.Filter)
}

// Uncovered has the members that may want messages which this member's filters leave out, by the name of the topic
// on the wire. It must not be changed.
type Uncovered map[string][]Peer

// Renew gives a member's subscriptions a version after newest, and tells the brokers. It does not block.
type Renew func(newest int64)

// Filters compares the filters of a member with those of the others. Its methods are safe for concurrent use.
type Filters struct {
	w     *Watcher
	renew Renew

	changed atomic.Bool // the group has changed since the last comparison began
	last    atomic.Pointer[comparison]

	turn       run.Turn // guards all below, and is held during a comparison
	peers      map[peerKey]*peer
	newest     map[string]subscription // at the last comparison, by topic
	doubted    map[string]bool         // the topics in which a member with a wider filter may be gone; see proxied.go
	unanswered bool                    // the brokers were too slow or busy for the last comparison
	denied     bool
}

// A subscription is the one that a broker keeps for a topic of the group.
type subscription struct {
	filter  filter.Expr
	version int64
	since   time.Time // when this member first saw that filter in it
	renewed bool      // another member has given it a new version since the comparison before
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
	asked    bool                   // it has had its time to tell its filters
}

// Filters returns what the watcher knows of the members' filters.
func (w *Watcher) Filters() *Filters { return w.filters }

// Outdate makes the next call of [Filters.Uncovered] look at the group.
func (f *Filters) Outdate() { f.changed.Store(true) }

// Uncovered returns the members whose filters this member's do not cover. It looks at the group if that may have changed.
// While the brokers are too slow to tell, it assumes a member that wants everything. It only fails if ctx ends.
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
	if leavesOut(own) || f.w.proxied() {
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

// leavesOut reports whether one of some filters does not select every message.
func leavesOut(filters map[string]filter.Expr) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(filters)), func(e filter.Expr) bool { return !e.All() })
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
	limit := filtersLimit
	if f.unanswered {
		limit = max(limit, f.w.rt.RequestTimeout())
	}
	group, addr, err := f.w.connections(ctx, limit)
	f.unanswered = errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrTimeout) || errors.Is(err, errBusy)
	switch {
	case errors.Is(err, errDenied):
		if leavesOut(own) {
			f.w.log.Warn("this member cannot compare its filter with the others', so it skips messages that only they select; give its user Get for the group")
		}
		f.denied = true
		clear(f.peers) // Nothing would tell when they have gone.
		return false
	case err != nil && !errors.Is(err, errNoMembers):
		f.w.log.Debug("filters of the members not compared", "err", err)
		return true
	}
	differed, waited := f.anyDiffers(own), len(f.uncovered(own)) > 0
	renewed := f.noteNewest(group)
	joined, left := f.noteListed(group)
	proxied := f.w.rt.IsProxy(addr)
	if renewed && !joined { // One of the members has subscribed again.
		for _, p := range f.peers {
			p.asked = false
		}
	}
	if proxied {
		f.noteDoubts(own, joined, left)
		f.followNewest(own)
	} else {
		f.askPeers(ctx, addr)
	}
	if differed && left {
		f.overrule() // The broker may still show the filter of the member that has gone.
	}
	if waited && len(f.uncovered(own)) == 0 {
		f.w.log.Warn("no member has a wider filter any more, so the group skips the messages that only such a filter selected")
	}
	return proxied || f.anyDiffers(own)
}

// overrule makes the broker take this member's subscriptions for the newest.
func (f *Filters) overrule() {
	if f.renew == nil {
		return
	}
	var version int64
	for _, s := range f.newest {
		version = max(version, s.version)
	}
	f.renew(version)
}

// noteNewest records the broker's subscriptions of this member's topics, and reports whether another member has renewed one.
func (f *Filters) noteNewest(group wire.ConsumerConnection) (renewed bool) {
	newest := make(map[string]subscription)
	for _, own := range f.w.member.HeartbeatData().Subscriptions {
		topic := own.Topic
		listed, ok := group.Subscriptions[topic]
		if !ok || wire.IsRetryTopic(topic) {
			continue
		}
		s := subscription{filter: filter.Compile(listed.ExprType, listed.Expr), version: listed.Version, since: time.Now()}
		before, known := f.newest[topic]
		if known && before.filter.String() == s.filter.String() {
			s.since = before.since
		}
		s.renewed = s.version != before.version && s.version != own.Version
		newest[topic] = s
		renewed = renewed || s.renewed
	}
	f.newest = newest
	return renewed
}

// noteListed updates the peers from a broker's list. It assumes that those that have joined have the newest subscriptions.
func (f *Filters) noteListed(group wire.ConsumerConnection) (joined, left bool) {
	self, now := f.w.rt.ClientID(), time.Now()
	listed := make(map[peerKey]bool)
	for _, c := range group.Connections {
		if owner, _ := client.SessionOwner(c.ClientID, f.w.member.Group()); owner == self {
			continue
		}
		key := peerKey{c.ClientID, c.ClientAddr}
		if f.peers[key] == nil {
			f.peers[key] = &peer{filters: compileAll(slices.Collect(maps.Values(group.Subscriptions)))}
			joined = true
		}
		listed[key], f.peers[key].unlisted = true, time.Time{}
	}
	for key, p := range f.peers {
		switch {
		case listed[key]:
		case p.unlisted.IsZero():
			p.unlisted = now
		case now.Sub(p.unlisted) >= awayFor:
			delete(f.peers, key)
			left = true
		}
	}
	return joined, left
}

// askPeers asks members for their filters, once each, because not every client responds. If ctx ends, as when
// the caller loses its queue, the next comparison asks them again.
func (f *Filters) askPeers(ctx context.Context, addr string) {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(f.peers)), func(key peerKey) bool { return f.peers[key].asked })
	limited, cancel := context.WithTimeout(ctx, filtersLimit)
	defer cancel()
	var mu sync.Mutex // guards the peers
	run.EachLimited(limited, mostAsked, keys, func(ctx context.Context, key peerKey) error {
		if info, err := f.w.ask(ctx, addr, key.id); err == nil {
			mu.Lock()
			defer mu.Unlock()
			f.peers[key].filters = compileAll(info.Subscriptions)
		}
		return nil
	})
	for _, key := range keys {
		f.peers[key].asked = ctx.Err() == nil
	}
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
	for topic, ours := range own {
		if f.unanswered && !ours.All() {
			all[topic] = []Peer{{Filter: filter.Compile(wire.ExprTag, filter.All)}}
		}
	}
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
