// Package lite keeps the brokers' idea of the lite topics that a member follows equal to the member's own. Package
// pop receives their messages.
//
// A [Set] has the names. Each broker, or over gRPC each proxy, is a server with a goroutine that sends what has
// changed (server.go), and that has the broker look again for news that it may have lost (reminders.go).
//
// Most of this works around faults of Apache 5.5.0. Its brokers
//
//   - accept everything without enableLmq, and deliver nothing (setup.go),
//   - start a new group at the last message (start.go),
//   - forget names after silence and at a restart, and let a stale owner share an exclusive name (server.go),
//   - report the loss of a name only once, and may lose a group's first offset when they are killed (entry.go),
//   - can tell both of two members that they have lost a name, or neither (retake.go),
//   - drop news (reminders.go), and
//   - count attempts by run and do not hold a renewal, so the consumer counts and extends by itself.
//
// Set.mu guards the names and all servers. It is never held during a request or a call of the application.
package lite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Config configures a [Set].
type Config struct {
	Runtime      *client.Runtime
	Group, Topic string // without the namespace
	Logger       *slog.Logger

	// Drop ends the work on the messages of a name that the member has. It must not block.
	Drop func(name string)
	// Polling reports whether polls wait at the brokers, so that these have passed on all their news.
	Polling func() bool
	// OnLost is called for one name at a time. It may block.
	OnLost func(ctx context.Context, name string)
}

// A Set is the lite topics that one member follows. All methods are safe for concurrent use.
type Set struct {
	cfg          Config
	rt           *client.Runtime
	log          *slog.Logger
	group, topic string // with the namespace
	id           string
	tasks        *run.Group // ends with Leave

	mu        sync.Mutex // guards all below
	names     map[string]*entry
	route     *client.Route
	grpc      bool
	servers   map[string]*server // by address
	quota     int                // below 1: none is known
	changed   chan struct{}      // closed, and replaced, when a server has made a pass
	lost      fifo.Queue[string] // for OnLost; the first is being reported
	unlisten  func()
	delivered bool // a message has come, or the log has said that none has
}

// New makes a set. It does no I/O and starts nothing.
func New(cfg Config) *Set {
	rt := cfg.Runtime
	return &Set{
		cfg: cfg, rt: rt, log: cfg.Logger, group: rt.Wrap(cfg.Group), topic: rt.Wrap(cfg.Topic), id: rt.SessionID(rt.Wrap(cfg.Group)),
		tasks: run.NewGroup(context.Background()), names: make(map[string]*entry), servers: make(map[string]*server), changed: make(chan struct{}),
	}
}

// SetRoute adds and removes servers. It waits until each has made a pass, and returns why some have failed.
func (s *Set) SetRoute(ctx context.Context, route *client.Route, protocol pop.Protocol) error {
	s.mu.Lock()
	if s.tasks.Context().Err() == nil {
		s.setRouteLocked(route, protocol != pop.Remoting)
	}
	s.mu.Unlock()
	return s.await(ctx, func() (bool, error) {
		var errs []error
		for _, v := range s.servers {
			if v.passes == 0 {
				return false, nil
			}
			errs = append(errs, v.err)
		}
		return true, errors.Join(errs...)
	})
}

func (s *Set) setRouteLocked(route *client.Route, grpc bool) {
	if s.unlisten == nil {
		s.unlisten = s.rt.OnLiteLoss(s.noteLoss)
	}
	before := s.route
	for _, broker := range s.brokersLocked() {
		if route.MasterOf(broker) == "" {
			s.doubtLocked(broker)
		}
	}
	s.route, s.grpc = route, grpc
	listed := make(map[string]bool)
	for _, broker := range route.BrokerNames() {
		addr := s.addrLocked(broker)
		if addr == "" {
			continue
		}
		if listed[addr] = true; s.servers[addr] == nil {
			s.servers[addr] = s.startServer(addr)
		} else if before != nil && before.MasterOf(broker) == "" { // it has returned behind a proxy
			s.servers[addr].interruptLocked()
		} else if before != nil && grpc && writableQueues(before, broker) != writableQueues(route, broker) {
			// Homes have moved. A proxy does not say which notices it has ignored, so all names are retaken.
			s.servers[addr].interruptLocked()
		}
	}
	for addr, v := range s.servers {
		if !listed[addr] {
			v.stop()
			delete(s.servers, addr)
		}
	}
	if before != nil && !slices.Equal(before.Publish, route.Publish) {
		s.noteStrayedLocked(nil)
	}
	s.retakeAtNewHomesLocked()
	s.signalLocked()
}

func writableQueues(route *client.Route, broker string) (n int) {
	for _, q := range route.Publish {
		if q.Broker == broker {
			n++
		}
	}
	return n
}

// retakeAtNewHomesLocked retakes each name whose home is a broker whose notice was ignored. Only the home's notice
// counts when it arrives. If the home changes between two notices, neither counts, and two members would keep the name.
func (s *Set) retakeAtNewHomesLocked() {
	for _, e := range s.names {
		if e.lostAt == nil {
			continue
		}
		home := s.servers[s.addrLocked(s.route.LiteHome(e.name))]
		if home != nil && slices.Contains(e.lostAt, home.addr) {
			e.lostAt = nil
			home.retakeLocked(e)
			run.Kick(home.wake)
		}
	}
}

func (s *Set) brokersLocked() []string {
	if s.route == nil {
		return nil
	}
	return s.route.BrokerNames()
}

// addrLocked returns the address of the server for a broker, "" if it has none.
func (s *Set) addrLocked(broker string) string {
	switch {
	case s.route == nil:
		return ""
	case s.grpc:
		return s.rt.LinkAddr(s.route.MasterOf(broker))
	}
	return s.route.MasterOf(broker)
}

func (s *Set) signalLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// await calls done with the lock, at first and after each change, until it reports true. Until then its error
// says what is in the way.
func (s *Set) await(ctx context.Context, done func() (bool, error)) error {
	for {
		s.mu.Lock()
		ok, err := done()
		changed := s.changed
		s.mu.Unlock()
		if ok {
			return err
		}
		select {
		case <-changed:
		case <-s.tasks.Context().Done():
			return rocketmq.ErrClosed
		case <-ctx.Done():
			if err != nil {
				return fmt.Errorf("%w; meanwhile: %w", context.Cause(ctx), err)
			}
			return context.Cause(ctx)
		}
	}
}

// Follow adds valid names, and waits until their brokers know. Unless from is unset, it also moves the group. After an
// error it removes those that it has added or moved, unless another call wants them.
func (s *Set) Follow(ctx context.Context, from rocketmq.Position, names []string) error {
	if err := s.checkOffset(ctx, from, names); err != nil {
		return err
	}
	c, err := s.add(from, names)
	if err != nil && s.rereadQuota(ctx) {
		c, err = s.add(from, names)
	}
	if err != nil {
		return err
	}
	if from.Kind() != rocketmq.PositionUnset {
		s.drop(names)
	}
	rest := names
	err = s.await(ctx, func() (bool, error) {
		for ; len(rest) > 0; rest = rest[1:] {
			if e := c.added[rest[0]]; e != nil && s.names[e.name] != e { // No later pass will complete its move.
				if e.movesInFlight > 0 {
					return false, nil
				}
				if len(e.failedMoves) > 0 {
					return true, fmt.Errorf("%w: lite topic %q was given up after a move had failed, so the group may be one message past the position; repeat FollowFrom",
						rocketmq.ErrUnavailable, e.name)
				}
			}
			if v, ok := s.confirmedLocked(rest[0]); v == nil && !ok {
				return false, fmt.Errorf("%w: no broker of the topic has a master", rocketmq.ErrUnavailable)
			} else if !ok {
				return v.passes > c.began[v] && refusedForGood(v.err), v.err
			}
		}
		return true, nil
	})
	var undone, unfinished []string
	s.mu.Lock()
	for name, e := range c.added {
		e.from = rocketmq.Position{}
		if len(e.failedMoves) > 0 {
			unfinished = append(unfinished, name)
		}
	}
	for name, on := range c.claims {
		on.calls, on.kept = on.calls-1, on.kept || err == nil
		if e := s.names[name]; e != nil && e.claim == on && on.calls == 0 && !on.kept {
			s.removeLocked(name)
			undone = append(undone, name)
		}
	}
	s.mu.Unlock()
	s.drop(undone)
	if err == nil && len(unfinished) > 0 {
		s.log.Warn("FollowFrom has failed at a broker that is not the home of a lite topic, trying again; "+
			"if the member gives up the name first, that broker may later skip one message",
			"lite_topic", unfinished[0], "lite_topics", len(unfinished))
	}
	return err
}

// A call is one of Follow.
type call struct {
	added  map[string]*entry
	claims map[string]*claim // of all its names
	began  map[*server]int   // the pass after which each has seen them
}

// add fails if the names exceed the quota.
func (s *Set) add(from rocketmq.Position, names []string) (call, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := call{make(map[string]*entry, len(names)), make(map[string]*claim, len(names)), make(map[*server]int, len(s.servers))}
	total := len(s.names)
	for _, name := range names {
		followed := s.names[name] != nil
		if c.added[name] != nil || followed && from.Kind() == rocketmq.PositionUnset {
			continue
		}
		e := newEntry(name, from)
		if c.added[e.name] = e; !followed {
			total++
		}
	}
	if s.quota > 0 && total > max(s.quota, len(s.names)) {
		return call{}, fmt.Errorf("%w: the member would follow %d lite topics, and the attribute %s of its group allows %d",
			rocketmq.ErrNoPermission, total, wire.AttrLiteQuota, s.quota)
	}
	for name, e := range c.added {
		if earlier := s.names[name]; earlier != nil {
			e.claim, earlier.kept = earlier.claim, false
		}
		s.names[name] = e
		s.noteChangeLocked(name)
	}
	for _, name := range names {
		if e := s.names[name]; c.claims[name] == nil {
			c.claims[name] = e.claim
			e.calls++
		}
	}
	for _, v := range s.servers {
		c.began[v] = v.passes
	}
	return c, nil
}

// confirmedLocked reports whether the home of a name knows of it, and all other servers that work. If not, it
// returns one that is awaited, or nil if there is none.
func (s *Set) confirmedLocked(name string) (awaited *server, ok bool) {
	if s.names[name] == nil { // it was removed or lost meanwhile
		return nil, true
	}
	home := s.servers[s.addrLocked(s.route.LiteHome(name))]
	for _, v := range s.servers {
		if (v.stale || v.pending[name] || v.sending[name]) && (v.err == nil || v == home || home == nil) {
			return v, false
		}
	}
	return nil, len(s.servers) > 0
}

// Unfollow removes names. Brokers are told in the background.
func (s *Set) Unfollow(names []string) {
	s.mu.Lock()
	for _, name := range names {
		s.removeLocked(name)
	}
	s.signalLocked()
	s.mu.Unlock()
	s.drop(names)
}

func (s *Set) removeLocked(name string) {
	if s.names[name] != nil {
		delete(s.names, name)
		s.noteChangeLocked(name)
	}
}

func (s *Set) noteChangeLocked(name string) {
	for _, v := range s.servers {
		v.pending[name] = true
		run.Kick(v.wake)
	}
}

func (s *Set) drop(names []string) {
	for _, name := range names {
		s.cfg.Drop(name)
	}
}

// Names returns those that are followed, sorted.
func (s *Set) Names() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.names))
}

// noteLoss is called when a broker has given a name to another member.
func (s *Set) noteLoss(l client.LiteLoss) {
	s.mu.Lock()
	// A broker that returns gets the names as soon as the client's route has it, which can be before SetRoute.
	route, _ := s.rt.CachedRoute(s.topic)
	e := s.names[l.Name]
	if l.ClientID != s.id || e == nil || !e.sent {
		s.mu.Unlock()
		return
	}
	if !s.grpc && !l.Counts(cmp.Or(route, s.route)) {
		if !slices.Contains(e.lostAt, l.Addr) {
			e.lostAt = append(e.lostAt, l.Addr)
		}
		s.mu.Unlock()
		return
	}
	if !s.willAddLocked(l) && !s.contestLocked(e) {
		s.removeLocked(l.Name) // at this broker too, because a refresh may be on its way
		s.signalLocked()
		if s.lost.Push(l.Name); s.lost.Len() == 1 {
			s.tasks.Go(s.reportLosses)
		}
	}
	s.mu.Unlock()
	s.cfg.Drop(l.Name)
}

// willAddLocked reports whether the broker that tells of a loss is about to get the name again. That takes it from
// the new owner, so nobody would have it if the member gave it up.
func (s *Set) willAddLocked(l client.LiteLoss) bool {
	v := s.servers[l.Addr]
	return v != nil && !v.proxied && v.unsent[l.Name] != nil
}

func (s *Set) reportLosses(ctx context.Context) {
	for more := true; more && ctx.Err() == nil; {
		s.mu.Lock()
		name := s.lost.First()
		again := s.names[name] != nil
		s.mu.Unlock()
		if !again {
			s.cfg.OnLost(ctx, name)
		}
		s.mu.Lock()
		s.lost.Pop()
		more = s.lost.Len() > 0
		s.mu.Unlock()
	}
}

// Interrupted is called when a poll has failed. The broker may have restarted, or told of a loss in vain.
func (s *Set) Interrupted(broker string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.servers[s.addrLocked(broker)]; v != nil && !refusedForGood(err) && !errors.Is(err, rocketmq.ErrBusy) {
		v.interruptLocked()
		s.doubtLocked(broker)
	}
}

// Err returns why some servers do not know all names.
func (s *Set) Err() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.servers {
		err = errors.Join(err, v.err)
	}
	return err
}

// Leave begins to remove all names at the brokers, so that other members get their messages.
func (s *Set) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks.Cancel(rocketmq.ErrClosed); s.unlisten != nil {
		s.unlisten()
	}
}

// Wait waits for the goroutines, after Leave.
func (s *Set) Wait(ctx context.Context) error { return s.tasks.WaitContext(ctx) }
