package admin_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestChangeAndDeleteTopic(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.CreateTopic("other%bills", 1)
		fifo := map[string]string{"message.type": "FIFO"}
		require.NoError(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: "orders", Attributes: fifo}))
		require.NoError(t, e.a.UpdateTopic(e.ctx, "orders", admin.TopicChange{WriteQueues: 1, Access: admin.ReadOnly}))
		topic := must(e.a.Topic(e.ctx, "orders"))
		require.Equal(t, admin.TopicBroker{Broker: "broker-b", ReadQueues: 2, WriteQueues: 1, Access: admin.ReadOnly, Attributes: fifo}, topic.Brokers[1])
		require.Equal(t, []admin.Topic{topic}, slices.DeleteFunc(must(e.a.Topics(e.ctx)), func(t admin.Topic) bool { return t.System }))
		route := must(e.a.Route(e.ctx, "orders"))
		require.Empty(t, route.Publish)
		require.Len(t, route.Readable, topic.Queues())

		for _, bad := range []admin.TopicChange{{WriteQueues: 3}, {ReadQueues: -1}, {Access: "rw"}, {Attributes: map[string]string{"a": "b,+c=d"}}} {
			require.ErrorIs(t, e.a.UpdateTopic(e.ctx, "orders", bad), rocketmq.ErrInvalidOption, "%+v", bad)
		}
		require.NoError(t, e.a.UpdateTopic(e.ctx, "orders", admin.TopicChange{Attributes: map[string]string{"message.type": ""}}))
		require.Empty(t, must(e.a.Topic(e.ctx, "orders")).Brokers[0].Attributes)

		require.NoError(t, e.a.DeleteTopic(e.ctx, "orders"))
		require.ErrorIs(t, errOf(e.a.Topic(e.ctx, "orders")), rocketmq.ErrTopicNotFound)

		e.On(getTopicConfig).Reply(rocketmq.CodeNotSupported, "as brokers of 4.9")
		require.ErrorIs(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: "orders", Attributes: fifo}), rocketmq.ErrUnsupported)
	})
}

func TestQueuesWithUnreadMessagesAreKept(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		shrink := admin.TopicChange{ReadQueues: 1, WriteQueues: 1}
		refused := func(why string) {
			t.Helper()
			err := e.a.UpdateTopic(e.ctx, "orders", shrink)
			require.ErrorContains(t, err, why)
			require.ErrorIs(t, err, admin.ErrUnread)
			require.Len(t, must(e.a.Route(e.ctx, "orders")).Readable, 4)
		}
		e.sendEvery(0, 4)
		refused("no group")
		c, _ := e.consume("billing", selector.All(), accept, consumer.StartFrom(rocketmq.Earliest()))
		time.Sleep(time.Minute)
		require.NoError(t, c.Close(e.ctx))
		e.sendEvery(0, 4)
		refused("billing")

		shrink.Force = true
		require.NoError(t, e.a.UpdateTopic(e.ctx, "orders", shrink))
		require.Len(t, must(e.a.Route(e.ctx, "orders")).Readable, 2)
	})
}

func TestQueuesThatWereReadAreRemoved(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 4)
		e.consume("billing", selector.All(), accept, consumer.StartFrom(rocketmq.Earliest()))
		time.Sleep(time.Minute)
		require.NoError(t, e.a.UpdateTopic(e.ctx, "orders", admin.TopicChange{ReadQueues: 1, WriteQueues: 1}))
	})
}

// Producers use their old routes for a while.
func TestQueuesReturnIfAMessageArrivesDuringTheChange(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		change := e.On(testbroker.Op(wire.ReqUpdateAndCreateTopic)).Times(2).Hold()
		result := make(chan error)
		go func() { result <- e.a.UpdateTopic(e.ctx, "orders", admin.TopicChange{ReadQueues: 1, WriteQueues: 1}) }()
		require.NoError(t, change.Wait(e.ctx, 2))
		e.sendEvery(0, 4)
		change.Release()
		require.ErrorIs(t, <-result, admin.ErrUnread)
		require.Len(t, must(e.a.Route(e.ctx, "orders")).Readable, 4)
	})
}

// Whoever reduces the queues to write relies on producers learning of it.
func TestChangeThatNoNameServerListsFails(t *testing.T) {
	for name, change := range map[string]admin.TopicChange{
		"fewer to write": {WriteQueues: 1},
		"more to read":   {ReadQueues: 3},
		"more of both":   {ReadQueues: 3, WriteQueues: 3},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				e.On(testbroker.Op(wire.ReqRegisterBroker)).Drop()
				err := e.a.UpdateTopic(e.ctx, "orders", change)
				require.ErrorIs(t, err, rocketmq.ErrTimeout)
				require.ErrorContains(t, err, "does not list it yet")
			})
		})
	}
}
