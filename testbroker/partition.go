package testbroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
)

// Partition cuts the network between two servers, brokers or name servers, until
// [Cluster.Heal]. Their connections stay open, but nothing arrives, and new ones
// cannot be made. Clients still reach both.
func (c *Cluster) Partition(a, b string) {
	c.helper()
	c.must(c.onServers("Partition", a, b, func() error {
		return errors.Join(c.faults.cuts.add(cut{a, b}), c.faults.cuts.add(cut{b, a}))
	}))
}

// PartitionOneWay is like [Cluster.Partition], but loses only what one server sends to
// the other.
func (c *Cluster) PartitionOneWay(from, to string) {
	c.helper()
	c.must(c.onServers("PartitionOneWay", from, to, func() error { return c.faults.cuts.add(cut{from, to}) }))
}

// Heal ends a partition. What was sent meanwhile arrives now, unless the servers
// have closed the connection.
func (c *Cluster) Heal(a, b string) {
	c.helper()
	c.must(c.onServers("Heal", a, b, func() error {
		there, back := c.faults.cuts.remove(cut{a, b}), c.faults.cuts.remove(cut{b, a})
		if !there && !back {
			return errors.New("there is no partition")
		}
		for _, s := range c.servers() {
			s.base().tap.wake()
		}
		return nil
	}))
}

// onServers runs f if both servers exist.
func (c *Cluster) onServers(op, a, b string, f func() error) error {
	return c.onServer(op, a, func(context.Context, anyServer) error {
		if c.server(b) == nil || a == b {
			return fmt.Errorf("there is no other server %q", b)
		}
		return f()
	})
}

// cut is one direction between two servers.
type cut struct{ from, to string }

// cuts are the directions in which nothing arrives.
type cuts struct {
	mu      sync.Mutex            // guards the fields below
	servers map[string]string     // names, by address: where they listen, and of connections they have made
	active  map[cut]chan struct{} // closed when the cut ends
}

func newCuts() *cuts {
	return &cuts{servers: map[string]string{}, active: map[cut]chan struct{}{}}
}

func (c *cuts) addServer(addr, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers[addr] = name
}

func (c *cuts) removeServer(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.servers, addr)
}

// serverAt returns the name of the server at an address, "" if there is none.
func (c *cuts) serverAt(addr string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers[addr]
}

func (c *cuts) add(x cut) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active[x] != nil {
		return fmt.Errorf("what %s sends to %s is already lost", x.from, x.to)
	}
	c.active[x] = make(chan struct{})
	return nil
}

// remove reports whether there was such a cut.
func (c *cuts) remove(x cut) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	ended := c.active[x]
	if ended != nil {
		close(ended)
		delete(c.active, x)
	}
	return ended != nil
}

// find returns a channel that is closed when the cut ends, or nil if there is none.
func (c *cuts) find(x cut) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active[x]
}

func (c *cuts) any() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.active) > 0
}

// between is like find for both directions.
func (c *cuts) between(a, b string) <-chan struct{} {
	return cmp.Or(c.find(cut{a, b}), c.find(cut{b, a}))
}
