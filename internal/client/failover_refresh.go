package client

import (
	"maps"
	"slices"
	"time"
)

// steadyAfter is how long a master must answer until its earlier outages are forgotten.
const steadyAfter = 30 * time.Second

// masterless are the brokers without a master that answers, by name. Until they have one, the
// route of one topic is refreshed for each of them, every 20 ms for a second, and later after a
// tenth of the time for which the master has been missing. So a new master is found soon, and
// neither a long outage nor many short ones load the name servers.
type masterless map[string]missingMaster

type missingMaster struct {
	topic  string
	master string    // the last one that was listed
	since  time.Time // when the outage began; later if there were breaks in it
	found  time.Time // when a master answered again; zero during the outage
}

// update updates m from the current routes of topics.
func (m masterless) update(r *Runtime, topics []string) {
	for _, t := range topics {
		rt, ok := r.routes.get(t)
		if !ok {
			continue
		}
		for name, b := range rt.Brokers {
			m.noteMaster(name, t, b.Master(), r.trusted(b.Master()))
		}
	}
	maps.DeleteFunc(m, func(name string, x missingMaster) bool {
		rt, _ := r.routes.get(x.topic)
		_, ok := rt.Brokers[name]
		return !ok // it has left the cluster
	})
}

// noteMaster is like note, but forgets earlier outages when the master changes.
func (m masterless) noteMaster(broker, topic, master string, answers bool) {
	last := m[broker].master
	if master != "" && master != last {
		delete(m, broker)
		last = master
	}
	m.note(broker, topic, answers, time.Now())
	if x, ok := m[broker]; ok {
		x.master = last
		m[broker] = x
	}
}

// note records whether a broker has a master that answers. An outage soon after another one
// continues it.
func (m masterless) note(broker, topic string, answers bool, now time.Time) {
	x, known := m[broker]
	switch {
	case answers && known && x.found.IsZero():
		x.found = now
		m[broker] = x
	case answers && known && now.Sub(x.found) >= steadyAfter:
		delete(m, broker)
	case answers:
	case !known || !x.found.IsZero() && now.Sub(x.found) >= steadyAfter:
		m[broker] = missingMaster{topic: topic, since: now}
	case !x.found.IsZero():
		m[broker] = missingMaster{topic: topic, since: now.Add(x.since.Sub(x.found))}
	}
}

// topics returns the topics whose routes are to be refreshed.
func (m masterless) topics() []string {
	var all []string
	for _, x := range m {
		if x.found.IsZero() && !slices.Contains(all, x.topic) {
			all = append(all, x.topic)
		}
	}
	return all
}

// delay returns the time until the next refresh, false if every broker has a master.
func (m masterless) delay(now time.Time) (time.Duration, bool) {
	var last time.Time
	for _, x := range m {
		if x.found.IsZero() && x.since.After(last) {
			last = x.since
		}
	}
	return SeekPause(now.Sub(last)), !last.IsZero()
}
