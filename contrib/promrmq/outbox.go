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

// WatchRelay reports the backlog of the outbox of r with every scrape, until stop is called. Relays
// whose tables have the same name count as relays of one outbox.
func (m *Metrics) WatchRelay(r Relay) (stop func()) {
	m.outbox.relays.Store(&r, nil)
	return func() { m.outbox.relays.Delete(&r) }
}

type outboxGauges struct {
	relays                            sync.Map // its keys are *Relay
	up, backlog, age, failing, parked *prometheus.Desc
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
	}
}

func (g *outboxGauges) describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{g.up, g.backlog, g.age, g.failing, g.parked} {
		ch <- d
	}
}

func (g *outboxGauges) collect(ch chan<- prometheus.Metric) {
	latest := map[string]sqlmq.RelayHealth{}
	for r := range g.relays.Range {
		h := (*r.(*Relay)).Health()
		if h.Err != nil {
			h.Measured = time.Time{}
		}
		if !h.Measured.Before(latest[h.Table].Measured) {
			latest[h.Table] = h
		}
	}
	for table, h := range latest {
		values := map[*prometheus.Desc]float64{g.up: 0}
		if !h.Measured.IsZero() {
			values = map[*prometheus.Desc]float64{
				g.up: 1, g.backlog: float64(h.Backlog), g.age: h.Age.Seconds(), g.failing: float64(h.Failing), g.parked: float64(h.Parked),
			}
		}
		for d, v := range values {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, table)
		}
	}
}
