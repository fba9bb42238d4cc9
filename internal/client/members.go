package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// members holds the groups of this client.
type members struct {
	mu        sync.Mutex // guards all below
	producers map[string][]*ProducerHooks
	consumers map[string]Consumer
	reserved  map[string]bool // groups whose consumer has left, but has not closed yet
	hadLeaver bool            // a consumer has left its group
	version   uint64          // incremented when a group joins, and when brokers need another heartbeat
	joined    uint64          // the version with which the last group has joined
	sources   map[listKey]listSource
}

// listKey is a broker in the route of a topic.
type listKey struct{ topic, broker string }

// listSource is the server of a broker that has listed the members of a group last.
type listSource struct {
	addr  string
	since time.Time // zero for the first one
}

// listedBy notes that a list of members came over c, and returns when c became their source.
func (m *members) listedBy(k listKey, c *remoting.Conn) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sources == nil {
		m.sources = make(map[listKey]listSource)
	}
	s, known := m.sources[k]
	if known && s.addr != c.Dialed() {
		s.since = time.Now()
	}
	s.addr = c.Dialed()
	m.sources[k] = s
	if s.since.After(c.Made()) {
		return s.since
	}
	return c.Made()
}

// membership is a snapshot of members.
type membership struct {
	version   uint64
	producers []string
	consumers []Consumer
	checks    bool // a producer answers checks of transactions
}

func (m membership) empty() bool { return len(m.producers)+len(m.consumers) == 0 }

// RegisterProducer adds a producer to a group. Brokers learn of it from a heartbeat in the
// background. A group may have several producers; unregister removes this one.
func (r *Runtime) RegisterProducer(group string, h ProducerHooks) (unregister func(ctx context.Context) error) {
	m, hooks := &r.members, &h
	m.mu.Lock()
	if m.producers == nil {
		m.producers = make(map[string][]*ProducerHooks)
	}
	m.producers[group] = append(m.producers[group], hooks)
	first := len(m.producers[group]) == 1
	if first {
		m.version++
		m.joined = m.version
	}
	m.mu.Unlock()
	if first {
		r.beats.sendSoon()
		r.start()
	}
	return func(ctx context.Context) error { return r.unregisterProducer(ctx, group, hooks) }
}

func (r *Runtime) unregisterProducer(ctx context.Context, group string, hooks *ProducerHooks) error {
	m := &r.members
	m.mu.Lock()
	list := m.producers[group]
	i := slices.Index(list, hooks)
	if i < 0 {
		m.mu.Unlock()
		return nil
	}
	list = slices.Delete(slices.Clone(list), i, i+1)
	if len(list) > 0 {
		m.producers[group] = list
		m.mu.Unlock()
		return nil
	}
	delete(m.producers, group)
	m.mu.Unlock()
	err := r.leave(ctx, wire.UnregisterClientRequest{ClientID: r.id, ProducerGroup: group})
	return errors.Join(err, r.rejoinReplyGroup(ctx))
}

// RegisterConsumer adds a consumer. Brokers learn of it from a heartbeat in the background,
// or from [Runtime.HeartbeatNow]. If the group has a consumer already, the error is
// [ErrGroupTaken].
func (r *Runtime) RegisterConsumer(c Consumer) error {
	if r.Closed() {
		return ErrClosed
	}
	m, group := &r.members, c.Group()
	m.mu.Lock()
	if m.consumers == nil {
		m.consumers = make(map[string]Consumer)
		m.reserved = make(map[string]bool)
	}
	_, taken := m.consumers[group]
	taken = taken || m.reserved[group]
	if !taken {
		m.consumers[group] = c
		m.version++
		m.joined = m.version
	}
	m.mu.Unlock()
	if taken {
		return fmt.Errorf("group %q: %w", group, ErrGroupTaken)
	}
	r.beats.sendSoon()
	r.start()
	return nil
}

// UnregisterConsumer removes the consumer of a group and informs the brokers.
func (r *Runtime) UnregisterConsumer(ctx context.Context, group string) error {
	return r.unregisterConsumer(ctx, group, false)
}

// UnregisterEarly is like [Runtime.UnregisterConsumer], but admits no other consumer of the group until
// that is called, too. The other one would have the same client id, and so be granted the locks of the first.
func (r *Runtime) UnregisterEarly(ctx context.Context, group string) error {
	return r.unregisterConsumer(ctx, group, true)
}

func (r *Runtime) unregisterConsumer(ctx context.Context, group string, reserve bool) error {
	m := &r.members
	m.mu.Lock()
	_, ok := m.consumers[group]
	m.hadLeaver = m.hadLeaver || ok
	delete(m.consumers, group)
	delete(m.reserved, group)
	if ok && reserve {
		m.reserved[group] = true
	}
	m.mu.Unlock()
	if !ok {
		return nil
	}
	return r.leave(ctx, wire.UnregisterClientRequest{ClientID: r.id, ConsumerGroup: group})
}

// IDIsUnused reports whether no consumer that has ended can have had this client's id, in this process or another.
func (r *Runtime) IDIsUnused() bool {
	r.members.mu.Lock()
	defer r.members.mu.Unlock()
	return r.cfg.InstanceName == "" && !r.members.hadLeaver
}

func (m *members) consumer(group string) Consumer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.consumers[group]
}

// producer returns a producer of the group, if possible one that handles transaction
// checks.
func (m *members) producer(group string) *ProducerHooks {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := m.producers[group]
	for _, p := range list {
		if p.CheckTransaction != nil {
			return p
		}
	}
	if len(list) > 0 {
		return list[0]
	}
	return nil
}

func (m *members) snapshot() membership {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := membership{version: m.version}
	for g, list := range m.producers {
		now.checks = now.checks || slices.ContainsFunc(list, func(p *ProducerHooks) bool { return p.CheckTransaction != nil })
		now.producers = append(now.producers, g)
	}
	for _, c := range m.consumers {
		now.consumers = append(now.consumers, c)
	}
	return now
}

// Groups returns the groups of this client, sorted.
func (r *Runtime) Groups() (producers, consumers []string) {
	now := r.members.snapshot()
	for _, c := range now.consumers {
		consumers = append(consumers, c.Group())
	}
	producers = slices.DeleteFunc(now.producers, func(group string) bool { return group == replyGroup })
	slices.Sort(producers)
	slices.Sort(consumers)
	return producers, consumers
}

// outdate makes the next heartbeats go to all brokers.
func (m *members) outdate() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.version++
}

func (m *members) lastJoin() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.joined
}

// has reports whether the group of an unregister request has a member (again).
func (m *members) has(req *wire.UnregisterClientRequest) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, consumer := m.consumers[req.ConsumerGroup]
	return consumer || len(m.producers[req.ProducerGroup]) > 0
}

// leave sends UNREGISTER_CLIENT (35) to every broker that got a heartbeat over a live
// connection; the others have forgotten this client. The group must have been removed from
// members, so that no later heartbeat names it.
func (r *Runtime) leave(ctx context.Context, req wire.UnregisterClientRequest) error {
	return r.beats.each(ctx, func(ctx context.Context, addr string, l *link) error {
		isMaster := func() bool { _, ok := r.brokerAddrs(true)[addr]; return ok }
		if !isMaster() { // a replica or former master that hangs must not delay or fail the closing
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, r.probeTimeout())
			defer cancel()
		}
		if err := r.leaveOne(ctx, addr, l, &req); !errors.Is(err, ErrTimeout) || isMaster() {
			return err
		}
		return nil
	})
}

func (r *Runtime) leaveOne(ctx context.Context, addr string, l *link, req *wire.UnregisterClientRequest) error {
	turn := l.takeTurn(ctx)
	if turn == nil {
		defer l.endTurn()
	}
	c, confirmed := r.beats.last(l)
	if c == nil || r.members.has(req) {
		return nil // the broker has forgotten the group, or it has a new member
	}
	cmd := &wire.Command{Code: wire.ReqUnregisterClient, Ext: req}
	var f *wire.Frame
	var err error
	switch {
	case turn != nil:
		err = errors.Join(fmt.Errorf("waiting for a heartbeat: %w", turn), c.CallOneway(cmd))
	case confirmed && ctx.Err() != nil: // Call would send nothing
		err = errors.Join(whyEnded(ctx), c.CallOneway(cmd))
	case confirmed:
		f, err = c.Call(ctx, cmd)
	default:
		// The broker did not respond to the last heartbeat: do not wait again.
		err = c.CallOneway(cmd)
	}
	switch {
	case errors.Is(err, ErrConnection):
		return nil
	case err != nil:
		return fmt.Errorf("unregister at %s: %w", addr, err)
	case f != nil && f.Code != wire.RespSuccess:
		return r.Refused(wire.ReqUnregisterClient, addr, f)
	}
	return nil
}

// leaveAll unregisters all groups.
func (r *Runtime) leaveAll(ctx context.Context) error {
	now := r.members.snapshot()
	var errs []error
	for _, c := range now.consumers {
		errs = append(errs, r.UnregisterConsumer(ctx, c.Group()))
	}
	for _, g := range now.producers {
		r.members.mu.Lock()
		delete(r.members.producers, g)
		r.members.mu.Unlock()
		errs = append(errs, r.leave(ctx, wire.UnregisterClientRequest{ClientID: r.id, ProducerGroup: g}))
	}
	return errors.Join(errs...)
}
