// Package roster remembers which brokers a cluster should have. Name servers drop a broker that has
// stopped, so without a memory its messages would look as if they had never existed.
package roster

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// Entry is what is known of a broker. Times only grow, so entries from several sources can be merged in
// any order. rmq saves entries as JSON.
type Entry struct {
	Name    string    `json:"name"`
	Cluster string    `json:"cluster,omitempty"`
	Seen    time.Time `json:"seen,omitzero"` // when it was last registered
	// Servers has the addresses of its master and replicas when it last had the most, at ServersSeen.
	Servers     []string  `json:"servers,omitempty"`
	ServersSeen time.Time `json:"serversSeen,omitzero"`
	Forgotten   time.Time `json:"forgotten,omitzero"` // what was seen before does not count
}

// Once is the [Entry.Seen] of a broker that was there at an unknown time.
func Once() time.Time { return time.Unix(1, 0) }

func (e Entry) present() bool { return e.Seen.After(e.Forgotten) }

func (e *Entry) merge(o Entry) {
	if o.Seen.After(e.Seen) {
		e.Seen, e.Cluster = o.Seen, cmp.Or(o.Cluster, e.Cluster)
	}
	if o.Forgotten.After(e.Forgotten) {
		e.Forgotten = o.Forgotten
	}
	if !e.ServersSeen.After(e.Forgotten) {
		e.Servers, e.ServersSeen = nil, time.Time{}
	}
	if o.ServersSeen.After(e.Forgotten) && cmp.Or(len(o.Servers)-len(e.Servers), o.ServersSeen.Compare(e.ServersSeen)) > 0 {
		e.Servers, e.ServersSeen = o.Servers, o.ServersSeen
	}
}

// Roster has the brokers of one cluster. The zero value is empty. It is safe for concurrent use.
type Roster struct {
	mu       sync.Mutex
	entries  map[string]Entry
	expected map[string]bool
}

// Merge adds what a source knows.
func (r *Roster) Merge(entries ...Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.entries == nil {
		r.entries = map[string]Entry{}
	}
	for _, o := range entries {
		e := r.entries[o.Name]
		e.Name = o.Name
		e.merge(o)
		r.entries[o.Name] = e
	}
}

// Expect adds brokers that should be there whatever was seen or forgotten. They are not in Entries.
func (r *Roster) Expect(names ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.expected == nil {
		r.expected = map[string]bool{}
	}
	for _, name := range names {
		r.expected[name] = true
	}
}

// Forget drops what is known of a broker until it is seen again, and returns the time that tells
// other rosters to do the same.
func (r *Roster) Forget(name string) time.Time {
	r.mu.Lock()
	delete(r.expected, name)
	at := r.entries[name].Seen // the clock may have been set back since
	r.mu.Unlock()
	if now := time.Now(); now.After(at) {
		at = now
	}
	r.Merge(Entry{Name: name, Forgotten: at})
	return at
}

// Entries returns all that was merged, sorted by name.
func (r *Roster) Entries() []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return sorted(r.entries)
}

// Brokers returns those that should be there, sorted by name. For one that is only expected, Seen is zero.
func (r *Roster) Brokers() []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]Entry{}
	for name := range r.expected {
		all[name] = Entry{Name: name}
	}
	for name, e := range r.entries {
		if e.present() {
			all[name] = e
		}
	}
	return sorted(all)
}

func sorted(entries map[string]Entry) []Entry {
	return slices.SortedFunc(maps.Values(entries), func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
}
