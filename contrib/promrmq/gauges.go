package promrmq

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// Consumer is a [consumer.Push], [consumer.Ordered], [consumer.Pop] or [consumer.LitePull].
type Consumer interface {
	Health() consumer.Health
}

// Watch reports the lag, the cache, the postponed messages, the slow keys and the stuck queues of c with every scrape, until stop is
// called. Call it once for each consumer. Consumers of the same group and topic are added up.
func (m *Metrics) Watch(c Consumer) (stop func()) {
	m.watched.Store(&c, nil)
	return func() { m.watched.Delete(&c) }
}

// WatchAll calls [Metrics.Watch] or [Metrics.WatchRelay] for the parts that a service has now.
func (m *Metrics) WatchAll(service *consumer.Combined) (stop func()) {
	var stops []func()
	for _, part := range service.Health() {
		switch r := part.Runner.(type) {
		case Consumer:
			stops = append(stops, m.Watch(r))
		case Relay:
			stops = append(stops, m.WatchRelay(r))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

func (m *Metrics) health() (all []consumer.Health) {
	for c := range m.watched.Range {
		all = append(all, (*c.(*Consumer)).Health())
	}
	return all
}

func queuesOf(all []consumer.Health) map[key][]consumer.QueueHealth {
	queues := map[key][]consumer.QueueHealth{}
	for _, h := range all {
		for _, q := range h.Queues {
			if q.State == consumer.StateRevoked && q.BusySince.IsZero() {
				continue // a closed consumer still lists its last queues
			}
			k := key{h.Group, q.Queue.Topic}
			queues[k] = append(queues[k], q)
		}
	}
	return queues
}

type gauges struct {
	assigned, lag, lagUnknown, cached, cachedBytes, inFlight, postponed, age, stuck *prometheus.Desc
}

func newGauges() gauges {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prefix+name, help, append([]string{labelGroup, labelTopic}, labels...), nil)
	}
	return gauges{
		assigned:    desc("assigned_queues", "Queues assigned to this process."),
		lag:         desc("lag_messages", "Messages from the first unfinished one to the end of the queues, as of the last pull."),
		lagUnknown:  desc("lag_unknown_queues", "Queues whose lag is only a lower bound, usually because their master does not answer."),
		cached:      desc("cached_messages", "Unfinished messages in memory."),
		cachedBytes: desc("cached_bytes", "Size of the unfinished messages in memory."),
		inFlight:    desc("inflight_messages", "Cached messages that are being handled or wait for a retry."),
		postponed:   desc("postponed_messages", "Messages that handlers have postponed."),
		age:         desc("message_age_seconds", "Time since the broker stored the oldest unfinished message in memory."),
		stuck:       desc("stuck_queues", "Queues that make no progress.", "reason"),
	}
}

func (g gauges) describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{g.assigned, g.lag, g.lagUnknown, g.cached, g.cachedBytes, g.inFlight, g.postponed, g.age, g.stuck} {
		ch <- d
	}
}

func (g gauges) collect(ch chan<- prometheus.Metric, k key, queues []consumer.QueueHealth) {
	sums, stuck := map[*prometheus.Desc]float64{g.lagUnknown: 0}, map[rocketmq.StuckReason]float64{}
	for _, q := range queues {
		sums[g.assigned]++
		sums[g.lag] += float64(q.Lag)
		sums[g.cached] += float64(q.Cached)
		sums[g.cachedBytes] += float64(q.CachedBytes)
		sums[g.inFlight] += float64(q.InFlight)
		sums[g.postponed] += float64(q.Postponed)
		sums[g.age] = max(sums[g.age], q.Age().Seconds())
		if q.LagUnknown {
			sums[g.lagUnknown]++
		}
		if q.Stuck != "" {
			stuck[q.Stuck]++
		}
	}
	for d, sum := range sums {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, sum, k.group, k.topic)
	}
	for reason, n := range stuck {
		ch <- prometheus.MustNewConstMetric(g.stuck, prometheus.GaugeValue, n, k.group, k.topic, string(reason))
	}
}
