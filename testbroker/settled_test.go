package testbroker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestWaitSettledOverGRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 1))
		client := cluster.Client(t, grpcmq.Only())
		var handled atomic.Bool
		c, err := consumer.NewPush(client, "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(20 * time.Second)
			handled.Store(true)
			return nil
		})))
		require.NoError(t, err)
		cluster.Run(t, c)
		p, err := producer.New(client)
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
		require.NoError(t, err)

		soon, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.ErrorContains(t, cluster.WaitSettled(soon), "group G has not finished")
		require.NoError(t, cluster.WaitSettled(t.Context()))
		require.True(t, handled.Load())
	})
}

func TestAdvanceLeavesAQueueThatKeepsFailing(t *testing.T) {
	cluster := testbroker.New(t, testbroker.ManualClock(time.Time{}), testbroker.Topic("T", 1))
	client := cluster.Client(t)
	var calls atomic.Int32
	c, err := consumer.NewOrdered(client, "G", consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		calls.Add(1)
		return errors.New("always")
	})))
	require.NoError(t, err)
	cluster.Run(t, c)
	p, err := producer.New(client)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
	require.NoError(t, err)
	cluster.Advance(time.Hour)
	require.Less(t, calls.Load(), int32(5))
}
