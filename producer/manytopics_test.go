package producer_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const farTrip = 20 * time.Millisecond

// manyTopics is a cluster whose sends take farTrip, and a producer that has used each topic at each broker.
type manyTopics struct {
	*testbroker.Cluster
	p        *producer.Producer
	topics   []string
	requests atomic.Int32
}

// newManyTopics gives each topic 8 queues in all.
func newManyTopics(t *testing.T, topics, brokers int) *manyTopics {
	c := new(manyTopics)
	opts := []testbroker.Option{testbroker.Virtual(), testbroker.Brokers(brokers)}
	for i := range topics {
		c.topics = append(c.topics, fmt.Sprint("topic-", i))
		opts = append(opts, testbroker.Topic(c.topics[i], 8/brokers))
	}
	c.Cluster = testbroker.New(t, opts...)
	sendsAndBatches(c.Cluster).Delay(farTrip)
	var err error
	c.p, err = producer.New(c.Client(t))
	require.NoError(t, err)
	for _, topic := range c.topics {
		queues, err := c.p.Queues(t.Context(), topic)
		require.NoError(t, err)
		for _, q := range slices.CompactFunc(queues, func(a, b rocketmq.Queue) bool { return a.Broker == b.Broker }) {
			c.p.SendAsync(t.Context(), message(topic), func(_ rocketmq.SendResult, err error) {
				if err != nil {
					t.Error(err)
				}
			}, producer.To(q))
		}
	}
	require.NoError(t, c.p.Flush(t.Context()))
	sendsAndBatches(c.Cluster).Observe(func(*testbroker.Call) { c.requests.Add(1) })
	return c
}

// sendInTurn sends one message to each topic in each round, and pauses between rounds. change may be nil.
// It returns the number of messages in each queue, and the longest time that a send took.
func (c *manyTopics) sendInTurn(t *testing.T, rounds int, pause time.Duration, change func(round int, m *rocketmq.Message)) (perQueue map[rocketmq.Queue]int, longest time.Duration) {
	perQueue = make(map[rocketmq.Queue]int)
	for round := range rounds {
		for _, topic := range c.topics {
			m, began := message(topic), time.Now()
			if change != nil {
				change(round, m)
			}
			c.p.SendAsync(t.Context(), m, func(res rocketmq.SendResult, err error) {
				if err != nil {
					t.Error(err)
				}
				perQueue[res.Queue]++
				longest = max(longest, time.Since(began))
			})
		}
		time.Sleep(pause)
	}
	require.NoError(t, c.p.Flush(t.Context()))
	return perQueue, longest
}

// At 50,000 messages a second, none of these queues is busy, but their broker is. Sends must then
// become batches, and no topic may wait much longer than the others.
func TestSendsToManyTopicsAreBatched(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const topics, rounds = 100, 128
		c := newManyTopics(t, topics, 1)
		_, longest := c.sendInTurn(t, rounds, 2*time.Millisecond, nil)
		require.Less(t, c.requests.Load(), int32(topics*rounds/4))
		require.LessOrEqual(t, longest, 2*farTrip+5*time.Millisecond)
	})
}

// At 5,000 messages a second the broker is not busy, so no send waits, and each takes the next queue.
func TestLightTrafficToManyTopicsDoesNotWait(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const topics, rounds = 50, 8
		c := newManyTopics(t, topics, 1)
		perQueue, longest := c.sendInTurn(t, rounds, 10*time.Millisecond, nil)
		require.Equal(t, farTrip, longest)
		require.Len(t, perQueue, topics*rounds)
	})
}

// Batches wait longer for a slow broker, but that must not give its queues more messages.
func TestSlowBrokerGetsNoMoreThanItsShare(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const topics, rounds = 20, 1024
		c := newManyTopics(t, topics, 2)
		sendsAndBatches(c.Cluster).Server("broker-b").Delay(2 * farTrip)
		perQueue, _ := c.sendInTurn(t, rounds, 500*time.Microsecond, nil)
		require.Less(t, c.requests.Load(), int32(topics*rounds/2))
		counts := slices.Sorted(maps.Values(perQueue))
		require.Len(t, counts, topics*8)
		require.InDelta(t, rounds/8, counts[0], 48)
		require.InDelta(t, rounds/8, counts[len(counts)-1], 48)
	})
}

// Messages with a key wait in the same buffers as those for any queue. Each key must keep its queue and its order.
func TestKeysKeepTheirOrderAtABusyBroker(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		const topics, rounds = 50, 120
		c := newManyTopics(t, topics, 1)
		c.sendInTurn(t, rounds, time.Millisecond, func(round int, m *rocketmq.Message) {
			m.Body = []byte(strconv.Itoa(round))
			m.ShardingKey = []string{"", "a", "", "b"}[round%4]
		})
		for _, topic := range c.topics {
			stored, last := c.Messages(topic), make(map[string]*rocketmq.MessageView)
			require.Len(t, stored, 1+rounds)
			for _, m := range stored {
				if before := last[m.ShardingKey]; before != nil && m.ShardingKey != "" {
					was, _ := strconv.Atoi(string(before.Body))
					require.Equal(t, before.Queue, m.Queue)
					require.Equal(t, strconv.Itoa(was+4), string(m.Body))
				}
				last[m.ShardingKey] = m
			}
		}
	})
}
