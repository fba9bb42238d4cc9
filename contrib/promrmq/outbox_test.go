package promrmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/promrmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

var _ promrmq.Relay = (*sqlmq.Relay)(nil)

type relay sqlmq.RelayHealth

func (r relay) Health() sqlmq.RelayHealth { return sqlmq.RelayHealth(r) }

// An unknown backlog is not zero, and two relays of an outbox do not double it.
func TestWatchRelay(t *testing.T) {
	m, now := promrmq.New(), time.Now()
	m.WatchRelay(relay{Table: "a", Measured: now.Add(-time.Second), Backlog: 9})
	m.WatchRelay(relay{Table: "a", Measured: now, Backlog: 7, Age: 1500 * time.Millisecond, Failing: 2, Parked: 3})
	m.WatchRelay(relay{Table: "new"})
	m.WatchRelay(relay{Table: "closed", Measured: now, Err: rocketmq.ErrClosed})
	m.WatchRelay(relay{Table: "stopped", Measured: now})()
	got := map[string]float64{}
	for _, f := range gather(t, m) {
		for _, s := range f.Metric {
			got[f.GetName()[len("rocketmq_client_outbox_"):]+" "+s.Label[0].GetValue()] = s.Gauge.GetValue()
		}
	}
	require.Equal(t, map[string]float64{
		"up a": 1, "backlog_messages a": 7, "age_seconds a": 1.5, "failing_messages a": 2, "parked_messages a": 3,
		"up new": 0, "up closed": 0,
	}, got)
}

func TestOverdueTimers(t *testing.T) {
	m := promrmq.New()
	now := time.Now()
	m.WatchRelay(relay{Table: "a", Measured: now.Add(-time.Second), HasTimers: true, OverdueTimers: 4, TimerLag: 90 * time.Second})
	m.WatchRelay(relay{Table: "a", Measured: now}) // Its store has no timers.
	m.WatchRelay(relay{Table: "a", Measured: now, HasTimers: true, OverdueTimers: 99, TimerLag: time.Hour, Err: rocketmq.ErrClosed})
	m.WatchRelay(relay{Table: "closed", Measured: now, HasTimers: true, OverdueTimers: 5, TimerLag: time.Hour, Err: rocketmq.ErrClosed})
	got := values(t, m)
	require.Subset(t, got, map[string]int{"outbox_overdue_timers a": 4, "outbox_timer_lag_seconds a": 90})
	require.NotContains(t, got, "outbox_overdue_timers closed")
	require.NotContains(t, got, "outbox_timer_lag_seconds closed")
}

func TestWatchAll(t *testing.T) {
	m := promrmq.New()
	member := struct {
		consumer.Runner
		stuckConsumer
	}{}
	outbox := struct {
		consumer.Runner
		relay
	}{Table: "a", Measured: time.Now(), Backlog: 9}
	stop := m.WatchAll(consumer.Combine(member, consumer.Combine(outbox)))
	require.Subset(t, values(t, m), map[string]int{"lag_messages G T": 10, "outbox_backlog_messages a": 9})
	stop()
	require.Empty(t, values(t, m))
}
