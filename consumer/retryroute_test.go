package consumer_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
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
