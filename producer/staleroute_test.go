package producer_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// These are the answers of Apache's brokers that mean that the route is old.
func TestAnswersThatRefreshTheRoute(t *testing.T) {
	for name, answer := range map[string]struct {
		code   int32
		remark string
	}{
		"former master":   {wire.RespSystemBusy, "[REJECTREQUEST]system busy, start flow control for a while"},
		"fewer queues":    {wire.RespInvalidParameter, "request queueId[1] is illegal, TopicConfig [topicName=orders] Producer: /10.0.0.7:4711"},
		"the same in 4.9": {wire.RespSystemError, "request queueId[1] is illegal, TopicConfig [topicName=orders] Producer: /10.0.0.7:4711"},
		"queue has moved": {wire.RespNotLeaderForQueue, "orders-1 does not exit in request process of current broker a"},
	} {
		for way, send := range sendWays {
			if way == "SendOneway" {
				continue
			}
			t.Run(name+", "+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t)
					c.group("orders", map[int64]string{0: "a:1", 1: "a:3"})
					old, p := c.broker("a:1"), c.producer()
					old.answerBatches(wire.RespSuccess)
					require.NoError(t, send(t.Context(), p))
					for _, code := range []int32{wire.ReqSendMessageV2, wire.ReqSendBatchMessage} {
						old.on(code, func(q *remoting.Request) { q.Reply(answer.code, answer.remark, nil, nil) })
					}
					c.broker("a:2").answerBatches(wire.RespSuccess)
					time.AfterFunc(500*time.Millisecond, func() { c.group("orders", map[int64]string{0: "a:2", 1: "a:1"}) })
					require.NoError(t, send(t.Context(), p))
				})
			})
		}
	}
}

func TestStaticTopicKeepsTheQueuesOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		brokers := []*server{c.broker("a:1"), c.broker("b:1")}
		place := func(epoch int64, ids ...[]int32) {
			c.topic("orders", 4, "a=a:1", "b=b:1")
			c.mu.Lock()
			defer c.mu.Unlock()
			d := c.topics["orders"]
			for i, s := range brokers {
				name := d.Brokers[i].BrokerName
				d.Static = append(d.Static, wire.QueueMapping{BrokerName: name, Scope: "__global__", Total: 4, Epoch: epoch, QueueIDs: ids[i]})
				s.on(wire.ReqSendMessageV2, func(q *remoting.Request) {
					code := wire.RespNotLeaderForQueue
					for _, id := range ids[i] {
						if q.Frame().Text("e") == fmt.Sprint(id) {
							code = wire.RespSuccess
						}
					}
					s.store(q, code, "")
				})
			}
			c.topics["orders"] = d
		}
		p := c.producer()
		queues := func() (all []rocketmq.Queue) {
			for key := range 8 {
				res, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x"), ShardingKey: fmt.Sprint(key)})
				require.NoError(t, err)
				all = append(all, res.Queue)
			}
			return all
		}
		place(1, []int32{0, 2}, []int32{1, 3})
		before := queues()
		require.Len(t, brokers[0].got(), 4)
		require.Len(t, brokers[1].got(), 4)
		place(2, []int32{1}, []int32{0, 2, 3})
		require.Equal(t, before, queues())
	})
}

func TestLightQueueHasNoRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := newCluster(t).producer().Queues(t.Context(), "%LMQ%device-7")
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	})
}

// All brokers have the address of the proxy, so it is their names that are avoided.
func TestOneBrokerBehindTheProxyIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Brokers(2), testbroker.Topic("orders", 2))
		p := clusterProducer(t, c, producer.WithTimeout(10*time.Second), producer.WithAttemptTimeout(time.Second))
		_, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		c.Freeze("broker-b")
		began := time.Now()
		for range 100 {
			res, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			require.Equal(t, "broker-a", res.Queue.Broker)
		}
		require.Less(t, time.Since(began), 5*time.Second)
		c.Thaw("broker-b")
	})
}
