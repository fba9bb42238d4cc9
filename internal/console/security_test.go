package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var (
	root   = testbroker.User{Name: "root", Password: "root-secret", Super: true}
	nobody = testbroker.User{Name: "nobody", Password: "nobody-secret"}
	// viewer has the permissions that docs/reference/CONSOLE.md recommends.
	viewer = testbroker.User{Name: "viewer", Password: "viewer-secret", Allow: map[string]string{
		"Cluster:*": "Get,List", "Topic:*": "Get,List", "Group:*": "Get,List",
	}}
)

func TestReadOnly(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	v := start(t, c, Config{})
	for _, p := range pages() {
		r := v.post(pathOf(p, "orders", "billing", "x"), "body=x&topic=orders&queues=2&from=oldest&all=1")
		if p.change == nil {
			r.has(http.StatusMethodNotAllowed)
		} else {
			r.has(http.StatusForbidden, "read-only")
		}
	}
	require.Empty(t, c.Messages("orders"))
	require.NotContains(t, v.get("/topics").shows("orders 1 0").text(), "Create topic")
}

func TestOtherSites(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	v := start(t, c, Config{Writable: true, Hosts: []string{"mq.example"}})
	for name, value := range map[string]string{"Origin": "https://evil.example", "Sec-Fetch-Site": "same-site"} {
		v.do("POST", "/topics/orders/send", "body=x", func(r *http.Request) { r.Header.Set(name, value) }).has(http.StatusForbidden)
	}
	require.Equal(t, policy, v.get("/topics/orders/send?body=x").shows().Header.Get("Content-Security-Policy"))
	v.post("/topics/orders/send", "body="+strings.Repeat("x", maxForm)).has(http.StatusBadRequest, "too large")
	require.Empty(t, c.Messages("orders"))
	for host, status := range map[string]int{"localhost:1": 200, "[::1]:80": 200, "MQ.example": 200, "evil.example": 421, "127.0.0.1.evil.example:80": 421} {
		v.do("GET", "/", "", func(r *http.Request) { r.Host = host }).has(status)
	}
	for _, to := range []string{"", "//evil.example", `/\evil.example`, "/\t/evil.example", "https://evil.example"} {
		require.Equal(t, "/", localPath(to))
	}
}

func TestHostileContent(t *testing.T) {
	const evil = `"'></textarea><evil>`
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	v := start(t, c, Config{Writable: true})
	id := send(t, c.Client(t), rocketmq.Message{Topic: "orders", Body: []byte(evil), Tag: evil, Keys: []string{evil}, Properties: map[string]string{evil: evil}}).OffsetID
	v.await("/topics/orders/messages", evil)
	fail := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(errors.New(evil)) })
	member, err := consumer.NewPush(c.Client(t), "billing", consumer.Subscribe("orders", selector.Tags(evil), fail), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	c.Run(t, member)
	v.await("/groups/billing/dead-letters", evil)
	v.await("/groups/billing/members", evil)
	query := "?" + url.Values{"q": {evil}, "topic": {evil}, "body": {evil}, "group": {evil}}.Encode()
	for _, p := range pages() {
		for _, path := range []string{pathOf(p, "orders", "billing", id), pathOf(p, evil, evil, evil)} {
			r := v.get(path + query)
			require.NotContains(t, r.html, "<evil", path)
			require.NotEqual(t, http.StatusInternalServerError, r.StatusCode, r.text())
		}
	}
	download := v.get("/topics/orders/messages/" + id + "/body")
	require.Equal(t, evil, download.html)
	require.Equal(t, "application/octet-stream", download.Header.Get("Content-Type"))
}

func TestBrokersDecide(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Users(root, viewer, nobody))
	client := c.Client(t, root.Credentials())
	id := send(t, client, order("confidential")).OffsetID
	stranger := start(t, c, Config{Writable: true, ClientOptions: []rocketmq.Option{root.Credentials()}})
	stranger.get("/topics").shows("Log in")
	asRoot, asViewer, asNobody := newVisitor(t, stranger.server), newVisitor(t, stranger.server), newVisitor(t, stranger.server)
	cookie := asRoot.login(root).shows("Overview").Request.Response.Cookies()[0]
	require.True(t, cookie.HttpOnly)
	asRoot.post("/groups/billing/reset", "topic=orders&from=oldest").shows()
	asViewer.post("/login?next=/groups", "user=viewer&password=viewer-secret").shows("Consumer groups")
	asNobody.login(nobody).has(http.StatusForbidden, "Permission denied")

	for _, p := range append(pages(), page{path: "/topics/{name}/messages/{id}/body"}) {
		path := pathOf(p, "orders", "billing", id)
		asViewer.get(path).shows()
		require.NotContains(t, asNobody.get(path).html, "confidential", path)
		stranger.get(path).shows("Log in")
	}
	require.NotContains(t, asNobody.get("/topics").html, "orders")
	require.NotContains(t, asNobody.get("/search").html, "Permission denied")
	require.NotContains(t, asNobody.get("/topics/orders/stream").html, "confidential")
	stranger.post("/topics/orders/send", "body=x").shows("Log in")
	asViewer.post("/topics/orders/send", "body=x").has(http.StatusForbidden, "Permission denied", "viewer")
	asViewer.post("/groups/billing/reset", "topic=orders&from=newest").has(http.StatusForbidden)
	require.Len(t, c.Messages("orders"), 1)

	events := asRoot.tail("")
	require.Contains(t, events.next("row"), "confidential")
	asRoot.post("/logout", "").shows("Log in")
	require.Equal(t, "The session has ended", events.next("end"))
	stranger.do("GET", "/", "", func(r *http.Request) { r.AddCookie(cookie) }).shows("Log in")

	require.NoError(t, admin.New(client).DeleteUser(t.Context(), viewer.Name))
	asViewer.get("/topics").shows("Log in")
}

func TestWrongPasswords(t *testing.T) {
	v := start(t, testbroker.New(t, testbroker.Users(root)), Config{})
	for _, name := range []string{"root", "unknown", "x has no permission to access y from z"} {
		r := v.login(testbroker.User{Name: name, Password: "guessed"}).has(http.StatusForbidden, "Wrong user or password")
		require.NotContains(t, r.html, "guessed")
	}
	for i := 0; v.login(nobody).StatusCode != http.StatusTooManyRequests; i++ {
		require.Less(t, i, 2*loginBurst)
	}
}

// Other requests prove nothing, because an account may trust the console's address.
func TestLoginNeedsThePasswordCheck(t *testing.T) {
	c := testbroker.New(t, testbroker.Users(root))
	c.On(testbroker.Op(wire.ReqAuthGetUser)).Disconnect()
	require.Error(t, checkCredentials(t.Context(), admin.New(c.Client(t)), admin.New(c.Client(t, root.Credentials())), root.Name))
}

func TestLoginWithoutMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Replicas(1), testbroker.Users(nobody))
		require.NoError(t, c.WaitReplicated(t.Context()))
		c.Kill("broker-a")
		require.NoError(t, checkCredentials(t.Context(), admin.New(c.Client(t)), admin.New(c.Client(t, nobody.Credentials())), nobody.Name))
	})
}

func TestOpenBrokerProvesNoPassword(t *testing.T) {
	guarded, open := testbroker.New(t, testbroker.Users(root)), testbroker.New(t, testbroker.Brokers(2))
	both := rocketmq.WithNameServers(guarded.NameServers()[0], open.NameServers()[0])
	guess := testbroker.User{Name: root.Name, Password: "guessed"}
	err := checkCredentials(t.Context(), admin.New(open.Client(t, both)), admin.New(open.Client(t, both, guess.Credentials())), root.Name)
	require.Equal(t, errBadLogin, err)
}

func TestEveryChangeIsLogged(t *testing.T) {
	var log logtest.Log
	limited := lograte.New(slog.NewTextHandler(&log, nil), slog.LevelInfo, slog.LevelInfo)
	v := start(t, testbroker.New(t, testbroker.Topic("orders", 1)), Config{Writable: true, Logger: slog.New(limited)})
	for range 3 {
		v.post("/topics/orders/send", "body=x").shows()
	}
	require.NoError(t, v.server.Close(t.Context()))
	limited.Close()
	require.Equal(t, 3, strings.Count(log.String(), "path=/topics/orders/send"))
}

func TestNoLoginWithoutAccessControl(t *testing.T) {
	require.NotContains(t, start(t, testbroker.New(t), Config{}).login(root).shows("Overview").html, "Log out")
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := newThrottle()
		for i := range loginBurst {
			require.True(t, th.allow(fmt.Sprintf("[2001:db8::%d]:1", i)))
		}
		const neighbour = "[2001:db8::ff]:2"
		require.False(t, th.allow(neighbour))
		require.True(t, th.allow("10.0.0.1:1"))
		time.Sleep(loginEvery)
		require.True(t, th.allow(neighbour))
		th.refund(neighbour)
		require.True(t, th.allow(neighbour))
		require.False(t, th.allow(neighbour))
		for i := range maxThrottled + 10 {
			th.allow(fmt.Sprintf("10.1.%d.%d:1", i/256, i%256))
		}
		require.Len(t, th.clearAt, maxThrottled)
	})
}

func TestSessionsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ss := &sessions{options: []rocketmq.Option{rocketmq.WithNameServers("unused")}, tasks: run.NewGroup(t.Context()), log: slog.New(slog.DiscardHandler)}
		defer ss.tasks.Stop()
		login := func(user string) *session {
			s, err := ss.connect(user, "secret")
			require.NoError(t, err)
			ss.admit(s)
			return s
		}
		ann := login("ann")
		time.Sleep(sessionLifetime - time.Second)
		require.NotNil(t, ss.find(ann.token))
		time.Sleep(2 * time.Second)
		require.Nil(t, ss.find(ann.token))

		ann, bob := login("ann"), login("bob")
		for range maxUserSessions {
			login("bob")
		}
		require.Nil(t, ss.find(bob.token))
		require.NotNil(t, ss.find(ann.token))
		for i := range maxSessions {
			login(fmt.Sprint("user", i))
		}
		synctest.Wait()
		require.Len(t, ss.active, maxSessions)
	})
}

func TestConnectionsAreLimited(t *testing.T) {
	v := start(t, testbroker.New(t), Config{})
	var last net.Conn
	for range maxConnections {
		c, err := net.Dial("tcp", v.server.addr.String())
		require.NoError(t, err)
		defer c.Close()
		last = c
	}
	_, err := v.http.Get(v.server.URL())
	require.Error(t, err)

	require.NoError(t, last.(*net.TCPConn).CloseWrite())
	_, err = io.ReadAll(last) // until the server has closed it
	require.NoError(t, err)
	v.get("/").shows("Overview")
}

// A cluster that is down at the start of the console may turn out to have no access control.
func TestOtherMachinesNeedALogin(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	c.Kill("broker-a")
	v := start(t, c, Config{Addr: "0.0.0.0:0"})
	c.Restart("broker-a")
	v.get("/topics").has(http.StatusForbidden, "Nobody can log in")

	proxied := testbroker.New(t, testbroker.Proxy())
	_, err := Start(t.Context(), Config{Addr: "0.0.0.0:0", ClientOptions: proxied.ClientOptions()})
	require.ErrorIs(t, err, ErrUnprotected)
}
