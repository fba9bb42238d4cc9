package admin_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// Apache's broker would append its own dead letter of that message to the lite topic.
func TestSkipCopiesTheFirstMessageOfALiteTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.TypedTopic("chats", 1, testbroker.TypeLite))
		a, p, ctx := admin.New(c.Client(t)), must(producer.New(c.Client(t))), t.Context()
		first := must(p.Send(ctx, &rocketmq.Message{Topic: "chats", LiteTopic: "a", Body: []byte("0")}))
		must(a.ResetOffset(ctx, "audit", "chats", rocketmq.Earliest()))
		c.On(testbroker.Op(wire.ReqConsumerSendMsgBack)).Optional().Reply(rocketmq.CodeNoPermission, "the broker must not copy it")

		require.Equal(t, first.MessageID, must(a.SkipMessage(ctx, "audit", first.Queue, 0)).ID)
		dead := c.DeadLetters("audit")
		require.Equal(t, "0", bodies(dead))
		require.Equal(t, first.MessageID, dead[0].ID)
		require.Empty(t, dead[0].Properties.Get(wire.PropInnerMultiDispatch))
		require.Zero(t, must(a.Lag(ctx, "audit")).Total())
	})
}

func TestWaitingLitePollDoesNotRecreateItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.TypedTopic("chats", 1, testbroker.TypeLite), testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "g", LiteParent: "chats"}}}))
		a, ctx := admin.New(c.Client(t)), t.Context()
		each := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
		member := must(consumer.NewStreams(c.Client(t), "g", consumer.Subscribe("chats", selector.All(), each)))
		ended := make(chan error, 1)
		go func() { ended <- member.Run(ctx) }()
		require.NoError(t, member.Follow(ctx, "a"))
		synctest.Wait()
		require.NoError(t, member.Close(ctx))
		require.NoError(t, <-ended)
		require.NoError(t, a.SetGroup(ctx, admin.GroupConfig{Name: "g", LiteParent: new("")}))
		require.NoError(t, a.DeleteGroup(ctx, "g"))
		time.Sleep(time.Minute) // the poll that the member has left behind expires
		require.ErrorIs(t, errOf(a.Group(ctx, "g")), rocketmq.ErrNotFound)
	})
}
