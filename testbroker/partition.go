package testbroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// Partition cuts the network between a server and others, brokers or name servers, until
// [Cluster.Heal]. If no others are named, it cuts the server off from all of them.
// Connections stay open, but nothing arrives, and new ones cannot be made. Clients
// still reach all servers.
func (c *Cluster) Partition(server string, others ...string) {
	c.helper()
	c.must(c.onLinks("Partition", server, others, c.faults.cuts.addAny))
}

// PartitionOneWay is like [Cluster.Partition], but loses only what one server sends to
// the other.
func (c *Cluster) PartitionOneWay(from, to string) {
	c.helper()
	c.must(c.onLinks("PartitionOneWay", from, []string{to}, func([]cut) error { return c.faults.cuts.add(cut{from, to}) }))
}

// Heal ends the partitions between a server and others, or all of its partitions if no others
// are named. What was sent meanwhile arrives now, unless the servers have closed the connection.
func (c *Cluster) Heal(server string, others ...string) {
	c.helper()
	c.must(c.onLinks("Heal", server, others, func(links []cut) error {
		healed := false
		for _, x := range links {
			healed = c.faults.cuts.remove(x) || healed
		}
		if !healed {
			return errors.New("there is no partition")
		}
		for _, s := range c.servers() {
			s.base().tap.wake()
		}
		return nil
	}))
}

// onLinks calls f with both directions between a server and others, by default all.
func (c *Cluster) onLinks(op, server string, others []string, f func([]cut) error) error {
	return c.onServer(op, server, func(context.Context, anyServer) error {
		for _, name := range others {
			if c.server(name) == nil || name == server {
				return fmt.Errorf("there is no other server %q", name)
			}
		}
		var links []cut
		for _, s := range c.servers() {
			if name := s.base().name; name != server && (len(others) == 0 || slices.Contains(others, name)) {
				links = append(links, cut{server, name}, cut{name, server})
			}
		}
		return f(links)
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

// addAny adds cuts, and fails if none of them is new.
func (c *cuts) addAny(list []cut) error {
	added := false
	for _, x := range list {
		added = c.add(x) == nil || added
	}
	if !added {
		return errors.New("the partition exists already")
	}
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
