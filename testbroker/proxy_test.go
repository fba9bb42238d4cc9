package testbroker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// behindProxy runs f in virtual time, with the topic orders and a connection to the proxy.
func behindProxy(t *testing.T, f func(*testing.T, *testbroker.Cluster, *rawConn), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("orders", 1))...)
		f(t, c, dialRaw(t, c, "proxy", nil))
	})
}

func sendOrder(broker string, properties ...string) *wire.Command {
	return sendRequest("shop", broker, "orders", "order", properties...)
}

func TestProxyIsTheOnlyAddressThatClientsLearn(t *testing.T) {
	c := testbroker.New(t, testbroker.Proxy(), testbroker.Brokers(2), testbroker.Replicas(1), testbroker.NameServers(2),
		testbroker.TLS(), testbroker.Topic("orders", 1))
	addr, conn := c.Addr("proxy"), dialRaw(t, c, "proxy", nil)
	require.Equal(t, []string{addr}, c.NameServers())
	f := conn.ok(routeRequest("orders"))
	require.True(t, wire.FromProxy(f))
	route, err := wire.DecodeRouteData(f.Body)
	require.NoError(t, err)
	require.Len(t, route.Brokers, 2)
	for _, b := range route.Brokers {
		require.Equal(t, map[int64]string{0: addr, 1: addr}, b.Addrs)
	}
	require.True(t, wire.FromProxy(conn.ask(wire.RespTopicNotExist, routeRequest("later"))))
	c.CreateTopic("later", 1)
	conn.ok(routeRequest("later"))
	send(t, newProducer(t, c), "orders", "order", 4)
	require.Len(t, c.Messages("orders"), 4)
}

func TestProxyForwardsByBrokerName(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		require.Equal(t, "false", conn.ok(sendOrder("broker-b")).Text(wire.PropTraceOn))
		require.Len(t, c.MessagesOn("broker-b", "orders"), 1)
		conn.ask(wire.RespVersionNotSupported, sendOrder(""))
		conn.ask(wire.RespVersionNotSupported, request(wire.ReqGetMaxOffset, fields{"topic": "orders", "queueId": "0"}))
		conn.unanswered(sendOrder("broker-z"))

		locks := c.On(testbroker.LockQueues).Server("broker-b").Observe(func(*testbroker.Call) {})
		conn.ok(lockRequest("billing", "one", wire.MessageQueue{Topic: "orders", Broker: "broker-b"}, wire.MessageQueue{Topic: "orders", Broker: "broker-a"}))
		require.Equal(t, 1, locks.Hits())
		conn.ask(wire.RespSystemError, lockRequest("billing", "one"))
	}, testbroker.Brokers(2))
}

func TestProxyLacksRequests(t *testing.T) {
	behindProxy(t, func(t *testing.T, _ *testbroker.Cluster, conn *rawConn) {
		for _, code := range []int32{wire.ReqGetBrokerClusterInfo, wire.ReqGetEarliestMsgStoretime, wire.ReqSendReplyMessageV2, wire.ReqQueryAssignment} {
			require.Zero(t, conn.ask(wire.RespRequestCodeNotSupported, request(code, nil)).NumFields())
		}
		conn.ask(wire.RespSystemError, queueRequest(wire.ReqPopMessage, "billing", "orders", "0"))
		conn.unanswered(queueRequest(wire.ReqAckMessage, "billing", "orders", "0"))
		conn.unanswered(queueRequest(wire.ReqChangeMessageInvisibletime, "billing", "orders", "0"))
	})
}

func TestProxyChecksMessageTypes(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		messages := map[testbroker.TopicType][]string{
			testbroker.TypeNormal:      nil,
			testbroker.TypeFIFO:        {wire.PropShardingKey, "k"},
			testbroker.TypeDelay:       {wire.PropShardingKey, "k", wire.PropDelay, "1"},
			testbroker.TypeTransaction: {wire.PropTranMsg, "true", wire.PropProducerGroup, "shop"},
		}
		for typ := range messages {
			c.CreateTypedTopic(string(typ), 1, typ)
			c.CreateTopic(string(typ), 2) // keeps the type
		}
		for actual, properties := range messages {
			conn.ok(sendRequest("shop", "broker-a", "mixed", "x", properties...))
			for expected := range messages {
				cmd := sendRequest("shop", "broker-a", string(expected), "x", properties...)
				if expected == actual {
					conn.ok(cmd)
					continue
				}
				require.EqualValues(t, "TopicMessageType validate failed, the expected type is "+expected+", but actual type is "+actual,
					conn.ask(wire.RespMessageIllegal, cmd).Remark)
			}
		}
		conn.ok(sendOrder("broker-a"))
		conn.ask(wire.RespMessageIllegal, sendOrder("broker-a", wire.PropShardingKey, "k"))
		conn.ok(sendRequest("shop", "broker-a", "%RETRY%billing", "x", wire.PropShardingKey, "k"))
		conn.ask(wire.RespMessageIllegal, request(wire.ReqRecallMessage, fields{"topic": "orders", "bname": "broker-a"}))
		require.Contains(t, string(conn.ask(wire.RespMessageIllegal, sendRequest("shop", "broker-a", "missing", "x")).Remark), "UNSPECIFIED")
	}, testbroker.TypedTopic("mixed", 1, testbroker.TypeMixed))
}

func TestProxyKeepsMembersToItself(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, one *rawConn) {
		list := request(wire.ReqGetConsumerListByGroup, fields{"consumerGroup": "billing"})
		one.ask(wire.RespSystemError, list)
		one.ask(wire.RespConsumerNotOnline, request(wire.ReqGetConsumerConnectionList, fields{"consumerGroup": "billing"}))
		two := dialRaw(t, c, "proxy", nil)
		one.ok(consumerHeartbeat("one", "billing", "orders", "*", 1))
		two.ok(consumerHeartbeat("two", "billing", "orders", "*", 1))
		require.JSONEq(t, `{"consumerIdList":["one","two"]}`, string(one.ok(list).Body))
		require.Len(t, c.Members("billing"), 2)
		require.Equal(t, []string{"billing"}, c.Groups())

		one.ask(wire.RespTopicNotExist, routeRequest("%RETRY%billing"))
		commit := queueRequest(wire.ReqUpdateConsumerOffset, "billing", "orders", "0")
		one.ask(wire.RespSubscriptionGroupNotExist, commit)
		one.ask(wire.RespPullNotFound, pullRequest("billing", "orders", 0)) // creates the group
		one.ok(commit)

		two.ok(request(wire.ReqUnregisterClient, fields{"clientID": "two", "consumerGroup": "billing"}))
		require.JSONEq(t, `{"consumerIdList":["one"]}`, string(one.ok(list).Body))
		synctest.Wait()
		require.Empty(t, one.pushed, "members are not notified")
	})
}

func TestProxyAddsTheSubscriptionWithTheHighestVersionToPulls(t *testing.T) {
	behindProxy(t, func(t *testing.T, _ *testbroker.Cluster, conn *rawConn) {
		conn.ok(sendOrder("broker-a", wire.PropTags, "b"))
		conn.ask(wire.RespSubscriptionNotLatest, pullRequest("billing", "orders", 0))
		conn.ok(consumerHeartbeat("one", "billing", "orders", "a", 5))
		conn.ask(wire.RespSubscriptionNotExist, pullRequest("billing", "other", 0))
		conn.ok(consumerHeartbeat("one", "billing", "orders", "b", 4))
		conn.ask(wire.RespPullRetryImmediately, pullRequest("billing", "orders", 0))
		conn.ok(pullRequest("billing", "orders", wire.PullSubscription))
		conn.ok(consumerHeartbeat("one", "billing", "orders", "b", 6))
		require.NotEmpty(t, conn.ok(pullRequest("billing", "orders", 0)).Body)
	})
}

func TestWaitIdleKnowsTheMembersAtTheProxy(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		conn.ok(sendOrder("broker-a"))
		conn.ok(consumerHeartbeat("one", "billing", "orders", "*", 1))
		conn.ok(pullRequest("billing", "orders", 0))
		c.Restart("proxy")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, c.WaitIdle(ctx), "billing has not finished 1 messages")
		require.NoError(t, dialRaw(t, c, "proxy", nil).CallOneway(queueRequest(wire.ReqUpdateConsumerOffset, "billing", "orders", "1")))
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Zero(t, c.Lag("billing", "orders"))
	})
}

func TestClusterFollowsAConsumerBehindTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), knob.Reorder(), testbroker.Strict(),
			testbroker.ManualClock(time.Time{}), testbroker.Brokers(2), testbroker.Topic("orders", 2))
		shop, warehouse := newShop(t, c), newWarehouse(t, c)
		require.NoError(t, shop.Order(t.Context(), "1"))
		require.NoError(t, c.WaitConsumed(t.Context(), "warehouse", "orders", 1))

		for _, server := range []string{"broker-a", "proxy"} {
			c.Kill(server)
			c.Restart(server)
			require.NoError(t, shop.Order(t.Context(), server))
			require.NoError(t, c.WaitIdle(t.Context()))
			require.Contains(t, warehouse.Shipped(), server)
		}

		warehouse.Close(true)
		require.NoError(t, shop.Order(t.Context(), "2"))
		c.Advance(5 * time.Hour)
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Len(t, c.DeadLetters("warehouse"), 1)
		require.Zero(t, c.Lag("warehouse", "orders"))
	})
}

func TestProxyEndsTransactionsOnlyAfterACheck(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		conn.ok(producerHeartbeat("one", "shop"))
		half := conn.ok(sendRequest("shop", "broker-a", "payments", "x", wire.PropTranMsg, "true", wire.PropProducerGroup, "shop", wire.PropUniqKey, "ID1"))
		_, phy, err := wire.ParseOffsetMsgID(half.Text("msgId"))
		require.NoError(t, err)
		commit := &wire.Command{Code: wire.ReqEndTransaction, Ext: &wire.EndTransactionRequest{
			Group: "shop", CommitLogOffset: phy, CommitOrRollback: wire.SysTranCommit, MsgID: "ID1", TransactionID: "ID1", BrokerName: "broker-a",
		}}
		conn.ok(commit)
		synctest.Wait()
		require.Equal(t, 1, c.Undecided())

		require.Equal(t, 1, c.CheckTransactions())
		check := <-conn.pushed
		require.False(t, check.IsOneway())
		require.Equal(t, []string{"payments", "ID1", ""}, []string{check.Text("topic"), check.Text("transactionId"), check.Text("bname")})
		conn.ok(commit)
		synctest.Wait()
		require.Len(t, c.Messages("payments"), 1)
	}, testbroker.TypedTopic("payments", 1, testbroker.TypeTransaction), testbroker.ManualClock(time.Time{}))
}

func TestProxyGetsNoChecksForAGroupThatHasNotSentThroughIt(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		half := sendRequest("shop", "broker-a", "payments", "x", wire.PropTranMsg, "true", wire.PropProducerGroup, "shop")
		conn.ok(producerHeartbeat("one", "shop"))
		conn.ok(half)
		c.Restart("proxy")
		conn = dialRaw(t, c, "proxy", nil)
		conn.ok(producerHeartbeat("one", "shop"))
		time.Sleep(time.Minute)
		require.Empty(t, conn.pushed)
		conn.ok(half)
		require.Equal(t, wire.ReqCheckTransactionState, (<-conn.pushed).Code)
	}, testbroker.TypedTopic("payments", 1, testbroker.TypeTransaction))
}

func TestProxyWithABrokerThatIsDown(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		conn.ok(sendOrder("broker-a"))
		c.Kill("broker-a")
		conn.ok(routeRequest("orders")) // cached
		conn.unanswered(sendOrder("broker-a"))
		conn.ask(wire.RespTopicNotExist, routeRequest("orders"))
		conn.ask(wire.RespMessageIllegal, sendOrder("broker-a"))
		c.Restart("broker-a")
		conn.ok(sendOrder("broker-a"))

		c.Kill("namesrv-0")
		time.Sleep(time.Minute)
		conn.ok(sendOrder("broker-a"))
		require.Len(t, c.Messages("orders"), 3)
	})
}

func TestProxyDoesNotUseSlaves(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		pull := pullRequest("billing", "orders", wire.PullSubscription)
		conn.ok(sendOrder("broker-a"))
		require.NoError(t, c.WaitReplicated(t.Context()))
		c.Kill("broker-a")
		conn.unanswered(pull)
		require.True(t, wire.FromProxy(conn.ask(wire.RespRequestCodeNotSupported, pull)))
		c.Failover("broker-a")
		time.Sleep(2 * time.Second)
		conn.ok(pull)
	}, testbroker.Replicas(1))
}

func TestProxyFollowsAnElectedLeader(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		conn.ok(sendOrder("broker-a"))
		c.Handover("broker-a")
		time.Sleep(2 * time.Second)
		conn.ok(sendOrder("broker-a"))
	}, testbroker.Elected(3))
}

func TestRulesSeeEachRequestOnceBehindTheProxy(t *testing.T) {
	behindProxy(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		seen := make(chan string, 100)
		all := c.On().Where(func(c *testbroker.Call) bool { return c.Op != testbroker.RegisterBroker }).
			Observe(func(c *testbroker.Call) { seen <- c.Op.String() + " " + c.Server })
		conn.ok(routeRequest("orders"))
		conn.ok(sendOrder("broker-a"))
		all.Remove()
		require.Len(t, seen, 2)
		require.Equal(t, []string{"GET_ROUTEINFO_BY_TOPIC proxy", "SEND_MESSAGE broker-a"}, []string{<-seen, <-seen})

		c.On(testbroker.SendMessage).Server("proxy").Reply(rocketmq.CodeSystemBusy, "busy")
		require.True(t, wire.FromProxy(conn.ask(wire.RespSystemBusy, sendOrder("broker-a"))))
	})
}

func TestStrictBehindTheProxyReportsOnlyClients(t *testing.T) {
	c, err := testbroker.Start(t.Context(), testbroker.Proxy(), testbroker.Strict(), testbroker.Topic("orders", 1))
	require.NoError(t, err)
	conn := dialRaw(t, c, "proxy", nil)
	conn.ok(sendOrder("broker-a"))
	conn.ask(wire.RespRequestCodeNotSupported, request(wire.ReqGetBrokerClusterInfo, nil))
	conn.ask(wire.RespTopicNotExist, routeRequest("oders"))
	conn.Close(context.Canceled)
	require.EqualError(t, c.Close(t.Context()), `strict: the topic "oders" does not exist; create it with the option Topic, or fix the spelling`)
}

func TestOptionsOfTheProxyAreChecked(t *testing.T) {
	_, err := testbroker.Start(t.Context(), testbroker.Proxy(), testbroker.AutoCreate(true), testbroker.TypedTopic("orders", 1, "fifo"))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "Proxy() and AutoCreate(true)")
	require.ErrorContains(t, err, `TypedTopic("orders", 1, "fifo"): unknown type`)
}
