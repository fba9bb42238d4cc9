// Package groupcheck lets members of a consumer group detect mistakes that lose or
// repeat messages without an error: members with different subscriptions or strategies,
// queues without an owner, clients with the same id, and members that do not fit those
// that receive by POP. It also warns if a member cannot tell whether its group is new, and tells
// it which messages to leave to members with other filters; see [Filters].
//
// For each topic of a group, a broker keeps only the newest subscription, without the
// member's name. So members ask each other: a broker forwards the request
// GET_CONSUMER_RUNNING_INFO to the client with a given id. A second connection with a
// member's own id may be an old one that the broker has not closed yet. It belongs to
// another client if that client answers the request, or if the connection exists for
// longer than brokers keep silent ones.
package groupcheck

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// lookAfter is the delay before members are compared after a change, because others
	// may join at the same time.
	lookAfter = time.Second
	// lookEvery is the minimum time between two comparisons.
	lookEvery = time.Minute
	// deadAfter is longer than a broker keeps a connection that is silent (120 s).
	deadAfter = 150 * time.Second
	// mostAsked is how many other members are asked at most in one comparison.
	mostAsked = 8
)

// The reasons why brokers do not list a group.
var (
	errNoMaster  = errors.New("no broker of the topic has a master")
	errNoMembers = errors.New("the group has no members")
	errDenied    = errors.New("the user may not list the group")
	errBusy      = errors.New("the broker is busy")
)

// Watcher compares one member of a group with the others, and warns. Its methods are safe for
// concurrent use and do not block.
type Watcher struct {
	rt      *client.Runtime
	member  client.Consumer
	log     *slog.Logger
	filters *Filters

	changed atomic.Bool  // the group has changed since the last look
	asked   atomic.Int64 // how often the member was asked for its running info
	looking atomic.Bool
	next    atomic.Pointer[time.Time] // no look before this; nil: at any time

	// Only the look that is under way uses these.
	warnedID, warnedSubscription bool
	warnedDivision               bool
	warnedPop                    string
	unowned                      map[wire.MessageQueue]bool // at the last look
	same                         map[string]time.Time       // when connections with our id were seen first, by address
}

// New returns the watcher of a member. It starts nothing. renew is nil for a member that cannot renew its subscriptions.
func New(rt *client.Runtime, member client.Consumer, log *slog.Logger, renew Renew) *Watcher {
	w := &Watcher{rt: rt, member: member, log: log}
	w.filters = &Filters{w: w, renew: renew, turn: run.NewTurn(), peers: make(map[peerKey]*peer), doubted: make(map[string]bool)}
	return w
}

// GroupChanged records that members may have joined or left.
func (w *Watcher) GroupChanged() {
	w.changed.Store(true)
	w.filters.Outdate()
}

// Asked records that the member was asked for its running info.
func (w *Watcher) Asked() { w.asked.Add(1) }

// Look compares the members on a goroutine of g if the group has changed, at most once
// a minute. Call it regularly.
func (w *Watcher) Look(g *run.Group) {
	if !w.changed.Load() || !w.looking.CompareAndSwap(false, true) {
		return
	}
	if next := w.next.Load(); next != nil && time.Now().Before(*next) {
		w.looking.Store(false)
		return
	}
	g.Go(func(ctx context.Context) {
		if !clock.Sleep(ctx, clock.Real(), lookAfter) {
			return
		}
		w.changed.Store(false)
		if others := w.look(ctx); others {
			next := time.Now().Add(lookEvery)
			w.next.Store(&next)
		}
		w.looking.Store(false)
	})
}

// look compares the members. It returns false if the group has no other members.
func (w *Watcher) look(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, w.rt.RequestTimeout())
	defer cancel()
	group, addr, err := w.connections(ctx, w.rt.RequestTimeout())
	if err != nil {
		w.log.Debug("members of the group not compared", "err", err)
		return true
	}
	info := w.ownInfo(ctx)
	if len(group.Connections) < 2 {
		w.findUnowned(ctx, addr, &info, nil)
		return false
	}
	var same, others []string // addresses with our id, ids of the others
	for _, c := range group.Connections {
		if c.ClientID == w.rt.ClientID() {
			same = append(same, c.ClientAddr)
		} else if !slices.Contains(others, c.ClientID) {
			others = append(others, c.ClientID)
		}
	}
	own := w.member.HeartbeatData()
	if len(same) > 1 && own.Model == wire.Clustering && !w.findTwin(ctx, addr, same) {
		w.changed.Store(true) // look again, until the broker has dropped our old connection
	}
	if len(others) > 0 {
		w.findOther(ctx, addr, own.Subscriptions, division(&info), group.Subscriptions, others)
		if own.ConsumeType == wire.ConsumePop {
			w.findPopConflict(ctx, addr, own.Subscriptions, others)
		}
	}
	w.findUnowned(ctx, addr, &info, others)
	return true
}

// connections asks a broker for the connections of the group. Each broker has the time limit.
func (w *Watcher) connections(ctx context.Context, limit time.Duration) (group wire.ConsumerConnection, addr string, err error) {
	topics := w.member.Topics()
	if len(topics) == 0 {
		return group, "", errors.New("the member has no subscription any more")
	}
	route, err := w.rt.Route(ctx, topics[0])
	if err != nil {
		return group, "", err
	}
	err = errNoMaster
	for _, name := range route.BrokerNames() {
		if addr = route.MasterOf(name); addr == "" || w.rt.Down(addr) {
			continue
		}
		if group, err = w.connectionsAt(ctx, addr, limit); err == nil {
			break
		}
	}
	return group, addr, err
}

func (w *Watcher) connectionsAt(ctx context.Context, addr string, limit time.Duration) (group wire.ConsumerConnection, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	req := &wire.Command{Code: wire.ReqGetConsumerConnectionList, Ext: &wire.GroupRequest{Group: w.member.Group()}}
	f, err := w.rt.Exchange(ctx, addr, req)
	if err != nil {
		return group, err
	}
	switch f.Code {
	case wire.RespSuccess:
		return wire.DecodeConsumerConnection(f.Body)
	case wire.RespConsumerNotOnline:
		return group, errNoMembers
	case wire.RespNoPermission:
		return group, errDenied
	case wire.RespSystemBusy:
		return group, errBusy
	}
	return group, w.rt.Refused(req.Code, addr, f)
}

// ask asks a member for its running info, by way of a broker.
func (w *Watcher) ask(ctx context.Context, addr, id string) (wire.RunningInfo, error) {
	f, err := w.rt.Call(ctx, addr, &wire.Command{
		Code: wire.ReqGetConsumerRunningInfo, Ext: &wire.RunningInfoRequest{Group: w.member.Group(), ClientID: id},
	})
	if err != nil {
		return wire.RunningInfo{}, err
	}
	return wire.DecodeRunningInfo(f.Body)
}

// findTwin reports whether another client has the same id. addrs are the addresses of
// all connections with that id.
func (w *Watcher) findTwin(ctx context.Context, addr string, addrs []string) bool {
	now, alive := time.Now(), 0
	seen := make(map[string]time.Time, len(addrs))
	for _, a := range addrs {
		since, ok := w.same[a]
		if !ok {
			since = now
		}
		if seen[a] = since; now.Sub(since) > deadAfter {
			alive++
		}
	}
	w.same = seen
	before := w.asked.Load()
	_, err := w.ask(ctx, addr, w.rt.ClientID())
	if answered := err == nil && w.asked.Load() == before; !answered && alive < 2 {
		return false
	}
	if !w.warnedID {
		w.log.Warn(filter.SameClientID, "client", w.rt.ClientID(), "addrs", addrs)
	}
	w.warnedID = true
	return true
}

// findOther warns if another member has different subscriptions, or another strategy. The broker's table has
// those of the member that subscribed last. So that member has to ask the others, even
// if the table shows no difference.
func (w *Watcher) findOther(ctx context.Context, addr string, own []wire.Subscription, strategy string, table map[string]wire.Subscription, ids []string) {
	d := compare(own, slices.Collect(maps.Values(table)))
	if d != nil || table[own[0].Topic].Version <= own[0].Version {
		rand.Shuffle(len(ids), func(i, k int) { ids[i], ids[k] = ids[k], ids[i] })
		for _, id := range ids[:min(len(ids), mostAsked)] {
			info, err := w.ask(ctx, addr, id)
			if err != nil {
				continue // not every client answers
			}
			w.compareDivision(strategy, division(&info), id)
			if found := compare(own, info.Subscriptions); found != nil {
				d = found
				d.who = id
				break
			}
		}
	}
	if d != nil && !w.warnedSubscription {
		w.log.Warn(filter.DifferentSubscriptions,
			"topic", w.rt.Unwrap(d.topic), "client", w.rt.ClientID(), "subscription", d.ours, "other_client", d.who, "other_subscription", d.theirs)
	}
	w.warnedSubscription = d != nil
}

// difference is a topic for which two members have different subscriptions.
type difference struct {
	topic, ours, theirs string
	who                 string // "" if only the broker's table says so
}

// compare returns a difference between two members, nil if there is none.
func compare(ours, theirs []wire.Subscription) *difference {
	a, b := filter.SubscriptionsOf(ours), filter.SubscriptionsOf(theirs)
	topic, _ := a.Difference(b)
	if topic == "" {
		return nil
	}
	return &difference{topic: topic, ours: expression(a, topic), theirs: expression(b, topic)}
}

func expression(s filter.Subscriptions, topic string) string {
	if expr, ok := s[topic]; ok {
		return expr
	}
	return "not subscribed"
}
