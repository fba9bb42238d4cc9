//go:build interop

package interop

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/console"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/selector"
)

// The same files configure Apache's brokers and ours. Passwords are the names with "-secret".
const plainAccounts = `accounts:
  - accessKey: operator
    secretKey: operator-secret
    admin: true
  - accessKey: application
    secretKey: application-secret
    defaultGroupPerm: SUB
    topicPerms:
      - Open=PUB|SUB
`

var accessSettings = map[string][]string{
	"4.9.7": {"aclEnable=true"},
	"5.3.3": {
		"authenticationEnabled=true", "authorizationEnabled=true",
		"authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider",
		"authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider",
		`initAuthenticationUser={"username":"operator","password":"operator-secret"}`,
		`innerClientAuthenticationCredentials={"accessKey":"brokers","secretKey":"brokers-secret"}`,
	},
}

// TestAccessControl tests ACL 1.0 with 4.9.7, and ACL 2.0 with 5.3.3.
func TestAccessControl(t *testing.T) {
	for v := range accessSettings {
		beside(t, "java "+v, runsAt(t, v, "java", before55...), func(t *testing.T) { accessOfJava(t, v) })
		beside(t, "apache "+v, runsAt(t, v, "apache", before55...), func(t *testing.T) { accessAtApache(t, v) })
	}
}

// startSecured starts rmqbroker with the access control of a version. dir is a home for JVMs.
func startSecured(t *testing.T, version, trusted string) (c *cluster, dir string) {
	dir = javaHome(t, "access-"+version)
	writeFile(t, filepath.Join(dir, "conf", "plain_acl.yml"), plainAccounts)
	writeFile(t, filepath.Join(dir, "conf", "tools.yml"), "accessKey: operator\nsecretKey: operator-secret\n")
	writeFile(t, filepath.Join(dir, "plain_acl.yml"), plainAccounts+"globalWhiteRemoteAddresses: ["+trusted+"]\n")
	conf := filepath.Join(dir, "ours.conf")
	writeFile(t, conf, strings.Join(accessSettings[version], "\n")+"\nbrokerName=ours\nbrokerClusterName=Ours\n")
	c = &cluster{name: "rmqbroker", namesrv: freeport.Addr(t), broker: freeport.Addr(t)}
	startServer(t, "rmqbroker", "rmqbroker ready", exec.Command(goBuild(t, "..", "./cmd/rmqbroker"),
		"-namesrv-listen", c.namesrv, "-listen", c.broker, "-store", filepath.Join(dir, "ours"), "-c", conf, "-topic", "Java:8"))
	return c, dir
}

func (c *cluster) clientAs(t *testing.T, user, password string) *rocketmq.Client {
	opts := []rocketmq.Option{rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(patience), rocketmq.WithLogger(slog.New(slog.DiscardHandler))}
	if user != "" {
		opts = append(opts, rocketmq.WithCredentials(rocketmq.StaticCredentials(user, password)))
	}
	cl, err := rocketmq.NewClient(opts...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = cl.Close(context.Background()) })
	return cl
}

// accessOfJava manages a user of our broker with mqadmin, and runs the Java client as that user.
func accessOfJava(t *testing.T, version string) {
	c, dir := startSecured(t, version, "")
	commands := 0
	do := func(line, want string) {
		out := mqadminIn(t, dir, version, append(strings.Fields(line), "-n", c.namesrv, "-c", "Ours")...)
		contains(t, line, out, want)
		require.NotContains(t, out, "operator-secret")
		commands++
	}
	roundTrip := func() {
		pairing("java "+version, "rmqbroker with access control", "%s", roundTripJava(t, version, c, "Java", "java", 200, "-Dacl.user=javauser"))
	}
	if version == "4.9.7" {
		do("updateAclConfig -a javauser -s javauser-secret -t Java=PUB|SUB -g java=SUB", "success")
		do("updateGlobalWhiteAddr -g 10.0.0.*", "success")
		do("getAclConfig", "Java=PUB|SUB")
		do("clusterAclConfigVersion", "plain_acl.yml")
		roundTrip()
		do("deleteAclConfig -a javauser", "success")
	} else {
		do("createUser -u javauser -p first", "success")
		do("updateUser -u javauser -p javauser-secret", "success")
		do("createAcl -s User:javauser -r Topic:Java,Group:java -a Sub -d Allow", "success")
		do("updateAcl -s User:javauser -r Topic:Java -a Pub,Sub -d Allow -i 127.0.0.0/8", "success")
		do("getUser -u javauser", "Normal")
		do("listUser", "javauser")
		do("getAcl -s User:javauser", "127.0.0.0/8")
		do("listAcl", "Group:java")
		roundTrip()
		do("deleteAcl -s User:javauser -r Topic:Java", "success")
		do("deleteUser -u javauser", "success")
	}
	_, err := admin.New(c.clientAs(t, "javauser", "javauser-secret")).User(t.Context(), "javauser")
	require.ErrorIs(t, err, rocketmq.ErrUnauthorized)
	pairing("mqadmin "+version, "rmqbroker with access control", "commands %d as expected %d", commands, commands)
}

// accessAtApache runs our clients against Apache's broker. It registers with our name server: 5.3.3 with
// its inner credentials, 4.9.7 from a trusted address.
func accessAtApache(t *testing.T, version string) {
	ours, dir := startSecured(t, version, "127.0.0.1")
	c := &cluster{name: "apache " + version, apache: true, namesrv: ours.namesrv, broker: freeport.Addr(t)}
	startApacheBroker(t, version, dir, c, filepath.Join(dir, "store"), append([]string{"mappedFileSizeCommitLog=67108864"}, slices.Concat(accessSettings[version], soonChecked, soonDecided)...)...)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	operator := admin.New(c.clientAs(t, "operator", "operator-secret"))
	for _, topic := range []string{"Open", "Closed"} {
		require.NoError(t, operator.CreateTopic(ctx, admin.TopicConfig{Name: topic, Queues: 1, Cluster: clusterName}))
	}
	want := &rocketmq.AccessError{Authenticated: true, Resource: "Topic:Closed"}
	if version == "4.9.7" {
		_, err := operator.Users(ctx)
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	} else {
		want.User = "application"
		manageUsers(t, operator)
	}
	send := func(cl *rocketmq.Client, topic string) (rocketmq.SendResult, error) {
		return admin.New(cl).Send(ctx, &rocketmq.Message{Topic: topic, Body: []byte("x")})
	}
	rejection := func(_ any, err error) (denied *rocketmq.AccessError) {
		require.ErrorAs(t, err, &denied)
		return denied
	}
	app := c.clientAs(t, "application", "application-secret")
	sent, err := send(app, "Open")
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := operator.MessageByID(ctx, "Open", sent.MessageID)
		return err == nil
	}, patience, 100*time.Millisecond)
	require.Equal(t, want, rejection(send(app, "Closed")))
	poller, err := consumer.NewLitePull(app, "G", consumer.FromTopic("Closed", selector.All()))
	require.NoError(t, err)
	require.Equal(t, want, rejection(poller.Poll(ctx)))
	for _, user := range []string{"", "stranger", "application"} {
		require.False(t, rejection(send(c.clientAs(t, user, "wrong"), "Open")).Authenticated, user)
	}
	consoleLogin(t, c)
	pairing("our clients", c.name+" with access control", "allowed requests succeed, rejections are typed")
	if version != "4.9.7" {
		simple, err := consumer.NewSimple(app, "S", consumer.FromTopic("Open", selector.All()), consumer.StartFrom(rocketmq.Earliest()))
		require.NoError(t, err)
		got, err := simple.Receive(ctx, 1, time.Minute)
		require.NoError(t, err)
		require.Equal(t, sent.MessageID, got[0].ID)
		require.NoError(t, simple.Close(ctx))
		grpcAtSecuredApache(t, c)
	}
}

// manageUsers leaves the user "application" with the permissions that it has in plainAccounts.
func manageUsers(t *testing.T, a *admin.Client) {
	ctx, app, gone := t.Context(), admin.User{Name: "application"}, admin.User{Name: "gone"}
	// Both Apache's broker and ours must give the reason.
	failsWith := func(want, err error) {
		t.Helper()
		require.ErrorIs(t, err, want)
		require.NotErrorAs(t, err, new(*rocketmq.BrokerError))
		require.NotErrorAs(t, err, new(*admin.PartialError))
	}
	require.NoError(t, a.CreateUser(ctx, app, "first"))
	failsWith(admin.ErrUserExists, a.CreateUser(ctx, app, "first"))
	require.NoError(t, a.SetPassword(ctx, app.Name, "application-secret"))
	require.NoError(t, a.CreateUser(ctx, gone, "x"))
	gone.Disabled = true
	require.NoError(t, a.UpdateUser(ctx, gone))
	users, err := a.Users(ctx)
	require.NoError(t, err)
	require.Equal(t, []admin.User{app, {Name: "brokers", Super: true}, gone, {Name: "operator", Super: true}}, users)
	require.NoError(t, a.DeleteUser(ctx, gone.Name))
	failsWith(rocketmq.ErrNotFound, a.UpdateUser(ctx, gone))

	var granted []admin.Permission
	for _, resource := range []string{"Topic:Closed", "Group:*", "Topic:Open"} {
		p := admin.Permission{User: app.Name, Resource: resource, Actions: []admin.Action{admin.ActionPub, admin.ActionSub}}
		require.NoError(t, a.Grant(ctx, p))
		granted = append(granted, p)
	}
	require.NoError(t, a.Revoke(ctx, app.Name, "Topic:Closed"))
	got, err := a.Permissions(ctx, "")
	require.NoError(t, err)
	require.Equal(t, granted[1:], got)
	_, err = a.Permissions(ctx, gone.Name)
	failsWith(rocketmq.ErrNotFound, err)
}

// consoleLogin logs in to a console that can only reach Apache's broker.
func consoleLogin(t *testing.T, c *cluster) {
	operator := admin.New(c.clientAs(t, "operator", "operator-secret"))
	require.Eventually(t, func() bool { // Apache 4.9.7 has no status in its first second
		_, err := operator.Cluster(t.Context())
		if err != nil {
			t.Log(err)
		}
		return err == nil
	}, patience, 200*time.Millisecond)
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != c.namesrv && addr != c.broker {
			addr = c.broker
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	s, err := console.Start(t.Context(), console.Config{Addr: "127.0.0.1:0", ClientOptions: []rocketmq.Option{
		rocketmq.WithNameServers(c.namesrv), rocketmq.WithDialer(dial), rocketmq.WithRequestTimeout(patience),
	}})
	require.NoError(t, err)
	defer s.Close(t.Context())
	browser := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for _, user := range []string{"operator", "application"} {
		for password, admitted := range map[string]bool{user + "-secret": true, "wrong": false} {
			resp, err := browser.PostForm(s.URL()+"/login", url.Values{"user": {user}, "password": {password}})
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, admitted, len(resp.Cookies()) > 0, "%s with %s: %s", user, password, resp.Status)
		}
	}
}
