package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// heartbeats records which groups each broker knows of, and over which connection: a
// broker forgets a client when its connection ends.
type heartbeats struct {
	mu      sync.Mutex // guards brokers and all fields of links except turn
	brokers map[string]*link

	wake chan struct{} // one slot
}

// link is the state of one broker. Only one heartbeat or unregister request to it is
// pending at a time: otherwise a late heartbeat could register a group again that has
// just left.
type link struct {
	turn             chan struct{}  // a lock that can be waited for with a context
	conn             *remoting.Conn // used for the last heartbeat; nil: the broker does not know this client
	confirmedVersion uint64         // version of the members that the broker has confirmed; 0: none
}

func (h *heartbeats) init() {
	h.brokers = make(map[string]*link)
	h.wake = make(chan struct{}, 1)
}

// sendSoon triggers heartbeats to the brokers that do not know all current members.
func (h *heartbeats) sendSoon() {
	run.Kick(h.wake)
}

// link returns the state of the broker at addr.
func (h *heartbeats) link(addr string) *link {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.brokers[addr]
	if l == nil {
		l = &link{turn: make(chan struct{}, 1)}
		h.brokers[addr] = l
	}
	return l
}

// takeTurn waits until no other heartbeat or unregister request is pending.
func (l *link) takeTurn(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return whyEnded(ctx)
	}
}

// whyEnded returns ErrTimeout if the deadline of ctx has passed, else its cause.
func whyEnded(ctx context.Context) error {
	if err := context.Cause(ctx); err != context.DeadlineExceeded {
		return err
	}
	return ErrTimeout
}

func (l *link) endTurn() { <-l.turn }

// knows reports whether the broker has confirmed this version of the members, or a later
// one, over c.
func (h *heartbeats) knows(l *link, c *remoting.Conn, version uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return l.conn == c && l.confirmedVersion >= version
}

// noteSending records that a heartbeat is about to be sent over c. It returns the version that the
// broker had confirmed over c, or 0.
func (h *heartbeats) noteSending(l *link, c *remoting.Conn) (confirmed uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.conn == c {
		confirmed = l.confirmedVersion
	}
	l.conn, l.confirmedVersion = c, 0
	return confirmed
}

// confirm records a confirmed heartbeat, unless the connection has ended meanwhile.
func (h *heartbeats) confirm(l *link, c *remoting.Conn, version uint64) {
	h.mu.Lock()
	if l.conn == c {
		l.confirmedVersion = version
	}
	h.mu.Unlock()
}

// last returns the connection of the last heartbeat, nil if the broker does not know
// this client, and whether the broker has confirmed the heartbeat.
func (h *heartbeats) last(l *link) (c *remoting.Conn, confirmed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return l.conn, l.confirmedVersion > 0
}

// forget removes an ended connection and reports whether it was used for heartbeats.
func (h *heartbeats) forget(c *remoting.Conn) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.brokers {
		if l.conn == c {
			l.conn, l.confirmedVersion = nil, 0
			return true
		}
	}
	return false
}

// each calls f concurrently for all brokers that know this client.
func (h *heartbeats) each(ctx context.Context, f func(ctx context.Context, addr string, l *link) error) error {
	h.mu.Lock()
	links := make(map[string]*link, len(h.brokers))
	for a, l := range h.brokers {
		if l.conn != nil {
			links[a] = l
		}
	}
	h.mu.Unlock()
	return forEach(ctx, links, f)
}

// forEach calls f for all entries at the same time, so that a dead server does not delay the
// others, and joins the errors.
func forEach[V any](ctx context.Context, m map[string]V, f func(ctx context.Context, key string, v V) error) error {
	return errors.Join(run.Each(ctx, slices.Collect(maps.Keys(m)), func(ctx context.Context, key string) error { return f(ctx, key, m[key]) })...)
}

// maxBeatBackoff is the longest delay before a failed heartbeat is repeated.
const maxBeatBackoff = 5 * time.Second

// keepBeating sends heartbeats periodically, and when members or connections have changed.
// After a failure it only waits for the backoff: a broken connection is a change, too, and
// would cause a tight loop.
func (r *Runtime) keepBeating(ctx context.Context) {
	tick := time.NewTicker(r.cfg.HeartbeatEvery)
	defer tick.Stop()
	again := time.NewTimer(r.cfg.HeartbeatEvery)
	defer again.Stop()
	warned := false
	backoff := retry.Policy{Max: maxBeatBackoff}.New()
	failing := false
	for {
		wake := r.beats.wake
		if failing {
			wake = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			r.members.outdate()
		case <-again.C:
		case <-wake:
		}
		err := r.sendHeartbeats(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			level := r.LevelOf(err)
			r.cfg.Logger.Log(ctx, level, "heartbeats failed, will retry", "err", err)
			warned = warned || level == slog.LevelWarn
			again.Reset(backoff.Next())
		case failing:
			if warned {
				r.cfg.Logger.Info("heartbeats succeed again")
			}
			warned = false
			backoff.Reset()
		}
		failing = err != nil
	}
}

// HeartbeatNow sends a heartbeat to every broker of all known routes and waits for the
// responses. Concurrent calls share heartbeats. Without a registered group it does nothing. The error joins those of all
// brokers.
func (r *Runtime) HeartbeatNow(ctx context.Context) error {
	if r.Closed() {
		return ErrClosed
	}
	r.start()
	r.members.outdate()
	return r.sendHeartbeats(ctx)
}

// sendHeartbeats sends heartbeats to the brokers that do not know the current version of the members.
func (r *Runtime) sendHeartbeats(ctx context.Context) error {
	now := r.members.snapshot()
	if now.empty() {
		return nil
	}
	// Replicas only serve consumers. But one that takes over must be able to ask an idle
	// producer about its transactions.
	return forEach(ctx, r.brokerAddrs(len(now.consumers) == 0 && !now.checks), func(ctx context.Context, addr, _ string) error {
		err := r.sendHeartbeat(ctx, addr, now.version)
		if err == nil && r.server(addr).is(serverUp) {
			r.logEndOfOutage(addr)
		}
		if err != nil && ctx.Err() == nil {
			r.server(addr).note(err)
			if errors.Is(err, ErrTimeout) {
				r.server(addr).unresponsive.Store(true) // requests no longer wait for it
			}
		}
		return err
	})
}

// sendHeartbeat makes sure that a broker knows a version of the members, or a later one.
func (r *Runtime) sendHeartbeat(ctx context.Context, addr string, version uint64) error {
	by := time.Now().Add(r.cfg.RequestTimeout)
	waiting, cancel := context.WithDeadline(ctx, by)
	defer cancel()
	c, err := r.Conn(waiting, addr)
	if err != nil {
		return &beatError{addr, err}
	}
	l := r.beats.link(addr)
	if err := l.takeTurn(waiting); err != nil {
		return &beatError{addr, fmt.Errorf("waiting for the previous heartbeat: %w", err)}
	}
	defer l.endTurn()
	if r.beats.knows(l, c, version) {
		return nil
	}
	// This comes before the response, so that the end of the connection triggers
	// another heartbeat, and before the snapshot, so that a member that leaves
	// afterwards unregisters at this broker.
	confirmed := r.beats.noteSending(l, c)
	now := r.members.snapshot()
	if now.empty() { // the last member has left meanwhile
		if confirmed > 0 {
			r.beats.confirm(l, c, confirmed) // otherwise it would not wait for the answer to its unregister request
		}
		return nil
	}
	f, err := c.CallBy(ctx, by, &wire.Command{Code: wire.ReqHeartBeat, Body: r.heartbeat(now)})
	if err != nil {
		// Either this or [Runtime.disconnected] notices the end of the connection first and
		// triggers another heartbeat.
		if errors.Is(err, ErrConnection) && r.beats.forget(c) && !r.Closed() {
			r.beats.sendSoon()
		}
		return &beatError{addr, err}
	}
	if f.Code != wire.RespSuccess {
		return r.Refused(wire.ReqHeartBeat, addr, f)
	}
	r.beats.confirm(l, c, now.version)
	r.server(addr).note(nil)
	r.server(addr).unresponsive.Store(false)
	return nil
}

// beatError is the error of a failed heartbeat.
type beatError struct {
	addr string
	err  error
}

// Error implements error.
func (e *beatError) Error() string {
	return fmt.Sprintf("heartbeat to %s: %s", e.addr, remoting.Reason(e.err, e.addr))
}

// Unwrap returns the cause.
func (e *beatError) Unwrap() error { return e.err }

func (r *Runtime) heartbeat(now membership) []byte {
	hb := wire.Heartbeat{ClientID: r.id, Producers: now.producers}
	for _, c := range now.consumers {
		hb.Consumers = append(hb.Consumers, c.HeartbeatData())
	}
	return hb.AppendJSON(nil)
}

// brokerAddrs returns the broker addresses of all known routes, each with a topic.
func (r *Runtime) brokerAddrs(mastersOnly bool) map[string]string {
	return r.routes.addrs(func(s listing) bool { return s.master || !mastersOnly })
}
