package sqlmqtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A relay that starts while a broker is down knows that broker's queues from the database.
func TestNewRelayKeepsKeysAtTheirQueues(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		const orders = 16
		addAll := func(body string) {
			for i := range orders {
				e.add(message(fmt.Sprint("order-", i), body))
			}
		}
		redeployed := func() *sqlmq.Relay {
			s, err := sqlmq.New(e.cluster.Client(t), e.db, e.dialect)
			require.NoError(t, err)
			return e.relay(s, sqlmq.WithProducer(producer.WithTimeout(200*time.Millisecond)))
		}
		relay := redeployed()
		addAll("paid")
		e.untilSent()
		require.NoError(t, relay.Close(e.ctx))
		homes, atB := map[string]string{}, 0
		for _, m := range e.cluster.Messages("orders") {
			homes[m.ShardingKey] = m.Queue.String()
			if m.Queue.Broker == "broker-b" {
				atB++
			}
		}
		require.Positive(t, atB)

		e.cluster.Kill("broker-b")
		addAll("refunded")
		relay = redeployed()
		e.until("only the keys of broker-b wait, and have failed", func() bool {
			return e.count("rocketmq_outbox") <= atB && e.count("rocketmq_outbox WHERE failures = 0") < atB
		})
		require.Equal(t, atB, e.count("rocketmq_outbox"))
		e.cluster.Restart("broker-b")
		e.untilSent()
		require.Len(t, e.cluster.Messages("orders"), 2*orders)
		for _, m := range e.cluster.Messages("orders") {
			require.Equal(t, homes[m.ShardingKey], m.Queue.String())
		}
		require.NoError(t, relay.Close(e.ctx))

		// Once the broker is retired, its keys move, and the next relay does not wait for it.
		e.cluster.Kill("broker-b")
		e.until("the name server has dropped broker-b", func() bool {
			route, err := bridge.Of(e.client).Runtime.FetchRoute(e.ctx, "orders")
			return err == nil && len(route.Publish) == 4
		})
		require.NoError(t, admin.New(e.client).ForgetBroker(e.ctx, "broker-b"))
		rows := e.count("rocketmq_meta")
		redeployed()
		addAll("closed")
		e.untilSent()
		require.Greater(t, e.count("rocketmq_meta"), rows)
	}, testbroker.Brokers(2))
}

// A relay renews the time at which it saw the brokers, so that an earlier note of a forgotten broker does not count.
func TestRelayRecordsWhenItSawTheBrokers(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		relay := e.relay(e.store)
		e.add(message("k", "paid"))
		e.untilSent()
		require.NoError(t, relay.Close(e.ctx))
		e.exec("UPDATE rocketmq_meta SET relay_until_ms = 0")
		recent := fmt.Sprint("rocketmq_meta WHERE id >= 1000 AND relay_until_ms >= ", time.Now().UnixMilli())
		rows := e.count("rocketmq_meta")

		e.relay(e.newStore())
		e.add(message("k", "refunded"))
		e.untilSent()
		require.Equal(t, 1, e.count(recent))
		require.Equal(t, rows, e.count("rocketmq_meta"))
	})
}
