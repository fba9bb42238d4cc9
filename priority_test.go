package rocketmq_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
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
}

// A view has no priority if brokers would ignore the property.
func TestPriorityOfView(t *testing.T) {
	for value, want := range map[string]string{"": "none", "0": "0", "7": "7", "-1": "none", "high": "none", "2147483648": "none"} {
		v := rocketmq.MessageView{Properties: rocketmq.NewProperties(map[string]string{wire.PropPriority: value})}
		require.Equal(t, want, v.Priority().String(), value)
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
