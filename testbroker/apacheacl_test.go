package testbroker_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var (
	reader       = testbroker.User{Name: "reader", Password: "secret", Allow: map[string]string{"Topic:orders": "Sub", "Group:billing": "Sub"}}
	readerSigner = acl.Credentials{Name: reader.Name, Password: reader.Password}
)

func TestApacheACLRefusesWhatOnlyOurBrokerAllows(t *testing.T) {
	opts := []testbroker.Option{testbroker.Topic("orders", 1), testbroker.Users(reader)}
	lenient := dialRaw(t, testbroker.New(t, opts...), "broker-a", readerSigner)
	c := testbroker.New(t, append([]testbroker.Option{knob.ApacheACL()}, opts...)...)
	conn := dialRaw(t, c, "broker-a", readerSigner)
	for resource, cmd := range map[string]*wire.Command{
		"Group:billing":               queueRequest(wire.ReqGetMinOffset, "billing", "%RETRY%billing", "0"),
		"Topic:orders":                queueRequest(wire.ReqSearchOffsetByTimestamp, "billing", "orders", "0"),
		"Group:CLIENT_INNER_PRODUCER": sendRequest("CLIENT_INNER_PRODUCER", "", "%RETRY%billing", "x"),
	} {
		lenient.ok(cmd)
		require.Equal(t, "User:reader has no permission to access "+resource+" from 127.0.0.1, no matched policies.",
			string(conn.ask(wire.RespNoPermission, cmd).Remark))
	}
	conn.ok(consumerHeartbeat("one", "billing", "orders", "*", 1))
	conn.ok(sendRequest("billing", "", "%RETRY%billing", "x"))
	conn.ok(request(wire.ReqConsumerSendMsgBack, fields{"group": "billing", "offset": "0", "delayLevel": "-1"}))
	require.Len(t, c.DeadLetters("billing"), 1)

	dialRaw(t, c, "namesrv-0", nil).ok(routeRequest("orders"))
	require.Equal(t, "username cannot be null.", string(dialRaw(t, c, "broker-a", nil).ask(wire.RespNoPermission, sendOrder("")).Remark))
}

func TestApacheACLNeedsUsers(t *testing.T) {
	_, err := testbroker.Start(t.Context(), knob.ApacheACL())
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
}

func TestProxyChecksUsersEvenForRoutes(t *testing.T) {
	c := testbroker.New(t, testbroker.Proxy(), testbroker.MutualTLS(), testbroker.Topic("orders", 1), testbroker.Topic("secrets", 1), testbroker.Users(reader))
	f := dialRaw(t, c, "proxy", acl.Credentials{Name: reader.Name}).ask(wire.RespSystemError, routeRequest("orders"))
	require.Equal(t, "check signature failed.", string(f.Remark))
	require.True(t, wire.FromProxy(f))

	conn := dialRaw(t, c, "proxy", readerSigner)
	conn.ok(routeRequest("orders"))
	for _, cmd := range []*wire.Command{routeRequest("secrets"), routeRequest("%DLQ%billing"), sendOrder("broker-a")} {
		require.Contains(t, string(conn.ask(wire.RespSystemError, cmd).Remark), "has no permission to access Topic:")
	}
	conn.ok(consumerHeartbeat("one", "billing", "orders", "*", 1))
	conn.ask(wire.RespPullNotFound, pullRequest("billing", "orders", 0))
}
