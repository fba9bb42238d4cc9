package testbroker

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// AddBroker adds a broker, with its [Replicas], to the running cluster and returns its name. It has
// all topics and groups that the options and [Cluster.CreateTopic] have created, and is
// registered with all name servers that are up.
func (c *Cluster) AddBroker() string {
	c.helper()
	name := ""
	c.must(c.inTurn(func(ctx context.Context) error {
		if len(c.Brokers()) == maxBrokers {
			return fmt.Errorf("AddBroker: there are %d brokers already", maxBrokers)
		}
		servers := c.newBroker()
		name = servers[0].name
		return c.startBrokers(ctx, servers, c.topics)
	}))
	return name
}

// Addr returns the address of a server, as host:port. It never changes.
func (c *Cluster) Addr(server string) string {
	c.helper()
	addr := ""
	c.must(c.onServer("Addr", server, func(_ context.Context, s anyServer) error {
		addr = s.base().addr
		return nil
	}))
	return addr
}

// Kill ends a server like the death of its process: connections break, and
// nothing is flushed or sent. The files of a broker, or its memory, remain for
// [Cluster.Restart]; a name server forgets all brokers. If the server is down
// already, the test fails.
func (c *Cluster) Kill(server string) {
	c.helper()
	c.must(c.onServer("Kill", server, func(ctx context.Context, s anyServer) error { return s.kill(ctx) }))
}

// Restart stops a server cleanly, if it is up, and starts it again with the
// same address and data. When it returns, all brokers that are up are
// registered with all name servers that are up. A former master becomes a slave if
// another server has been promoted; see [Cluster.WaitReplicated].
//
// The leader of an elected group hands over before it stops. If the group has a majority, Restart
// returns when the member has caught up and has a vote, so that the next one may fail.
func (c *Cluster) Restart(server string) {
	c.helper()
	c.must(c.onServer("Restart", server, func(ctx context.Context, s anyServer) error {
		if err := s.stop(ctx); err != nil {
			return err
		}
		if n, ok := s.(*node); ok {
			n.slave = n.slave || c.masterOf(n.cfg.Name) != nil
		}
		if err := s.start(ctx); err != nil {
			return err
		}
		defer c.proxy.refresh()
		if ns, ok := s.(*nameServer); ok {
			return c.awaitBrokers(ctx, ns)
		}
		if n, ok := s.(*node); ok && n.isMember() {
			return c.awaitRejoined(ctx, n.cfg.Name)
		}
		return nil // other brokers have registered when their start returns
	}))
}

// awaitBrokers waits until all brokers that are up have registered with ns.
func (c *Cluster) awaitBrokers(ctx context.Context, ns *nameServer) error {
	for _, n := range c.brokerServers() {
		b := n.broker()
		if b == nil || n.isMember() {
			continue
		}
		if err := ns.srv.WaitBroker(ctx, n.cfg.Name, b.Replication().ID); err != nil {
			return fmt.Errorf("waiting for %s to register: %w", n.name, err)
		}
	}
	return c.awaitRegistered(ctx, c.brokerServers()...)
}

// Crash ends a server of a broker like a power failure. What it had not flushed may be
// lost, complete or torn; the same seed gives the same result. With
// [SyncFlush], acknowledged messages are never lost. Crash needs [CrashDisk].
// After [Cluster.Restart] the broker recovers.
func (c *Cluster) Crash(server string, seed uint64) {
	c.helper()
	c.must(c.onBroker("Crash", server, func(ctx context.Context, n *node) error { return n.crash(ctx, seed) }))
}

// Freeze makes a server hang, like a stopped process: it accepts connections,
// but reads and answers nothing until [Cluster.Thaw] or a restart. Then it
// serves what has arrived. Other servers hear nothing from it either.
//
// A freeze stops traffic, not timers: unlike a stopped process, a frozen leader steps down before it is thawed.
func (c *Cluster) Freeze(server string) {
	c.helper()
	c.must(c.onServer("Freeze", server, func(_ context.Context, s anyServer) error { return s.base().tap.freeze() }))
}

// Thaw undoes [Cluster.Freeze].
func (c *Cluster) Thaw(server string) {
	c.helper()
	c.must(c.onServer("Thaw", server, func(_ context.Context, s anyServer) error {
		if !s.base().tap.unfreeze() {
			return errors.New("the server is not frozen")
		}
		return nil
	}))
}

func (c *Cluster) thawAll() {
	for _, s := range c.servers() {
		s.base().tap.unfreeze()
	}
}

// disturbed reports whether a broker or the proxy is down, a server is frozen, the network is
// partitioned, or a rule interferes.
func (c *Cluster) disturbed() bool {
	for _, s := range c.servers() {
		if n, ok := s.(*node); ok && n.broker() == nil || s.base().tap.frozen() != nil {
			return true
		}
	}
	return c.proxy != nil && c.proxy.running() == nil || c.faults.interferes() || c.faults.cuts.any()
}

// SetAutoCreate changes the option [AutoCreate] of all brokers. Each broker
// applies it at its next [Cluster.Restart].
func (c *Cluster) SetAutoCreate(on bool) {
	c.helper()
	c.must(c.inTurn(func(context.Context) error {
		for _, n := range c.brokerServers() {
			n.cfg.AutoCreateTopic = on
		}
		if on && c.faults.strict != nil {
			c.faults.strict.allowAutoCreate()
		}
		return nil
	}))
}

// FillDisk makes a broker believe that the given part of its disk is in use,
// from 0 to 1. Above 0.9 it refuses messages with [rocketmq.ErrUnavailable].
// Above 0.85 it removes the oldest files of its commit log every second, as
// Apache's broker does, but never the newest. Each has 8 MiB. The real disk is
// ignored, and without FillDisk the broker believes that its disk is empty.
func (c *Cluster) FillDisk(server string, ratio float64) {
	c.helper()
	c.must(c.onBroker("FillDisk", server, func(ctx context.Context, n *node) error {
		if !(ratio >= 0 && ratio <= 1) {
			return fmt.Errorf("the ratio must be from 0 to 1, not %v", ratio)
		}
		return n.fillDisk(ctx, ratio)
	}))
}

// stepLimit is how long servers may take for a call without a context, or for one step of Advance.
const stepLimit = 30 * time.Second

// inStep runs f with the stepLimit, unless ctx has a deadline.
func inStep(ctx context.Context, f func(ctx context.Context) error) error {
	if _, ok := ctx.Deadline(); ok {
		return f(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, stepLimit, fmt.Errorf("gave up waiting for the servers after %s: %w", stepLimit, context.DeadlineExceeded))
	defer cancel()
	return f(ctx)
}

// inTurn runs f while no other call starts or stops servers. Its time begins when it has the turn:
// the calls before it have limits of their own.
func (c *Cluster) inTurn(f func(ctx context.Context) error) error {
	return c.inTurnUntil(context.Background(), func(ctx context.Context) error { return inStep(ctx, f) })
}

// inTurnUntil is like inTurn, but ctx is its only limit.
func (c *Cluster) inTurnUntil(ctx context.Context, f func(ctx context.Context) error) error {
	release, err := c.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer release()
	if c.closed {
		return errClosed
	}
	return f(ctx)
}

// servers returns all servers, up or down.
func (c *Cluster) servers() []anyServer {
	var all []anyServer
	for _, n := range c.brokerServers() {
		all = append(all, n)
	}
	for _, ns := range c.nameServers {
		all = append(all, ns)
	}
	if c.proxy != nil {
		all = append(all, c.proxy)
	}
	return all
}

// onServer runs f for a server while no other call starts or stops servers. op names the
// caller in errors.
func (c *Cluster) onServer(op, name string, f func(ctx context.Context, s anyServer) error) error {
	return c.inTurn(func(ctx context.Context) error {
		s := c.server(name)
		if s == nil {
			return fmt.Errorf("%s: there is no server %q", op, name)
		}
		if err := f(ctx, s); err != nil {
			return fmt.Errorf("%s(%q): %w", op, name, err)
		}
		return nil
	})
}

// server returns the server with the given name, nil if there is none.
func (c *Cluster) server(name string) anyServer {
	for _, s := range c.servers() {
		if s.base().name == name {
			return s
		}
	}
	return nil
}

// onBroker is like onServer, but accepts only servers of brokers.
func (c *Cluster) onBroker(op, name string, f func(ctx context.Context, n *node) error) error {
	return c.onServer(op, name, func(ctx context.Context, s anyServer) error {
		n, ok := s.(*node)
		switch {
		case name == proxyName:
			return errors.New("it is not a broker")
		case !ok:
			return errors.New("it is a name server")
		}
		return f(ctx, n)
	})
}
