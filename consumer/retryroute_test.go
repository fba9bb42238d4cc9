package consumer_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestRetryTopicAppearsAtAnotherBroker(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("%RETRY%G", 1)
		b.setRoute("%RETRY%G", routeTo(1, "other="+fakeBroker))
		p := start(t, newPush(t, b.client(), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") })))
		b.setRoute("%RETRY%G", routeTo(1, "b="+fakeBroker, "other="+fakeBroker))
		b.put("T", 0, "fails")
		time.Sleep(3 * time.Second)
		require.Len(t, p.Health().Queues, 3)
		require.NoError(t, p.stop())
	})
}

func TestRetryTopicIsListedAfterTheFirstRebalance(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		unlisted := b.On(testbroker.QueryRoute).Topic("%RETRY%G").Reply(rocketmq.CodeTopicNotExist, "no route")
		var got received
		p := newPush(t, b.Client(t), subscribeT(got.handle))
		b.Run(t, p)
		time.Sleep(500 * time.Millisecond)
		unlisted.Remove()
		time.Sleep(5 * time.Second)
		require.Len(t, p.Health().Queues, 2)
	})
}
