// Package promrmq exports metrics of RocketMQ producers and consumers to Prometheus.
// The README lists them, dashboard.json shows them in Grafana, and alerts.yml has alert rules.
package promrmq

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gorocketmq/rocketmq"
)

// Brokers use the same labels, but not the prefix.
const (
	prefix     = "rocketmq_client_"
	labelTopic = "topic"
	labelGroup = "consumer_group"
)

// Metrics is a [prometheus.Collector] and a [rocketmq.Hook]. Register it, and pass it to
// [rocketmq.WithHooks] for any number of clients. It is safe for concurrent use.
type Metrics struct {
	vectors  []prometheus.Collector
	sends    *table[sendSeries]
	consumes *table[consumeSeries]
	skips    *table[skipSeries]
	gauges   gauges
	slowKeys slowKeys
	outbox   *outboxGauges
	watched  sync.Map // its keys are *Consumer, one for each call of Watch
}

// Option is an option of [New].
type Option func(*config)

type config struct {
	maxTopics int
}

// WithMaxTopics limits counters and histograms to the first n topics of producers, and the first
// n pairs of group and topic of consumers. Later ones share the label value "(other)". The default is 100.
func WithMaxTopics(n int) Option { return func(c *config) { c.maxTopics = n } }

// New returns metrics that are not registered yet.
func New(opts ...Option) *Metrics {
	c := config{maxTopics: 100}
	for _, o := range opts {
		o(&c)
	}
	m := &Metrics{gauges: newGauges(), slowKeys: newSlowKeys(), outbox: newOutboxGauges()}
	m.sends = m.sendTable(c.maxTopics)
	m.consumes = m.consumeTable(c.maxTopics)
	m.skips = m.skipTable(c.maxTopics)
	return m
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, v := range m.vectors {
		v.Describe(ch)
	}
	m.gauges.describe(ch)
	m.slowKeys.describe(ch)
	m.outbox.describe(ch)
}

// Collect implements [prometheus.Collector]. It sends no requests to brokers.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, v := range m.vectors {
		v.Collect(ch)
	}
	health := m.health()
	for k, queues := range queuesOf(health) {
		m.gauges.collect(ch, k, queues)
	}
	m.slowKeys.collect(ch, health)
	m.outbox.collect(ch)
}

func (m *Metrics) counter(name, help string, labels ...string) *prometheus.CounterVec {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help}, labels)
	m.vectors = append(m.vectors, v)
	return v
}

func (m *Metrics) durations(name, help string, labels ...string) *prometheus.HistogramVec {
	buckets := []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300}
	v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: prefix + name, Help: help, Buckets: buckets}, labels)
	m.vectors = append(m.vectors, v)
	return v
}

type sendSeries struct {
	ok, failed, bytes, attempts prometheus.Counter
	took                        prometheus.Observer
}

func (m *Metrics) sendTable(limit int) *table[sendSeries] {
	sent := m.counter("sent_messages_total", "Messages whose send has ended.", labelTopic, "outcome")
	bytes := m.counter("sent_bytes_total", "Bodies of successful sends, before compression.", labelTopic)
	attempts := m.counter("send_attempts_total", "Attempts to send a message, including the first.", labelTopic)
	took := m.durations("send_duration_seconds", "Duration of a send with all its attempts.", labelTopic)
	return newTable(limit, func(k key) *sendSeries {
		return &sendSeries{
			ok:       sent.WithLabelValues(k.topic, "ok"),
			failed:   sent.WithLabelValues(k.topic, "error"),
			bytes:    bytes.WithLabelValues(k.topic),
			attempts: attempts.WithLabelValues(k.topic),
			took:     took.WithLabelValues(k.topic),
		}
	})
}

// OnSend implements [rocketmq.HookSend].
func (m *Metrics) OnSend(_ context.Context, info rocketmq.SendInfo) {
	var s *sendSeries
	if k := (key{topic: info.Topic}); info.Err != nil && info.Attempts == 0 {
		s = m.sends.existing(k) // the topic may be invalid or missing, so it must not use up the limit
	} else {
		s = m.sends.get(k)
	}
	s.attempts.Add(float64(info.Attempts))
	s.took.Observe(info.Took.Seconds())
	if info.Err != nil {
		s.failed.Inc()
		return
	}
	s.ok.Inc()
	s.bytes.Add(float64(info.Bytes))
}

type consumeSeries struct {
	outcomes    [rocketmq.ConsumeRevoked + 1]prometheus.Counter
	postponed   prometheus.Counter
	redelivered prometheus.Counter
	took        prometheus.Observer
}

func (m *Metrics) consumeTable(limit int) *table[consumeSeries] {
	consumed := m.counter("consumed_messages_total", "Deliveries to a handler.", labelGroup, labelTopic, "outcome")
	redelivered := m.counter("redelivered_messages_total", "Deliveries after a failed attempt.", labelGroup, labelTopic)
	took := m.durations("handler_duration_seconds", "Duration of the handler call, for each of its messages.", labelGroup, labelTopic)
	return newTable(limit, func(k key) *consumeSeries {
		s := &consumeSeries{
			postponed:   consumed.WithLabelValues(k.group, k.topic, "postponed"),
			redelivered: redelivered.WithLabelValues(k.group, k.topic),
			took:        took.WithLabelValues(k.group, k.topic),
		}
		// All outcomes start at zero, so that rate() sees the first failure.
		for o := range s.outcomes {
			s.outcomes[o] = consumed.WithLabelValues(k.group, k.topic, rocketmq.ConsumeOutcome(o).String())
		}
		return s
	})
}

// OnConsume implements [rocketmq.HookConsume].
func (m *Metrics) OnConsume(_ context.Context, info rocketmq.ConsumeInfo) {
	s := m.consumes.get(key{info.Group, info.Message.Topic})
	s.took.Observe(info.Took.Seconds())
	if info.Message.Attempt > 1 {
		s.redelivered.Inc()
	}
	switch {
	case info.Outcome == rocketmq.ConsumeUntried && info.Err != nil:
		s.postponed.Inc()
	case int(info.Outcome) < len(s.outcomes): // a newer SDK may have more
		s.outcomes[info.Outcome].Inc()
	}
}

// skipSeries has the cause as its only free label.
type skipSeries struct{ byCause *prometheus.CounterVec }

func (m *Metrics) skipTable(limit int) *table[skipSeries] {
	skipped := m.counter("skipped_messages_total", "Messages that a member has passed over without handling them.", labelGroup, labelTopic, "cause")
	return newTable(limit, func(k key) *skipSeries {
		s := &skipSeries{skipped.MustCurryWith(prometheus.Labels{labelGroup: k.group, labelTopic: k.topic})}
		for _, cause := range []rocketmq.SkipCause{
			rocketmq.SkipExpired, rocketmq.SkipOutOfRange, rocketmq.SkipReset, rocketmq.SkipByOperator, rocketmq.SkipDamaged,
		} {
			s.byCause.WithLabelValues(string(cause))
		}
		return s
	})
}

// OnRebalance implements [rocketmq.HookRebalance]. It starts the counters of skips at zero, so that increase() sees the first.
func (m *Metrics) OnRebalance(info rocketmq.RebalanceInfo) {
	if len(info.Gained) > 0 {
		m.skips.get(key{info.Group, info.Topic})
	}
}

// OnSkip implements [rocketmq.HookSkip].
func (m *Metrics) OnSkip(info rocketmq.SkipInfo) {
	m.skips.get(key{info.Group, info.Queue.Topic}).byCause.WithLabelValues(string(info.Cause)).Add(float64(max(info.To-info.From, 0)))
}
