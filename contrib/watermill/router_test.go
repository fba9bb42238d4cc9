package watermillrmq

import (
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestReceivedMessagesCanBePublished(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("in", 1), testbroker.Topic("out", 1), testbroker.Topic("poison", 1))
	pub, sub := pubSub(t, c, "g")
	msgs, err := sub.Subscribe(t.Context(), "in")
	require.NoError(t, err)
	require.NoError(t, pub.Publish("in", message.NewMessage("1", nil)))
	msg := <-msgs

	poison, err := middleware.PoisonQueue(pub, "poison")
	require.NoError(t, err)
	fail := func(*message.Message) ([]*message.Message, error) { return nil, errors.New("declined") }
	_, err = poison(middleware.Timeout(time.Minute)(fail))(msg)
	require.NoError(t, err)
	require.Len(t, c.Messages("poison"), 1)

	msg.Ack()
	require.NoError(t, pub.Publish("out", msg))
	require.Len(t, c.Messages("out"), 1)
}
