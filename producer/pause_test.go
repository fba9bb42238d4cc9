package producer_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// withBrokers runs f in virtual time, with one queue at each broker.
func withBrokers(t *testing.T, n int, f func(*testing.T, *testbroker.Cluster, *producer.Producer), opts ...producer.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(n), testbroker.Topic("orders", 1))
		p, err := producer.New(c.Client(t), opts...)
		require.NoError(t, err)
		f(t, c, p)
	})
}

func pauseBroker(c *testbroker.Cluster, broker string, d time.Duration) {
	c.Freeze(broker)
	time.AfterFunc(d, func() { c.Thaw(broker) })
}

func TestLongPauseStoresOneCopy(t *testing.T) {
	for total, succeeds := range map[time.Duration]bool{3 * time.Second: false, 15 * time.Second: true} {
		withBrokers(t, 1, func(t *testing.T, c *testbroker.Cluster, p *producer.Producer) {
			pauseBroker(c, "broker-a", 10*time.Second)
			_, err := p.Send(t.Context(), message("orders"))
			require.Equal(t, succeeds, err == nil, err)
			time.Sleep(time.Minute)
			require.LessOrEqual(t, len(c.Messages("orders")), 1)
		}, producer.WithTimeout(total))
	}
}

func TestMessageMovesOnlyToABrokerThatResponds(t *testing.T) {
	withBrokers(t, 5, func(t *testing.T, c *testbroker.Cluster, p *producer.Producer) {
		for _, broker := range c.Brokers()[1:] {
			c.Freeze(broker)
			defer c.Thaw(broker)
		}
		for range 5 {
			began := time.Now()
			res, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			require.Equal(t, "broker-a", res.Queue.Broker)
			require.Less(t, time.Since(began), 1200*time.Millisecond)
		}
	})
}

func TestSelectorThatStaysWithAPausedBroker(t *testing.T) {
	withBrokers(t, 2, func(t *testing.T, c *testbroker.Cluster, p *producer.Producer) {
		m := message("orders")
		m.ShardingKey = "key"
		first, err := p.Send(t.Context(), m)
		require.NoError(t, err)
		pauseBroker(c, first.Queue.Broker, 2500*time.Millisecond)
		second, err := p.Send(t.Context(), m)
		require.NoError(t, err)
		require.Equal(t, first.Offset+1, second.Offset)
		time.Sleep(time.Minute)
		require.Len(t, c.Messages("orders"), 2)
	}, producer.WithSelector(selector.Hash()))
}

func TestLateResponseCompletesTheSend(t *testing.T) {
	retries := map[string]func(*testbroker.Rule){
		"lost":    func(r *testbroker.Rule) { r.Drop() },
		"refused": func(r *testbroker.Rule) { r.Reply(rocketmq.CodeSystemBusy, "busy") },
	}
	for name, fail := range retries {
		t.Run(name, func(t *testing.T) {
			withBrokers(t, 1, func(t *testing.T, c *testbroker.Cluster, p *producer.Producer) {
				batch := []*rocketmq.Message{message("orders"), message("orders"), message("orders")}
				_, err := p.SendBatch(t.Context(), batch)
				require.NoError(t, err)
				c.On(testbroker.SendBatch).Times(1).Delay(1700 * time.Millisecond)
				fail(c.On(testbroker.SendBatch))
				began := time.Now()
				results, err := p.SendBatch(t.Context(), batch)
				require.NoError(t, err)
				require.Less(t, time.Since(began), 1800*time.Millisecond)
				stored := c.Messages("orders")
				require.Len(t, stored, 6)
				for i, m := range stored[3:] {
					require.Equal(t, m.ID, results[i].MessageID)
					require.Equal(t, m.Offset, results[i].Offset)
					require.Equal(t, m.OffsetID, results[i].OffsetID)
				}
			})
		})
	}
}

func TestAttemptTimeoutRepeatsDuringAPause(t *testing.T) {
	withBrokers(t, 1, func(t *testing.T, c *testbroker.Cluster, p *producer.Producer) {
		pauseBroker(c, "broker-a", 2500*time.Millisecond)
		_, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		require.Len(t, c.Messages("orders"), 3)
	}, producer.WithAttemptTimeout(time.Second))
}

func TestSendOnADeadConnectionIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1))
		link := &faultnet.Link{Over: c.Dial}
		p, err := producer.New(c.Client(t, rocketmq.WithDialer(link.Dial)))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		link.Forget()
		_, err = p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		require.Len(t, c.Messages("orders"), 2)
	})
}
