// Package groups has the broker's table of consumer groups and their settings. It
// corresponds to SubscriptionGroupManager of Apache's broker.
package groups

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// File is the name of the table's file in the config folder.
const File = "subscriptionGroup.json"

// Table holds all consumer groups of a broker. All methods are safe for concurrent use
// and do no I/O. The groups that they return are immutable.
type Table struct {
	// Admit may refuse a group that would be created on first use. It is set before that, or nil.
	Admit func(name string) error

	revision   atomic.Int64
	clock      clock.Clock
	autoCreate atomic.Bool

	mu        sync.RWMutex // guards all below; nothing is called under it
	groups    map[string]*wire.SubscriptionGroup
	forbidden map[string]map[string]int32 // group, topic, permissions that are withheld
	version   wire.DataVersion
}

// New returns a table of the predefined groups. With autoCreate, other groups are created
// on first use.
func New(c clock.Clock, autoCreate bool) *Table {
	t := &Table{
		clock: c, groups: map[string]*wire.SubscriptionGroup{}, forbidden: map[string]map[string]int32{},
		version: wire.DataVersion{Timestamp: c.Now().UnixMilli()},
	}
	t.SetAutoCreate(autoCreate)
	t.addPredefined()
	return t
}

// SetAutoCreate sets whether groups are created on first use.
func (t *Table) SetAutoCreate(on bool) { t.autoCreate.Store(on) }

func (t *Table) addPredefined() {
	for _, name := range wire.PredefinedGroups() {
		if t.groups[name] == nil {
			g := wire.NewSubscriptionGroup(name)
			t.groups[name] = &g
		}
	}
}

// Get returns a group, and creates it if it does not exist and may be created on first
// use. Otherwise it returns nil. It does not allocate for a group that exists.
func (t *Table) Get(name []byte) (g *wire.SubscriptionGroup, created bool) {
	t.mu.RLock()
	g = t.groups[string(name)]
	t.mu.RUnlock()
	if g != nil {
		return g, false
	}
	return t.create(string(name))
}

// Lookup returns a group, or nil if it does not exist.
func (t *Table) Lookup(name string) *wire.SubscriptionGroup {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.groups[name]
}

func (t *Table) create(name string) (*wire.SubscriptionGroup, bool) {
	if !t.autoCreate.Load() && !wire.IsSystemGroup(name) || wire.ValidateGroup(name) != nil {
		return nil, false
	}
	if t.Admit != nil && t.Admit(name) != nil {
		return nil, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[name]; g != nil {
		return g, false
	}
	g := wire.NewSubscriptionGroup(name)
	t.groups[name] = &g
	t.noteChange()
	return &g, true
}

// Put creates or replaces a group.
func (t *Table) Put(g wire.SubscriptionGroup) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.groups[g.Name] = &g
	t.noteChange()
}

// Delete removes a group and reports whether it existed.
func (t *Table) Delete(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups[name] == nil {
		return false
	}
	delete(t.groups, name)
	delete(t.forbidden, name)
	t.noteChange()
	return true
}

// Names returns the names of all groups, sorted.
func (t *Table) Names() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Sorted(maps.Keys(t.groups))
}

// noteChange increments the data version. The caller must hold mu.
func (t *Table) noteChange() {
	t.version = t.version.Next(t.clock.Now().UnixMilli())
	t.revision.Add(1)
}

// Revision returns a number that grows with each change.
func (t *Table) Revision() int64 { return t.revision.Load() }

// Snapshot returns a copy of the table.
func (t *Table) Snapshot() wire.SubscriptionGroups {
	t.mu.RLock()
	defer t.mu.RUnlock()
	s := wire.SubscriptionGroups{
		Version: t.version, Groups: make(map[string]wire.SubscriptionGroup, len(t.groups)),
		Forbidden: make(map[string]map[string]int32, len(t.forbidden)),
	}
	for name, g := range t.groups {
		s.Groups[name] = *g
	}
	for name, f := range t.forbidden {
		s.Forbidden[name] = maps.Clone(f)
	}
	return s
}

// Encode implements persist.Table.
func (t *Table) Encode() []byte {
	s := t.Snapshot()
	return s.AppendJSON(nil)
}

// Decode implements persist.Table. It adds predefined groups that are missing.
func (t *Table) Decode(data []byte) error {
	s, err := wire.DecodeSubscriptionGroups(data)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.groups = make(map[string]*wire.SubscriptionGroup, len(s.Groups))
	for name, g := range s.Groups {
		g.Name = name
		t.groups[name] = &g
	}
	t.forbidden, t.version = s.Forbidden, s.Version
	t.revision.Add(1)
	t.addPredefined()
	return nil
}
