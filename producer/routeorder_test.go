package producer_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// unsortedCluster lists its brokers as b, c, a, with two queues each.
func unsortedCluster(t *testing.T, topic string) (*cluster, map[string]*server) {
	c := newCluster(t)
	c.topic(topic, 2, "b=b:0", "c=c:0", "a=a:0")
	brokers := make(map[string]*server)
	for _, name := range []string{"a", "b", "c"} {
		brokers[name] = c.broker(name + ":0")
		brokers[name].answerBatches(wire.RespSuccess)
	}
	return c, brokers
}

// queuesOf returns two queues for each letter of brokers.
func queuesOf(brokers string) (queues []rocketmq.Queue) {
	for _, b := range brokers {
		queues = append(queues, rocketmq.Queue{Topic: "orders", Broker: string(b)}, rocketmq.Queue{Topic: "orders", Broker: string(b), ID: 1})
	}
	return queues
}

func fnvQueue(key, brokers string) rocketmq.Queue {
	queues := queuesOf(brokers)
	i, _ := selector.HashFNV().Select(keyed(key), queues, "")
	return queues[i]
}

var routeOrders = map[string]selector.QueueSelector{
	"abc": selector.HashFNV(),
	"bca": selector.InRouteOrder(selector.HashFNV()),
	"acb": selector.InReverseRouteOrder(selector.HashFNV()),
}

func TestRouteOrderInEachWayToSend(t *testing.T) {
	type way func(p *producer.Producer, m *rocketmq.Message, opts ...producer.SendOption) error
	ctx := context.Background()
	ways := map[string]way{
		"sync": func(p *producer.Producer, m *rocketmq.Message, opts ...producer.SendOption) error {
			_, err := p.Send(ctx, m, opts...)
			return err
		},
		"async": func(p *producer.Producer, m *rocketmq.Message, opts ...producer.SendOption) error {
			done := make(chan error, 1)
			p.SendAsync(ctx, m, func(_ rocketmq.SendResult, err error) { done <- err }, opts...)
			return <-done
		},
		"batch": func(p *producer.Producer, m *rocketmq.Message, opts ...producer.SendOption) error {
			_, err := p.SendBatch(ctx, []*rocketmq.Message{m, keyed(m.ShardingKey)}, opts...)
			return err
		},
		"oneway": func(p *producer.Producer, m *rocketmq.Message, opts ...producer.SendOption) error {
			return p.SendOneway(ctx, m, opts...)
		},
	}
	for order, sel := range routeOrders {
		for name, sendIt := range ways {
			t.Run(order+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, brokers := unsortedCluster(t, "orders")
					with, via := c.producer(producer.WithSelector(sel)), c.producer()
					lingering := c.producer(producer.WithSelector(sel), producer.WithLinger(time.Millisecond, 32<<10))
					for i := range 12 {
						key := fmt.Sprint("key", i)
						require.NoError(t, sendIt(with, keyed(key)))
						require.NoError(t, sendIt(lingering, keyed(key)))
						require.NoError(t, sendIt(via, keyed(key), producer.Via(sel)))
					}
					synctest.Wait()
					stored := 0
					for broker, s := range brokers {
						for _, m := range s.got() {
							stored++
							require.Equal(t, fnvQueue(m.props[wire.PropShardingKey], order), rocketmq.Queue{Topic: "orders", Broker: broker, ID: int(m.queue)})
						}
					}
					require.GreaterOrEqual(t, stored, 36)
				})
			})
		}
	}
}

func TestRouteOrderOfQueues(t *testing.T) {
	for order, sel := range routeOrders {
		synctest.Test(t, func(t *testing.T) {
			c, _ := unsortedCluster(t, "orders")
			p := c.producer(producer.WithSelector(sel))
			queues, err := p.Queues(t.Context(), "orders")
			require.NoError(t, err)
			require.Equal(t, queuesOf(order), queues)
			for i := range 12 {
				key := fmt.Sprint("key", i)
				require.Equal(t, fnvQueue(key, order).Broker, send.Of(p).BrokerOf(keyed(key)))
			}
		})
	}
}

func TestRouteOrderOfTopicToBeCreated(t *testing.T) {
	for order, sel := range routeOrders {
		synctest.Test(t, func(t *testing.T) {
			c, _ := unsortedCluster(t, wire.TopicDefault)
			queues, err := c.producer(producer.WithSelector(sel), producer.WithAutoCreate(2)).Queues(t.Context(), "orders")
			require.NoError(t, err)
			require.Equal(t, queuesOf(order), queues)
		})
	}
}

func TestRouteOrderYieldsToOrderConfiguration(t *testing.T) {
	for _, sel := range routeOrders {
		synctest.Test(t, func(t *testing.T) {
			c, _ := unsortedCluster(t, "orders")
			d := c.topics["orders"]
			d.OrderTopicConf = "c:2;a:2;b:2"
			c.topics["orders"] = d
			queues, err := c.producer(producer.WithSelector(sel)).Queues(t.Context(), "orders")
			require.NoError(t, err)
			require.Equal(t, queuesOf("cab"), queues)
		})
	}
}

// While broker c elects a master, the keys of the other brokers stay where they are, even if the
// name server has another order by then.
func TestRouteOrderDuringElection(t *testing.T) {
	for order, sel := range routeOrders {
		synctest.Test(t, func(t *testing.T) {
			c, _ := unsortedCluster(t, "orders")
			c.topics["orders"].Brokers[1].Addrs[1] = "c:1"
			c.broker("c:1")
			cl := c.client()
			p, err := producer.New(cl, producer.WithSelector(sel))
			require.NoError(t, err)
			_, err = p.Queues(t.Context(), "orders")
			require.NoError(t, err)

			c.topic("orders", 2, "c=", "a=a:0", "b=b:0")
			c.topics["orders"].Brokers[0].Addrs[1] = "c:1"
			route, err := bridge.Of(cl).Runtime.FetchRoute(t.Context(), "orders")
			require.NoError(t, err)
			require.Equal(t, []string{"c"}, route.Masterless)
			for i := range 12 {
				key := fmt.Sprint("key", i)
				if want := fnvQueue(key, order); want.Broker != "c" {
					res, err := p.Send(t.Context(), keyed(key))
					require.NoError(t, err)
					require.Equal(t, want, res.Queue)
				}
			}
		})
	}
}

func TestRouteOrderMisused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := unsortedCluster(t, "orders")
		p, inner := c.producer(), routeOrders["bca"]
		for _, nested := range []selector.QueueSelector{selector.QueueFunc(inner.Select), struct{ selector.QueueSelector }{inner}, selector.InRouteOrder(inner)} {
			_, err := p.Send(t.Context(), keyed("k"), producer.Via(nested))
			require.ErrorContains(t, err, "directly to producer.WithSelector or producer.Via")
		}
		_, err := p.Send(t.Context(), keyed("k"), producer.Via(selector.InReverseRouteOrder(nil)))
		require.ErrorContains(t, err, "is nil")
	})
}
