package producer_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// sendOrders sends one message for each of 8 keys, and returns their brokers. That of a failed send is "".
func sendOrders(t *testing.T, p *producer.Producer) (brokers []string, lastErr error) {
	for i := range 8 {
		res, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: fmt.Sprint("order-", i)})
		if err != nil {
			lastErr = err
		}
		brokers = append(brokers, res.Queue.Broker)
	}
	return brokers, lastErr
}

func without(brokers []string, down string) (left []string) {
	for _, name := range brokers {
		if name == down {
			name = ""
		}
		left = append(left, name)
	}
	return left
}

// With default options, no key moves while its broker is down, however long that takes.
func TestKeysStayWithTheirQueues(t *testing.T) {
	for _, down := range []string{"broker-a", "broker-b"} {
		simulate(t, down, func(t *testing.T, b *testbroker.Cluster) {
			cl := b.Client(t)
			p := newProducer(t, cl)
			usual, err := sendOrders(t, p)
			require.NoError(t, err)
			require.Contains(t, usual, down)

			b.Kill(down)
			for _, pause := range []time.Duration{0, time.Minute, time.Hour} {
				time.Sleep(pause)
				brokers, err := sendOrders(t, p)
				require.Equal(t, without(usual, down), brokers)
				require.True(t, rocketmq.IsRetryable(err), err)
				require.ErrorContains(t, err, "rmq cluster forget "+down)
			}
			brokers, _ := sendOrders(t, newProducer(t, cl))
			require.Equal(t, without(usual, down), brokers, "the producers of a client share what it knows")

			b.Restart(down)
			brokers, err = sendOrders(t, p)
			require.NoError(t, err)
			require.Equal(t, usual, brokers)
		}, testbroker.Brokers(2))
	}
}

// Messages without a key do not wait, also with a selector.
func TestOthersAvoidTheQueuesThatKeysKeep(t *testing.T) {
	simulate(t, "selectors", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t)
		_, err := sendOrders(t, newProducer(t, cl))
		require.NoError(t, err)
		b.Kill("broker-a")
		time.Sleep(2 * time.Minute)
		for _, option := range []producer.Option{nil, producer.WithSelector(selector.RoundRobin()), producer.WithSelector(selector.Random())} {
			p, began := newProducer(t, cl, option), time.Now()
			for range 20 {
				_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
				require.NoError(t, err)
			}
			require.Less(t, time.Since(began), 10*time.Millisecond)
		}
	}, testbroker.Brokers(2))
}

// A batch waits once for a broker that is down, and its other messages are stored.
func TestBatchWaitsOnceForABroker(t *testing.T) {
	simulate(t, "outage", func(t *testing.T, b *testbroker.Cluster) {
		b.CreateTopic("wide", 8)
		var ms []*rocketmq.Message
		for i := range 100 {
			ms = append(ms, &rocketmq.Message{Topic: "wide", Body: []byte("m"), ShardingKey: fmt.Sprint("order-", i)})
		}
		p := newProducer(t, b.Client(t))
		usual, err := p.SendBatch(t.Context(), ms)
		require.NoError(t, err)
		b.Kill("broker-a")
		began := time.Now()
		results, err := p.SendBatch(t.Context(), ms)
		require.Error(t, err)
		require.Less(t, time.Since(began), 4*time.Second)
		for i := range ms {
			require.Equal(t, usual[i].Queue.Broker == "broker-b", results[i].Status == rocketmq.SendOK)
		}
	}, testbroker.Brokers(2))
}

// Asynchronous sends that wait for a broker leave room for those to the others.
func TestWaitingKeysDoNotHoldUpOthers(t *testing.T) {
	simulate(t, "outage", func(t *testing.T, b *testbroker.Cluster) {
		p := newProducer(t, b.Client(t))
		usual, err := sendOrders(t, p)
		require.NoError(t, err)
		b.Kill("broker-b")
		_, _ = sendOrders(t, p)
		time.Sleep(time.Minute)
		began := time.Now()
		var stored atomic.Int64
		for i := range 8000 {
			p.SendAsync(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: fmt.Sprint("order-", i%8)}, func(_ rocketmq.SendResult, err error) {
				if err == nil {
					stored.Add(1)
				}
				assert.Equal(t, usual[i%8] == "broker-b", rocketmq.IsRetryable(err), err)
			})
		}
		require.Less(t, time.Since(began), time.Second)
		require.NoError(t, p.Flush(t.Context()))
		require.EqualValues(t, 4000, stored.Load())
	}, testbroker.Brokers(2))
}

func TestKeysLeaveARetiredBroker(t *testing.T) {
	simulate(t, "forgotten", func(t *testing.T, b *testbroker.Cluster) {
		p := newProducer(t, b.Client(t))
		usual, err := sendOrders(t, p)
		require.NoError(t, err)
		b.Kill("broker-b")
		_, err = sendOrders(t, p)
		require.Error(t, err)

		require.NoError(t, admin.New(b.Client(t)).ForgetBroker(t.Context(), "broker-b"))
		brokers, err := sendOrders(t, p)
		require.NoError(t, err)
		require.NotContains(t, brokers, "broker-b")

		// The note does not cover a later outage.
		b.Restart("broker-b")
		time.Sleep(time.Minute)
		brokers, _ = sendOrders(t, p)
		require.Equal(t, usual, brokers)
		b.Kill("broker-b")
		time.Sleep(time.Minute)
		brokers, _ = sendOrders(t, p)
		require.Equal(t, without(usual, "broker-b"), brokers)
	}, testbroker.Brokers(2))
}

// operate sends a request to a server as an operator's tool would.
func operate(t *testing.T, b *testbroker.Cluster, addr string, code int32, ext wire.ExtEncoder) {
	f, err := bridge.Of(b.Client(t)).Runtime.Exchange(t.Context(), addr, &wire.Command{Code: code, Ext: ext})
	require.NoError(t, err)
	require.Equal(t, wire.RespSuccess, f.Code, string(f.Remark))
}

// A topic that is read-only at one broker has been retired there. A broker that is read-only as a whole is about to restart.
func TestKeysAtAReadOnlyBroker(t *testing.T) {
	simulate(t, "topic", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t)
		p := newProducer(t, cl)
		_, err := sendOrders(t, p)
		require.NoError(t, err)
		route, _ := bridge.Of(cl).Runtime.CachedRoute("T")
		operate(t, b, route.MasterOf("broker-b"), wire.ReqUpdateAndCreateTopic, &wire.CreateTopicRequest{Topic: "T", ReadQueues: 1, WriteQueues: 1, Perm: wire.PermRead, FilterType: wire.FilterSingleTag})
		time.Sleep(time.Minute)
		brokers, err := sendOrders(t, p)
		require.NoError(t, err)
		require.NotContains(t, brokers, "broker-b")
	}, testbroker.Brokers(2))

	simulate(t, "broker", func(t *testing.T, b *testbroker.Cluster) {
		p := newProducer(t, b.Client(t))
		usual, err := sendOrders(t, p)
		require.NoError(t, err)
		operate(t, b, b.NameServers()[0], wire.ReqWipeWritePermOfBroker, &wire.WipeWritePermRequest{BrokerName: "broker-b"})
		time.Sleep(time.Minute)
		brokers, err := sendOrders(t, p)
		require.Equal(t, without(usual, "broker-b"), brokers)
		require.True(t, rocketmq.IsRetryable(err), err)
		require.ErrorContains(t, err, "is read-only")

		b.Kill("broker-b")
		b.Restart("broker-b")
		time.Sleep(time.Second)
		brokers, err = sendOrders(t, p)
		require.NoError(t, err)
		require.Equal(t, usual, brokers)
	}, testbroker.Brokers(2))
}

// A sharding key decides, whatever a built-in selector does with other messages.
func TestKeyDecidesWithEachSelector(t *testing.T) {
	simulate(t, "selectors", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t)
		usual, err := sendOrders(t, newProducer(t, cl))
		require.NoError(t, err)
		for _, s := range []selector.QueueSelector{selector.RoundRobin(), selector.Random(), selector.MachineRoom("a")} {
			p := newProducer(t, cl, producer.WithSelector(s))
			for range 3 {
				brokers, err := sendOrders(t, p)
				require.NoError(t, err)
				require.Equal(t, usual, brokers)
			}
		}
	}, testbroker.Brokers(3))
}
