package consumer_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestMemberKeepsItsQueuesWhileNobodyIsListed(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		member := start(t, newPush(t, b.client(), subscribeT(func(context.Context, *rocketmq.MessageView) error { return nil })))
		b.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
			r.Reply(wire.RespSystemError, "no consumer for this group", nil, nil)
			return true
		})
		time.Sleep(time.Minute)
		require.Equal(t, 4, assigned(member))
		require.NoError(t, member.stop())
	})
}
