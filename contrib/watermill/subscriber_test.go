package watermillrmq

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
)

// The consumer ends the context of the call in a rebalance, and unlocks the queue when the call returns.
func TestRevokedCallWaitsForTheAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, result := make(chan *message.Message), make(chan error, 1)
		call, revoke := context.WithCancel(t.Context())
		go func() { result <- forward(t.Context(), out, time.Second).Handle(call, []*rocketmq.MessageView{{}}) }()
		msg := <-out
		revoke()
		synctest.Wait()
		require.Error(t, msg.Context().Err())
		require.Empty(t, result)
		require.True(t, msg.Ack())
		require.NoError(t, <-result)
	})
}
