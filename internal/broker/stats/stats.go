// Package stats counts what a broker does: in total, for each topic, and for each group in a
// topic. It corresponds to BrokerStatsManager and StoreStatsService of Apache's broker.
//
// Zero values are ready for use, and all methods are safe for concurrent use. Counting only
// allocates when a counter is first used. Nothing survives a restart.
package stats

import (
	"sync"
	"sync/atomic"
	"time"
)

// Broker has the counters that belong to no topic.
type Broker struct {
	In, Out                  Flow
	Missed                   Meter        // reads for pulls that found nothing
	Failed                   atomic.Int64 // requests whose messages the store refused
	TimersSet, TimersExpired Meter
	PutLatency, GetLatency   Latency
	Pairs                    Pairs

	// These are only counted for metrics.
	Calls                          Calls
	TopicCreations, GroupCreations Creations
}

// Tick must be called at the start, and then about once a second.
func (b *Broker) Tick(now time.Time) {
	b.In.Days(now)
	b.Out.Days(now)
	b.PutLatency.tick(now)
	b.GetLatency.tick(now)
}

// Flow is the traffic of all topics in one direction.
type Flow struct {
	Meter
	system atomic.Int64 // messages of system topics

	mu    sync.Mutex // guards the fields below
	today time.Time  // the local date, as midnight in UTC
	days  Days
}

// Days has the broker's message totals at the start of yesterday, at the start of today and now, without
// system topics. A morning is midnight in the time zone of the clock.
type Days struct{ YesterdayMorning, TodayMorning, Now int64 }

// Add counts a request with n messages. now is in ms since 1970.
func (f *Flow) Add(now, n, bytes int64, system bool) {
	f.Meter.Add(now, n, bytes)
	if system {
		f.system.Add(n)
	}
}

// Days returns the totals. A day begins with the first call after midnight.
func (f *Flow) Days(now time.Time) Days {
	y, m, d := now.Date()
	today := time.Date(y, m, d, 0, 0, 0, 0, time.UTC)
	f.mu.Lock()
	defer f.mu.Unlock()
	system := f.system.Load()
	total := max(f.messages.Load()-system, f.days.TodayMorning) // the two are not read at once
	switch passed := today.Sub(f.today); {
	case passed > 24*time.Hour:
		f.today, f.days = today, Days{YesterdayMorning: total, TodayMorning: total}
	case passed > 0:
		f.today, f.days = today, Days{YesterdayMorning: f.days.TodayMorning, TodayMorning: total}
	}
	f.days.Now = total
	return f.days
}
