package consumer_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// fromEmptyTopics creates topics with 8 queues, and returns the options that read them.
func fromEmptyTopics(b *testbroker.Cluster, n int) (opts []consumer.SimpleOption) {
	for i := range n {
		name := fmt.Sprint("empty", i)
		b.CreateTopic(name, 8)
		opts = append(opts, consumer.FromTopic(name, selector.All()))
	}
	return opts
}

// A Simple asks for all routes at once, and for as many offsets as its bound allows. It does not try the empty topics first.
func TestSimpleStartsTopicsTogether(t *testing.T) {
	slow.Test(t)
	virtual(t, 8, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		s := newSimple(t, b.Client(t), append(fromEmptyTopics(b, 150), fromT)...)
		routes := b.On(testbroker.QueryRoute).Where(func(c *testbroker.Call) bool { return c.Topic != wire.TopicDefault }).Hold()
		offsets := b.On(testbroker.QueryOffset).Hold()
		var pops atomic.Int32
		b.On(testbroker.PopMessage).Observe(func(c *testbroker.Call) {
			if n, _ := c.Field("maxMsgNums"); n != "0" {
				pops.Add(1)
			}
		})
		result := make(chan error, 1)
		go func() {
			_, err := s.Receive(t.Context(), 1, time.Minute)
			result <- err
		}()
		synctest.Wait()
		require.GreaterOrEqual(t, routes.Hits(), 100)
		routes.Release()
		synctest.Wait()
		require.Equal(t, 1024, offsets.Hits())
		offsets.Release()
		require.NoError(t, <-result)
		require.EqualValues(t, 1, pops.Load())
	})
}

// A message for a topic that has been empty does not wait for the backlog of another topic.
func TestSimpleWatchesDuringBacklog(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 20, modulo(1))
		s := newSimple(t, b.Client(t), append(fromEmptyTopics(b, 1), fromT)...)
		nextTopics := func() (topics []string) {
			for range 4 {
				synctest.Wait()
				got, err := s.Receive(t.Context(), 1, time.Minute)
				require.NoError(t, err)
				topics = append(topics, got[0].Topic)
			}
			return topics
		}
		nextTopics()
		p, err := producer.New(b.Client(t))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "empty0", Body: []byte("new")})
		require.NoError(t, err)
		require.Contains(t, nextTopics(), "empty0")
	})
}

// Brokers use their revive queues in turn for the POPs of all topics. A topic that gets only the first one
// must not take the broker for one with the KV store, whose group has to be marked.
func TestSimpleTellsTheStoreByAllTopics(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("U", 1)
		newFakePop(b)
		b.on(wire.ReqPopMessage, func(r *remoting.Request) bool {
			var h wire.PopRequest
			if !b.decode(r, &h) {
				return true
			}
			res, reply := &wire.PopResponse{PopTime: time.Now().UnixMilli()}, r.Replier()
			if string(h.Topic) == "U" {
				res.ReviveQueue = 1
			}
			time.AfterFunc(time.Millisecond, func() { reply.Reply(wire.RespPollingTimeout, "NO_MESSAGE_IN_QUEUE", res, nil) })
			return true
		})
		var marks atomic.Int32
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			if string(r.Frame().Text("queueId")) == fmt.Sprint(wire.PopMarkQueue) {
				marks.Add(1)
			}
			return false
		})
		s := newSimple(t, b.client(), fromT, consumer.FromTopic("U", selector.All()))
		receiveNothing(t, s, time.Second)
		require.Zero(t, marks.Load())
	})
}

// The limit of attempts belongs to the group, so a Pop does not ask for it once for each topic.
func TestPopAsksOnceForTheLimitOfAttempts(t *testing.T) {
	asked := func(topics int) (n int) {
		virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
			var opts []consumer.PopOption
			for i := range topics {
				b.CreateTopic(fmt.Sprint("T", i), 1)
				opts = append(opts, consumer.Subscribe(fmt.Sprint("T", i), selector.All(), consumer.Each(ignore)))
			}
			requests := b.On(testbroker.Op(wire.ReqGetSubscriptiongroupConfig)).Delay(time.Millisecond)
			b.Run(t, newPop(t, b.Client(t), opts...))
			time.Sleep(time.Second)
			n = requests.Hits()
		})
		return n
	}
	require.Equal(t, asked(1), asked(10))
}
