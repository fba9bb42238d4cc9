package stats

import (
	"maps"
	"sync/atomic"
)

// Group has the counters of a consumer group in one topic. A nil Group has counted nothing, and
// counts nothing.
type Group struct {
	delivered, failed atomic.Pointer[Meter]
	dead              atomic.Int64
}

// Deliver counts an answer with n messages. now is in ms since 1970.
func (g *Group) Deliver(now, n, bytes int64) {
	if g != nil {
		ensure(&g.delivered).Add(now, n, bytes)
	}
}

// Fail counts a message that was sent back, or popped and not acknowledged.
func (g *Group) Fail(now int64, dead bool) {
	if g == nil {
		return
	}
	ensure(&g.failed).Add(now, 1, 0)
	if dead {
		g.dead.Add(1)
	}
}

// Delivered returns what [Group.Deliver] has counted.
func (g *Group) Delivered() *Meter {
	if g == nil {
		return nil
	}
	return g.delivered.Load()
}

// Failed returns what [Group.Fail] has counted.
func (g *Group) Failed() *Meter {
	if g == nil {
		return nil
	}
	return g.failed.Load()
}

// DeadLetters returns how many of the failed messages became dead letters.
func (g *Group) DeadLetters() int64 {
	if g == nil {
		return 0
	}
	return g.dead.Load()
}

// Group returns the counters of a group, or nil.
func (t *Topic) Group(name string) *Group {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.groups[name]
}

// Groups returns the counters of all groups, by name.
func (t *Topic) Groups() map[string]*Group {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return maps.Clone(t.groups)
}

// MaxPairs limits the pairs of a topic and a group that have counters. Each takes about 1 KB.
const MaxPairs = 100_000

// Pairs creates and removes the counters of groups in all topics of a broker.
type Pairs struct{ n atomic.Int64 }

// Ensure returns the counters of a group, or nil if it has none and there is no room for them.
func (p *Pairs) Ensure(t *Topic, group string) *Group {
	if g := t.Group(group); g != nil || p.Full() {
		return g
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups == nil {
		t.groups = map[string]*Group{}
	}
	if t.groups[group] == nil {
		t.groups[group] = &Group{}
		p.n.Add(1)
	}
	return t.groups[group]
}

// Full reports whether there are [MaxPairs] pairs.
func (p *Pairs) Full() bool { return p.n.Load() >= MaxPairs }

// Prune removes the groups that no longer exist, and frees the room of all topics but the given
// ones. Calls must not overlap.
func (p *Pairs) Prune(topics []*Topic, exists func(group string) bool) {
	gone := p.n.Load()
	for _, t := range topics {
		for name := range t.Groups() {
			if exists(name) {
				gone--
				continue
			}
			t.mu.Lock()
			delete(t.groups, name)
			t.mu.Unlock()
		}
	}
	p.n.Add(-gone)
}
