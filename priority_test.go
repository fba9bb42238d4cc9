package rocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestInvalidPriorities(t *testing.T) {
	zero := rocketmq.PriorityLevel(0)
	for want, m := range map[string]rocketmq.Message{
		"not in the range": {Priority: rocketmq.PriorityLevel(-1)},
		"sharding key":     {Priority: zero, ShardingKey: "k"},
		"delay":            {Priority: zero, Delay: rocketmq.DelayLevel(1)},
		"reply":            {Priority: zero, ReplyTo: &rocketmq.ReplyTo{Client: "c", CorrelationID: "1"}},
	} {
		m.Topic, m.Body = "T", []byte("x")
		require.ErrorIs(t, m.Validate(), rocketmq.ErrInvalidMessage, want)
		require.ErrorContains(t, m.Validate(), want)
	}

	c := testbroker.New(t, testbroker.Topic("T", 1))
	p, err := txn.NewProducer(c.Client(t), "G", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
	require.NoError(t, err)
	_, err = p.Begin(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x"), Priority: zero})
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	require.ErrorContains(t, err, "priority")
}

// A view has no priority if brokers would ignore the property.
func TestPriorityOfView(t *testing.T) {
	for value, want := range map[string]string{"": "none", "0": "0", "7": "7", "-1": "none", "high": "none", "2147483648": "none"} {
		v := rocketmq.MessageView{Properties: rocketmq.NewProperties(map[string]string{wire.PropPriority: value})}
		require.Equal(t, want, v.Priority().String(), value)
	}
}

// Brokers ignore priorities inside a batch, so no way to send may put them there.
func TestPriorityChoosesTheQueue(t *testing.T) {
	async := func(t *testing.T, p *producer.Producer, ms []*rocketmq.Message) {
		for _, m := range ms {
			p.SendAsync(t.Context(), m, func(_ rocketmq.SendResult, err error) {
				if err != nil {
					t.Error(err)
				}
			})
		}
		require.NoError(t, p.Flush(t.Context()))
	}
	for name, way := range map[string]struct {
		option producer.Option
		send   func(*testing.T, *producer.Producer, []*rocketmq.Message)
	}{
		"automatic batches": {nil, async},
		"linger":            {producer.WithLinger(time.Second, 1<<20), async},
		"batch": {nil, func(t *testing.T, p *producer.Producer, ms []*rocketmq.Message) {
			results, err := p.SendBatch(t.Context(), ms)
			require.NoError(t, err)
			for i, r := range results {
				require.Equal(t, min(i%6, 3), r.Queue.ID)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := testbroker.New(t, testbroker.TypedTopic("T", 4, testbroker.TypePriority))
			var ms []*rocketmq.Message
			for i := range 120 {
				ms = append(ms, &rocketmq.Message{Topic: "T", Body: fmt.Append(nil, i%6), Priority: rocketmq.PriorityLevel(i % 6)})
			}
			way.send(t, must(producer.New(c.Client(t), way.option)), ms)
			stored := c.Messages("T")
			require.GreaterOrEqual(t, len(stored), len(ms))
			for _, m := range stored {
				level, _ := m.Priority().Level()
				require.Equal(t, string(m.Body), m.Priority().String())
				require.Equal(t, min(level, 3), m.Queue.ID)
			}
		})
	}
}

// A forwarded message keeps its priority, can get another one, and can still be delayed.
func TestForwardedPriority(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("T", 4))
	p := must(producer.New(c.Client(t)))
	must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x"), Priority: rocketmq.PriorityLevel(2)}))
	m := c.Messages("T")[0].Message()
	require.Equal(t, 2, must(p.Send(t.Context(), m)).Queue.ID)
	m.Priority = rocketmq.PriorityLevel(0)
	require.Equal(t, 0, must(p.Send(t.Context(), m)).Queue.ID)
	require.Equal(t, m.Priority, c.Messages("T")[0].Priority())
	m.Priority, m.Delay = rocketmq.Priority{}, rocketmq.DelayLevel(1)
	require.NoError(t, m.Validate())
}

func TestPriorityBehindProxy(t *testing.T) {
	c := testbroker.New(t, testbroker.Proxy(), testbroker.TypedTopic("T", 4, testbroker.TypePriority))
	p := must(producer.New(c.Client(t)))
	m := &rocketmq.Message{Topic: "T", Body: []byte("x")}
	_, err := p.Send(t.Context(), m)
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	m.Priority = rocketmq.PriorityLevel(3)
	require.Equal(t, 3, must(p.Send(t.Context(), m)).Queue.ID)
}
