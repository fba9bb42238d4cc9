package broker

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func withMetrics(c *Config) { c.Metrics = config.Metrics{Enabled: true, Port: "0", Labels: "env:test"} }

func metricsOf(t *testing.T, b *Broker) string {
	var text strings.Builder
	require.NoError(t, b.writeMetrics(t.Context(), &text))
	return text.String()
}

// requireMetrics checks values. A key is a name, and enough labels to select one series.
func requireMetrics(t *testing.T, b *Broker, want map[string]int) {
	t.Helper()
	text := metricsOf(t, b)
	for key, value := range want {
		parts := strings.Fields(key)
		var found []string
		for line := range strings.Lines(text) {
			lacks := func(label string) bool { return !strings.Contains(line, strings.Replace(label, "=", `="`, 1)+`"`) }
			if strings.HasPrefix(line, parts[0]+"{") && !slices.ContainsFunc(parts[1:], lacks) {
				found = append(found, strings.Fields(line)[1])
			}
		}
		require.Equal(t, []string{strconv.Itoa(value)}, found, key)
	}
}

func TestMetricsEndpoint(t *testing.T) {
	require.Empty(t, startBroker(t).MetricsAddr())
	b := startBroker(t, withMetrics)
	require.Regexp(t, `^127\.0\.0\.1:[1-9]`, b.MetricsAddr())
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + b.MetricsAddr() + "/metrics")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Regexp(t, `\nrocketmq_broker_permission\{.*node_id="broker-a",node_type="broker",env="test"\} 6\n`, string(text))

	_, err = Start(t.Context(), testConfig(func(c *Config) { c.Metrics = b.cfg.Metrics }))
	require.ErrorContains(t, err, "metricsPromExporterPort")
	for _, bad := range []string{"env", "1a:b", "topic:x", "a:1,a:2"} {
		_, err = Start(t.Context(), testConfig(withMetrics, func(c *Config) { c.Metrics.Labels = bad }))
		require.ErrorContains(t, err, "metricsLabel", bad)
	}
}

func TestMetricsOfProducers(t *testing.T) {
	c := clock.NewManual(testStart)
	b := startBroker(t, withManualTime(c), withMetrics)
	p := dial(t, b)
	p.produce("PG")
	p.send(b, "T", 0, strings.Repeat("x", 2000))
	p.send(b, "T", 0, "x", wire.PropShardingKey, "k")
	p.send(b, "T", 0, "x", wire.PropTimerDelaySec, "2")
	p.send(b, "T", 0, "x", wire.PropTimerDelaySec, "100")
	_, commit := p.half(b, halfHeader("T", 0, "PG", "A"), "x")
	_, rollback := p.half(b, halfHeader("T", 0, "PG", "B"), "x")
	p.half(b, halfHeader("T", 0, "PG", "C"), "x")
	advance(t, b, c, 3*time.Second)
	rollback.CommitOrRollback = wire.SysTranRollback
	for _, end := range []*wire.EndTransactionRequest{commit, commit, rollback} {
		p.must(wire.ReqEndTransaction, end, nil)
	}
	require.NoError(t, b.SettleChecks(t.Context()))
	p.call(12345, nil, nil)
	p.call(12346, nil, nil)
	requireMetrics(t, b, map[string]int{
		"rocketmq_messages_in_total topic=T message_type=fifo":                 1,
		"rocketmq_messages_in_total topic=T message_type=delay":                1,
		"rocketmq_messages_in_total topic=T message_type=transaction":          1,
		"rocketmq_messages_in_total is_system=true message_type=transaction":   3,
		"rocketmq_message_size_bucket message_type=normal le=1024.0":           0,
		"rocketmq_message_size_bucket message_type=normal le=4096.0":           1,
		"rocketmq_timer_enqueue_total topic=T":                                 2,
		"rocketmq_timer_dequeue_total topic=T":                                 1,
		"rocketmq_timing_messages topic=T":                                     1,
		"rocketmq_delay_message_latency_seconds_bucket le=60.0":                1,
		"rocketmq_commit_messages_total topic=T":                               1,
		"rocketmq_rollback_messages_total topic=T":                             1,
		"rocketmq_half_messages topic=T":                                       1,
		"rocketmq_producer_connections version=v5_3_3":                         1,
		"rocketmq_storage_message_reserve_time_milliseconds":                   3000,
		"rocketmq_rpc_latency_milliseconds_count request_code=send_message_v2": 7,
		"rocketmq_rpc_latency_milliseconds_count request_code=end_transaction": 3,
		"rocketmq_rpc_latency_milliseconds_count request_code=unknown":         2,
	})
	for _, m := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(metricsOf(t, b), -1) {
		require.Contains(t, strings.Fields(ownLabels+" env"), m[1])
	}
}

func TestMetricsOfConsumers(t *testing.T) {
	c := clock.NewManual(testStart)
	b := startBroker(t, withManualTime(c), withMetrics)
	p, popper := dial(t, b), dialPop(t, b, "POP", "T")
	for range 5 {
		p.send(b, "T", 0, "x")
		c.Advance(time.Second)
	}
	p.heartbeat("CG", "id", 1, "T")
	b.offsets.Commit([]byte("CG"), []byte("T"), 0, 1)
	rec := p.pulled("CG", "T", 4)
	p.sendBack(&rec, "CG", func(h *wire.SendBackRequest) { h.DelayLevel = -1 })
	popper.ack(popper.pop(atMost(3))[0])
	advance(t, b, c, 0)
	requireMetrics(t, b, map[string]int{
		"rocketmq_consumer_connections consumer_group=CG consume_mode=push": 1,
		"rocketmq_consumer_lag_messages consumer_group=CG":                  4,
		"rocketmq_consumer_inflight_messages consumer_group=CG":             3,
		"rocketmq_consumer_ready_messages consumer_group=CG":                1,
		"rocketmq_consumer_lag_latency_milliseconds consumer_group=CG":      4000,
		"rocketmq_consumer_queueing_latency_milliseconds consumer_group=CG": 1000,
		"rocketmq_send_to_dlq_messages_total consumer_group=CG topic=T":     1,
		"rocketmq_send_to_dlq_messages_total consumer_group=POP":            0,
		"rocketmq_consumer_lag_messages consumer_group=POP":                 4,
		"rocketmq_consumer_inflight_messages consumer_group=POP":            2,
		"rocketmq_consumer_lag_latency_milliseconds consumer_group=POP":     4000,
	})
	advance(t, b, c, time.Minute)
	require.Len(t, popper.pop(), 4)
	advance(t, b, c, 0)
	requireMetrics(t, b, map[string]int{
		"rmqbroker_consume_failures_total consumer_group=POP":           2,
		"rocketmq_messages_out_total consumer_group=POP is_retry=false": 5,
		"rocketmq_messages_out_total topic=T is_retry=true":             2,
		"rocketmq_consumer_inflight_messages topic=T is_retry=true":     2,
	})
}

func TestMetricsOfAnElectedGroup(t *testing.T) {
	withGroup(t, func(t *testing.T, g *electedGroup) {
		leader, alive, dead := g.leader(), g.followers()[0], g.followers()[1]
		dead.kill()
		time.Sleep(2 * time.Second)
		requireMetrics(t, leader.Broker, map[string]int{
			"rmqbroker_master":                                1,
			"rmqbroker_election_term":                         int(leader.status().Term),
			"rmqbroker_member_healthy member=" + alive.name(): 1,
			"rmqbroker_member_healthy member=" + dead.name():  0,
		})
		requireMetrics(t, alive.Broker, map[string]int{"rmqbroker_master": 0, "rmqbroker_master_connected": 1})
		require.NotContains(t, metricsOf(t, alive.Broker), "rocketmq_consumer_lag")
	})
}

func TestMetricsOfDashboardAndAlertsExist(t *testing.T) {
	read := func(name string) []byte {
		text, err := os.ReadFile("../../docs/broker/" + name)
		require.NoError(t, err)
		return text
	}
	page, dashboard := string(read("METRICS.md")), read("metrics/dashboard.json")
	require.True(t, json.Valid(dashboard))
	var served []string
	for _, m := range regexp.MustCompile(`# TYPE (\w+) (\w+)`).FindAllStringSubmatch(metricsOf(t, startBroker(t)), -1) {
		require.Contains(t, page, "`"+m[1]+"`")
		if m[2] == "histogram" {
			served = append(served, m[1]+"_bucket", m[1]+"_sum", m[1]+"_count")
		} else {
			served = append(served, m[1])
		}
	}
	for _, text := range [][]byte{dashboard, read("metrics/alerts.yml")} {
		used := regexp.MustCompile(`(rocketmq|rmqbroker)_\w+`).FindAllString(string(text), -1)
		require.NotEmpty(t, used)
		require.Subset(t, served, used)
	}
}

func TestMetricsNameVersions(t *testing.T) {
	for v, want := range map[int32]string{-1: "lower_version", 213: "v4_0_0", 407: "v4_9_7", 412: "v5_0_0_snapshot", 612: "higher_version"} {
		require.Equal(t, want, versionLabel(v))
	}
}

// BenchmarkScrape has 10,000 topics in use, and 1,000 groups that consume ten of them each.
func BenchmarkScrape(b *testing.B) {
	br := startBroker(b)
	for i := range 10_000 {
		t, _ := br.topics.Put(wire.NewTopicConfig("topic" + strconv.Itoa(i)))
		g, _ := br.groups.Get([]byte("group" + strconv.Itoa(i/10)))
		t.Stats.Stored(0, stats.Normal, 1, 100)
		br.countGot(t, g.Name, 1, 100)
		br.offsets.Commit([]byte(g.Name), []byte(t.Name), 0, 0)
	}
	for b.Loop() {
		require.NoError(b, br.writeMetrics(b.Context(), io.Discard))
	}
}

func TestMetricsOfDeadLetters(t *testing.T) {
	c := clock.NewManual(testStart)
	b := startBroker(t, withManualTime(c), withMetrics)
	p, popper := dial(t, b), dialPop(t, b, "POP", "T")
	p.send(b, "T", 0, "x")
	require.Len(t, popper.pop(), 1)
	advance(t, b, c, 2*time.Minute)
	rec := p.pulled("POP", wire.PopRetryTopic("POP", "T"), 0)
	p.sendBack(&rec, "POP", func(h *wire.SendBackRequest) { h.DelayLevel = -1 })
	b.offsets.Commit([]byte("POP"), []byte("%DLQ%POP"), 0, 0) // as when dead letters are resent
	require.NotRegexp(t, `rocketmq_consumer_lag_messages.*%DLQ%`, metricsOf(t, b))
	requireMetrics(t, b, map[string]int{"rocketmq_send_to_dlq_messages_total consumer_group=POP topic=T": 1})
}
