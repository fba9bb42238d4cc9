package txn_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestSendValue(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("T", 1))
	calls := 0
	local := func(context.Context, txn.Tx) (txn.State, error) { calls++; return txn.Commit, nil }
	check := func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }
	plain := must(txn.NewProducer(c.Client(t), "G", check))
	custom := must(txn.NewProducer(c.Client(t), "G", check,
		txn.WithProducer(producer.WithMarshal(func(v any) ([]byte, error) { return fmt.Append(nil, v), nil }))))

	m := &rocketmq.Message{Topic: "T"}
	must(plain.SendValue(t.Context(), m, []int{1, 2}, local))
	must(custom.SendValue(t.Context(), m, []int{1, 2}, local))
	require.Nil(t, m.Body)
	stored := c.Messages("T")
	require.Len(t, stored, 2)
	require.Equal(t, "[1,2]", string(stored[0].Body))
	require.Equal(t, "[1 2]", string(stored[1].Body))

	invalid := func(_ txn.Result, err error) { require.ErrorIs(t, err, rocketmq.ErrInvalidMessage) }
	invalid(plain.SendValue(t.Context(), m, func() {}, local))
	invalid(plain.SendValue(t.Context(), nil, 1, local))
	invalid(plain.SendValue(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}, 1, local))
	require.Equal(t, 2, calls)
}
