package promrmq_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/promrmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const prefix = "rocketmq_client_"

func gather(t *testing.T, m *promrmq.Metrics) []*dto.MetricFamily {
	t.Helper()
	r := prometheus.NewPedanticRegistry()
	require.NoError(t, r.Register(m))
	families, err := r.Gather()
	require.NoError(t, err)
	return families
}

// values maps names and label values to samples; for histograms, to their counts.
func values(t *testing.T, m *promrmq.Metrics) map[string]int {
	t.Helper()
	all := map[string]int{}
	for _, f := range gather(t, m) {
		for _, s := range f.Metric {
			name := strings.TrimPrefix(f.GetName(), prefix)
			for _, l := range s.Label {
				name += " " + l.GetValue()
			}
			all[name] = int(s.Counter.GetValue()+s.Gauge.GetValue()) + int(s.Histogram.GetSampleCount())
		}
	}
	return all
}

func TestTraffic(t *testing.T) {
	m := promrmq.New()
	cluster := testbroker.New(t, testbroker.Topic("T", 1), testbroker.AutoCreate(false))
	client := cluster.Client(t, rocketmq.WithHooks(m))
	p, err := producer.New(client)
	require.NoError(t, err)
	for _, body := range []string{"bad", "good"} {
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte(body)})
		require.NoError(t, err)
	}
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "Missing", Body: []byte("x")})
	require.Error(t, err)
	c, err := consumer.NewOrdered(client, "G", consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(2),
		consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, v *rocketmq.MessageView) error {
			if string(v.Body) == "bad" {
				return consumer.RetryAfter(10*time.Millisecond, errors.New("bad"))
			}
			return nil
		})))
	require.NoError(t, err)
	m.Watch(c)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitIdle(t.Context()))
	require.Subset(t, values(t, m), map[string]int{
		"sent_messages_total ok T": 2, "sent_bytes_total T": 7, "send_attempts_total T": 2, "send_duration_seconds T": 2,
		"sent_messages_total error (other)": 1, "sent_bytes_total (other)": 0,
		"consumed_messages_total G done T": 1, "consumed_messages_total G retry T": 1,
		"consumed_messages_total G dead-letter T": 1, "consumed_messages_total G dropped T": 0,
		"redelivered_messages_total G T": 1, "handler_duration_seconds G T": 3, "assigned_queues G T": 1,
	})
	require.NoError(t, c.Close(t.Context()))
	require.NotContains(t, values(t, m), "assigned_queues G T")
}

type stuckConsumer struct{}

func (stuckConsumer) Health() consumer.Health {
	return consumer.Health{Group: "G", Queues: []consumer.QueueHealth{
		{Queue: rocketmq.Queue{Topic: "T"}, Lag: 9, Cached: 5, CachedBytes: 50, InFlight: 3, Stuck: rocketmq.StuckHandler},
		{Queue: rocketmq.Queue{Topic: "T"}, Lag: 1, LagUnknown: true},
	}}
}

func TestWatch(t *testing.T) {
	m := promrmq.New()
	stopA, stopB := m.Watch(stuckConsumer{}), m.Watch(stuckConsumer{})
	require.Equal(t, map[string]int{
		"assigned_queues G T": 4, "lag_messages G T": 20, "cached_messages G T": 10, "cached_bytes G T": 100,
		"inflight_messages G T": 6, "lag_unknown_queues G T": 2, "postponed_messages G T": 0, "message_age_seconds G T": 0, "stuck_queues G handler busy T": 2,
	}, values(t, m))
	stopA()
	require.Equal(t, 10, values(t, m)["lag_messages G T"])
	stopB()
	require.Empty(t, values(t, m))
}

type slowKeysConsumer struct{}

func (slowKeysConsumer) Health() consumer.Health {
	h := consumer.Health{Group: "G", HeldBack: map[string]int{"\xff": 1000, "\xfe": 1}, Moved: map[string]int64{"T": 7}}
	for i := range 100 {
		h.HeldBack["seller-"+strconv.Itoa(i)] = i
	}
	return h
}

func TestSlowKeysHaveBoundedLabels(t *testing.T) {
	m := promrmq.New()
	m.Watch(slowKeysConsumer{})
	m.Watch(slowKeysConsumer{})
	got := values(t, m)
	require.Len(t, got, 10+1)
	require.Subset(t, got, map[string]int{"held_back_messages G ?": 2002, "held_back_messages G seller-99": 198, "moved_messages_total G T": 14})
}

func observe(m *promrmq.Metrics, v *rocketmq.MessageView) {
	m.OnSend(context.Background(), rocketmq.SendInfo{Topic: v.Topic})
	m.OnConsume(context.Background(), rocketmq.ConsumeInfo{Group: "G", Message: v})
}

func TestLabelsAreBounded(t *testing.T) {
	m := promrmq.New(promrmq.WithMaxTopics(3))
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() { observe(m, &rocketmq.MessageView{Topic: "\xff" + strconv.Itoa(i)}) })
	}
	wg.Wait()
	require.Equal(t, 4, testutil.CollectAndCount(m, prefix+"sent_bytes_total"))
	require.Subset(t, values(t, m), map[string]int{"sent_messages_total ok (other)": 47, "consumed_messages_total (other) done (other)": 47})
}

func TestRejectedSendsDoNotUseUpTheLimit(t *testing.T) {
	m := promrmq.New(promrmq.WithMaxTopics(1))
	p, err := producer.New(testbroker.New(t, testbroker.Topic("T", 1)).Client(t, rocketmq.WithHooks(m)))
	require.NoError(t, err)
	for _, topic := range []string{"not valid", "Missing", "T"} {
		_, _ = p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: []byte("x")})
	}
	_, _ = p.Send(t.Context(), &rocketmq.Message{Topic: "T"})
	require.Subset(t, values(t, m), map[string]int{
		"sent_messages_total error (other)": 2, "sent_messages_total ok T": 1, "sent_messages_total error T": 1,
	})
}

func TestHooksDoNotAllocate(t *testing.T) {
	m := promrmq.New(promrmq.WithMaxTopics(1))
	for _, v := range []*rocketmq.MessageView{{Topic: "first"}, {Topic: "overflow"}} {
		require.Zero(t, testing.AllocsPerRun(100, func() { observe(m, v) }))
	}
}

func TestNoOutcomeIsMissing(t *testing.T) {
	require.Contains(t, (rocketmq.ConsumeRevoked + 1).String(), "outcome-", "extend consumeSeries.outcomes")
}

// populated returns metrics in which every name has a series.
func populated() *promrmq.Metrics {
	m := promrmq.New()
	m.Watch(stuckConsumer{})
	m.WatchRelay(relay{Table: "outbox", Measured: time.Now(), HasTimers: true})
	observe(m, &rocketmq.MessageView{Topic: "T"})
	m.OnSkip(rocketmq.SkipInfo{Group: "G", Queue: rocketmq.Queue{Topic: "T"}, To: 1, Cause: rocketmq.SkipReset})
	return m
}

func TestSkipsAreCountedFromZero(t *testing.T) {
	m, q := promrmq.New(), rocketmq.Queue{Topic: "T"}
	expired := func() float64 {
		for _, series := range gather(t, m)[0].Metric {
			if series.Label[0].GetValue() == string(rocketmq.SkipExpired) {
				return series.Counter.GetValue()
			}
		}
		return -1
	}
	m.OnRebalance(rocketmq.RebalanceInfo{Group: "G", Topic: "T", Gained: []rocketmq.Queue{q}})
	require.Zero(t, expired())
	m.OnSkip(rocketmq.SkipInfo{Group: "G", Queue: q, From: 3, To: 10, Cause: rocketmq.SkipExpired})
	require.EqualValues(t, 7, expired())
}

func TestPromlint(t *testing.T) {
	problems, err := testutil.CollectAndLint(populated())
	require.NoError(t, err)
	require.Empty(t, problems)
}

func TestOutageIsShownSteadily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := promrmq.New()
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		client := cluster.Client(t, rocketmq.WithHooks(m))
		c, err := consumer.NewOrdered(client, "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(time.Second)
			return consumer.Postpone(time.Second, errors.New("the provider is down"))
		})))
		require.NoError(t, err)
		m.Watch(c)
		cluster.Run(t, c)
		p, err := producer.New(client)
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
		time.Sleep(time.Minute + time.Second/2)
		for second := range 4 {
			require.Subset(t, values(t, m), map[string]int{
				"postponed_messages G T": 1, "stuck_queues G postponed T": 1, "message_age_seconds G T": 60 + second,
				"consumed_messages_total G postponed T": 30 + (second+1)/2, "consumed_messages_total G untried T": 0,
			})
			time.Sleep(time.Second)
		}
	})
}

func TestLastAttemptOfTheGroupIsADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := promrmq.New()
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		client := cluster.Client(t, rocketmq.WithHooks(m))
		c, err := consumer.NewPush(client, "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			return consumer.RetryAfter(time.Second, nil)
		})))
		require.NoError(t, err)
		cluster.Run(t, c)
		p, err := producer.New(client)
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Len(t, cluster.DeadLetters("G"), 1)
		require.Subset(t, values(t, m), map[string]int{"consumed_messages_total G retry T": 16, "consumed_messages_total G dead-letter T": 1})
	})
}
