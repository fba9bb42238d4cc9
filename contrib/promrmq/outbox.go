package promrmq

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gorocketmq/rocketmq/sqlmq"
)

// Relay is a [sqlmq.Relay].
type Relay interface {
	Health() sqlmq.RelayHealth
}

// WatchRelay reports the backlog of the outbox of r and its overdue timers with every scrape, until stop is
// called. Relays whose tables have the same name count as relays of one outbox.
func (m *Metrics) WatchRelay(r Relay) (stop func()) {
	m.outbox.relays.Store(&r, nil)
	return func() { m.outbox.relays.Delete(&r) }
}

type outboxGauges struct {
	relays                            sync.Map // its keys are *Relay
	up, backlog, age, failing, parked *prometheus.Desc
	overdueTimers, timerLag           *prometheus.Desc
}

func newOutboxGauges() *outboxGauges {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(prefix+"outbox_"+name, help, []string{"table"}, nil)
	}
	return &outboxGauges{
		up:      desc("up", "1 if the relay can read the outbox. Otherwise its other metrics are absent."),
		backlog: desc("backlog_messages", "Messages that are neither sent nor parked."),
		age:     desc("age_seconds", "Age of the oldest message of the backlog."),
		failing: desc("failing_messages", "Messages of the backlog whose last send has failed."),
		parked:  desc("parked_messages", "Messages that were refused for good."),

		overdueTimers: desc("overdue_timers", "Timers that are due, and that no relay has moved to the outbox yet."),
		timerLag:      desc("timer_lag_seconds", "Time for which the first overdue timer has been due."),
	}
}

func (g *outboxGauges) describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{g.up, g.backlog, g.age, g.failing, g.parked, g.overdueTimers, g.timerLag} {
		ch <- d
	}
}

func (g *outboxGauges) collect(ch chan<- prometheus.Metric) {
	latest := map[string]sqlmq.RelayHealth{}
	timers := map[string]timerHealth{}
	for r := range g.relays.Range {
		h := (*r.(*Relay)).Health()
		if h.Err != nil {
			h.Measured = time.Time{}
		}
		if !h.Measured.Before(latest[h.Table].Measured) {
			latest[h.Table] = h
		}
		// The latest numbers may be from a relay without timers, which must not hide what another relay has counted.
		if h.HasTimers && !h.Measured.IsZero() {
			others := timers[h.Table]
			timers[h.Table] = timerHealth{overdue: max(h.OverdueTimers, others.overdue), lag: max(h.TimerLag, others.lag)}
		}
	}
	for table, h := range latest {
		values := map[*prometheus.Desc]float64{g.up: 0}
		if !h.Measured.IsZero() {
			values = map[*prometheus.Desc]float64{
				g.up: 1, g.backlog: float64(h.Backlog), g.age: h.Age.Seconds(), g.failing: float64(h.Failing), g.parked: float64(h.Parked),
			}
		}
		if t, ok := timers[table]; ok {
			values[g.overdueTimers] = float64(t.overdue)
			values[g.timerLag] = t.lag.Seconds()
		}
		for d, v := range values {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, table)
		}
	}
}

type timerHealth struct {
	overdue int64
	lag     time.Duration
}
