package producer_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestRelaxedValidation(t *testing.T) {
	for _, version := range []string{"4.9.7", "5.3.3"} {
		b := testbroker.New(t, testbroker.Apache(version), testbroker.Topic("T", 1))
		_, err := producer.New(b.Client(t), producer.WithGroup("order.rpc"))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)

		relaxed := b.Client(t, rocketmq.WithRelaxedValidation())
		_, err = producer.New(relaxed, producer.WithGroup("order\x01rpc"))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		p, err := producer.New(relaxed, producer.WithGroup("order.rpc"))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Tag: "without-body"})
		require.NoError(t, err, version)
	}
}
