package promrmq

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gorocketmq/rocketmq/consumer"
)

// Keys come from messages, so their number and length as labels are limited.
const (
	shownKeys     = 10 // of each group
	keyCharacters = 128
)

// slowKeys reports what consumer.PerKey holds back and consumer.Overflow has moved.
type slowKeys struct{ heldBack, moved *prometheus.Desc }

func newSlowKeys() slowKeys {
	return slowKeys{
		heldBack: prometheus.NewDesc(prefix+"held_back_messages",
			"Messages in memory that wait for the limit of calls of their key, for the ten keys that have the most.", []string{labelGroup, "key"}, nil),
		moved: prometheus.NewDesc(prefix+"moved_messages_total",
			"Messages that were moved to an overflow topic.", []string{labelGroup, labelTopic}, nil),
	}
}

func (s slowKeys) describe(ch chan<- *prometheus.Desc) {
	ch <- s.heldBack
	ch <- s.moved
}

func (s slowKeys) collect(ch chan<- prometheus.Metric, all []consumer.Health) {
	heldBack, moved := map[string]map[string]int{}, map[key]int64{}
	for _, h := range all {
		if heldBack[h.Group] == nil {
			heldBack[h.Group] = map[string]int{}
		}
		for name, n := range h.HeldBack {
			heldBack[h.Group][fmt.Sprintf("%.*s", keyCharacters, strings.ToValidUTF8(name, "?"))] += n
		}
		for topic, n := range h.Moved {
			moved[key{h.Group, topic}] += n
		}
	}
	for group, counts := range heldBack {
		names := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
			return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
		})
		for _, name := range names[:min(len(names), shownKeys)] {
			ch <- prometheus.MustNewConstMetric(s.heldBack, prometheus.GaugeValue, float64(counts[name]), group, name)
		}
	}
	for k, n := range moved {
		ch <- prometheus.MustNewConstMetric(s.moved, prometheus.CounterValue, float64(n), k.group, k.topic)
	}
}
