package consumer_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The proxy accepts every heartbeat, so only the brokers' answers show that a consumer cannot work.
func TestRunFailsBehindTheProxy(t *testing.T) {
	for name, c := range map[string]struct {
		code   rocketmq.Code
		remark string
		want   error
		says   string
	}{
		"group is not created": {rocketmq.CodeGroupNotExist, "subscription group [G] does not exist", rocketmq.ErrNotFound, "does not create groups"},
		"static topic":         {rocketmq.CodeNotLeader, "T-1 does not exit in request process of current broker", rocketmq.ErrUnsupported, "static"},
	} {
		t.Run(name, func(t *testing.T) {
			eachKind(t, func(t *testing.T, newConsumer constructor) {
				synctest.Test(t, func(t *testing.T) {
					cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 2))
					cluster.On(testbroker.QueryOffset, testbroker.PullMessage).Reply(c.code, c.remark)
					err := newConsumer(t, cluster.Client(t), subscribeT(ignore)).Run(t.Context())
					require.ErrorIs(t, err, c.want)
					require.ErrorContains(t, err, c.says)
				})
			})
		})
	}
}

func TestFilterIsCheckedBehindTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 2))
		cluster.On(testbroker.PullMessage).Reply(rocketmq.CodeSystemError, "The broker does not support consumer to filter message by SQL92")
		p := newPush(t, cluster.Client(t), consumer.Subscribe("T", selector.SQL("a > 1"), consumer.Each(ignore)))
		require.ErrorContains(t, p.Run(t.Context()), "enablePropertyFilter")
	})
}

// These answers of the proxy are about a broker that is away, although their codes say otherwise.
func TestConsumerOutlastsFailuresOfTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 2))
		cluster.On(testbroker.QueryOffset).Times(4).Reply(rocketmq.CodeNotSupported, " request type 14 not supported")
		p := start(t, newPush(t, cluster.Client(t), subscribeT(ignore)))
		time.Sleep(time.Minute)
		before := len(p.Health().Queues)
		cluster.On(testbroker.ListConsumers).Reply(rocketmq.CodeSystemError, "connect to 10.0.0.3:10911 failed")
		for range 60 {
			time.Sleep(time.Second)
			require.Len(t, p.Health().Queues, before)
		}
		require.NoError(t, p.stop())
	})
}

func TestPullWhoseAnswerTheProxyDropsIsRepeatedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("T", 1))
		sendMany(t, cluster.Client(t), "T", 0, 100)
		cluster.On(testbroker.PullMessage).Server("proxy").Topic("T").Skip(2).Times(1).Drop()
		var got received
		p := start(t, newPush(t, cluster.Client(t), earliest, subscribeT(got.handle)))
		time.Sleep(6 * time.Second)
		require.Len(t, got.bodies(), 100)
		require.NoError(t, p.stop())
	})
}
