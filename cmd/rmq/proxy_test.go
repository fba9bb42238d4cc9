package main

import (
	"crypto/tls"
	"net"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/test/grpctest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func (s shell) startProxy() (addr string) {
	next, _ := s.start("proxy --listen 127.0.0.1:0")
	_, addr, _ = strings.Cut(next(), " is at ")
	return addr
}

func TestDevAndProxyServeGRPC(t *testing.T) {
	s := newShell(t)
	s.fails(exitUsage, "dev --grpc-retry 1s,soon", "such as 10ms,1s")
	d, _ := s.startDev(freePorts)
	s.ok("topic create orders")
	for _, addr := range []string{d.GRPC, s.startProxy()} {
		for _, cfg := range []*tls.Config{nil, {InsecureSkipVerify: true}} {
			c := grpctest.New(t, addr, cfg)
			c.Want(pb.Code_OK, c.Send("orders"))
			c.ID = ""
			c.Want(pb.Code_CLIENT_ID_REQUIRED, c.Send("orders"))
		}
	}
}

func TestProxyDoesNotLendItsRights(t *testing.T) {
	s, _ := withCluster(t, testbroker.Users(testbroker.User{Name: "root", Password: "r", Super: true}, testbroker.User{Name: "ann", Password: "a"}))
	s.fails(exitDenied, "proxy", "super user")
	s.fails(exitDenied, "proxy --access-key ann --secret-key a", "super user")
	s.env["RMQ_ACCESS_KEY"], s.env["RMQ_SECRET_KEY"] = "root", "r"
	c := grpctest.New(t, s.startProxy(), nil)
	c.Want(pb.Code_UNAUTHORIZED, c.Send("orders"))
	c.User, c.Password = "ann", "a"
	require.Contains(t, c.Send("orders").Message, "ann has no permission")
	s.ok("acl grant ann Topic:orders Pub --source 127.0.0.1")
	c.Want(pb.Code_OK, c.Send("orders"))

	if runtime.GOOS == "linux" { // others have only one loopback address
		far := grpctest.New(t, s.startProxy(), nil)
		far.User, far.Password = "ann", "a"
		far.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}).DialContext
		require.Contains(t, far.Send("orders").Message, "no permission to access Topic:orders from 127.0.0.2")
	}
}

func TestApacheUsersWithAddressRulesAreOmitted(t *testing.T) {
	accounts, omitted := withoutAddressRules([]wire.UserInfo{{Name: "ann"}, {Name: "bob"}}, []wire.ACLInfo{
		{Subject: "User:ann", Policies: []wire.Policy{{Entries: []wire.PolicyEntry{{}}}}},
		{Subject: "User:bob", Policies: []wire.Policy{{Entries: []wire.PolicyEntry{{}, {SourceIPs: []string{"10.0.0.1"}}}}}},
	})
	require.Equal(t, []acl.Account{{Name: "ann"}}, accounts)
	require.Equal(t, []string{"bob"}, omitted)
}

func TestApacheUsersNeedPubForTransactionChecks(t *testing.T) {
	orders := wire.PolicyEntry{Resource: "Topic:orders", Actions: []string{"Pub"}, Decision: wire.DecisionAllow}
	var u clusterUsers
	u.policies.Store(new(policiesByUser(
		[]wire.UserInfo{{Name: "ann"}, {Name: "bob"}, {Name: "root", Type: wire.UserSuper}, {Name: "off", Type: wire.UserSuper, Status: wire.UserDisabled}},
		[]wire.ACLInfo{{Subject: "User:ann", Policies: []wire.Policy{{Entries: []wire.PolicyEntry{orders}}}}})))
	require.True(t, u.mayPublish("ann", "orders"))
	require.False(t, u.mayPublish("ann", "payments"))
	require.False(t, u.mayPublish("bob", "orders"))
	require.True(t, u.mayPublish("root", "payments"))
	require.False(t, u.mayPublish("off", "orders"))
	require.False(t, u.mayPublish("deleted", "orders"))
}

func TestProxyKeepsItsSourceOfUsers(t *testing.T) {
	root := testbroker.User{Name: "root", Password: "r", Super: true}
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Users(root))
	u := clusterUsers{admin: admin.New(c.Client(t, root.Credentials())), source: "broker-b"}
	_, err := u.findSecured(t.Context())
	require.NoError(t, err)
	require.Equal(t, "broker-b", u.source)
}
