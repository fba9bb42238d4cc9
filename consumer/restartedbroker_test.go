package consumer_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker that has just restarted lists only the new member. The new member must not
// take the queues of members that another broker still lists.
func TestStartAfterBrokerRestart(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		const other = "other:10911"
		cl := b.client()
		ln, err := b.net.Listen(other)
		require.NoError(t, err)
		srv := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) {
			if r.Frame().Code != wire.ReqGetConsumerListByGroup {
				b.serve(r)
				return
			}
			list := wire.ConsumerList{IDs: []string{"10.0.0.9@1", cl.ID()}}
			r.Reply(wire.RespSuccess, "", nil, list.AppendJSON(nil))
		}})
		require.NoError(t, srv.Serve(ln))
		defer func() { _ = srv.Close(context.Background()) }()
		b.topic("T", 2)
		b.setRoute("T", routeTo(2, "b="+fakeBroker, "other="+other))
		c := start(t, newPush(t, cl, earliest, subscribeT(ignore)))
		queues := func() int {
			return len(slices.DeleteFunc(c.Health().Queues, func(q consumer.QueueHealth) bool { return q.Queue.Topic != "T" }))
		}
		require.Equal(t, 2, queues())
		time.Sleep(4 * time.Second)
		require.Equal(t, 2, queues())
		synctest.Sleep(2 * time.Second)
		require.Equal(t, 4, queues(), "the other member has not returned")
		require.NoError(t, c.stop())
	})
}
