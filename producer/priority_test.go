package producer_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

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

func TestPriorityBehindProxy(t *testing.T) {
	c := testbroker.New(t, testbroker.Proxy(), testbroker.TypedTopic("T", 4, testbroker.TypePriority))
	p := must(producer.New(c.Client(t)))
	m := &rocketmq.Message{Topic: "T", Body: []byte("x")}
	_, err := p.Send(t.Context(), m)
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	m.Priority = rocketmq.PriorityLevel(3)
	require.Equal(t, 3, must(p.Send(t.Context(), m)).Queue.ID)
}
