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
	// What was seen before Forgotten does not count. ReplicasForgotten is the same for Servers alone.
	Forgotten         time.Time `json:"forgotten,omitzero"`
	ReplicasForgotten time.Time `json:"replicasForgotten,omitzero"`
	ReturnNoted       time.Time `json:"returnNoted,omitzero"` // when the name servers were told that it is back
}

// Once is the [Entry.Seen] of a broker that was there at an unknown time.
func Once() time.Time { return time.Unix(1, 0) }

func (e Entry) present() bool { return e.Seen.After(e.Forgotten) }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (e *Entry) merge(o Entry) {
	if o.Seen.After(e.Seen) {
		e.Seen, e.Cluster = o.Seen, cmp.Or(o.Cluster, e.Cluster)
	}
	e.Forgotten, e.ReturnNoted = later(e.Forgotten, o.Forgotten), later(e.ReturnNoted, o.ReturnNoted)
	e.ReplicasForgotten = later(e.ReplicasForgotten, o.ReplicasForgotten)
	since := later(e.Forgotten, e.ReplicasForgotten)
	if !e.ServersSeen.After(since) {
		e.Servers, e.ServersSeen = nil, time.Time{}
	}
	if o.ServersSeen.After(since) && cmp.Or(len(o.Servers)-len(e.Servers), o.ServersSeen.Compare(e.ServersSeen)) > 0 {
		e.Servers, e.ServersSeen = o.Servers, o.ServersSeen
	}
}

// Roster has the brokers of one cluster. The zero value is empty. It is safe for concurrent use.
type Roster struct {
	mu       sync.Mutex
	entries  map[string]Entry
	expected map[string]bool
	lookedAt time.Time // see ReturnsDue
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

// Forget drops what is known of a broker, or only how many replicas it had, until it is seen again. It
// returns the time that tells other rosters to do the same.
func (r *Roster) Forget(name string, onlyReplicas bool) time.Time {
	r.mu.Lock()
	at := later(r.entries[name].Seen, time.Now()) // the clock may have been set back
	e := Entry{Name: name, ReplicasForgotten: at}
	if !onlyReplicas {
		e = Entry{Name: name, Forgotten: at}
		delete(r.expected, name)
	}
	r.mu.Unlock()
	r.Merge(e)
	return at
}

// Forgotten reports whether a broker was forgotten, and has not been seen since.
func (r *Roster) Forgotten(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[name]
	return !e.Forgotten.IsZero() && !e.present()
}

// ReturnsDue reports, at most every 10 s, that the caller should look whether a forgotten broker has been back.
func (r *Roster) ReturnsDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lookedAt) < 10*time.Second {
		return false
	}
	for _, e := range r.entries {
		if !e.present() && !e.Forgotten.IsZero() {
			r.lookedAt = time.Now()
			return true
		}
	}
	return false
}

// Entries returns all that was merged, sorted by name.
func (r *Roster) Entries() []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return sorted(r.entries)
}

// Brokers returns those that should be there, sorted by name. For one that is only expected, Seen is zero.
// It adds those of named that were never forgotten, without remembering them.
func (r *Roster) Brokers(named ...string) []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]Entry{}
	for name := range r.expected {
		all[name] = Entry{Name: name}
	}
	for _, name := range named {
		if r.entries[name].Forgotten.IsZero() {
			all[name] = Entry{Name: name}
		}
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
