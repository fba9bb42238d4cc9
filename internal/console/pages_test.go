package console

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// billing starts a member of the group billing, whose handler returns result.
func billing(t *testing.T, c *testbroker.Cluster, filter selector.Expr, result error) *consumer.Push {
	h := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return result })
	p, err := consumer.NewPush(c.Client(t, rocketmq.WithTrace("")), "billing", consumer.Subscribe("orders", filter, h), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	c.Run(t, p)
	return p
}

func TestFirstSteps(t *testing.T) {
	for _, namespace := range []string{"", "shop"} {
		v := start(t, testbroker.New(t), Config{Writable: true, ClientOptions: []rocketmq.Option{rocketmq.WithNamespace(namespace)}})
		v.get("/").shows("1 of 1", "Master", "No group is behind")
		v.get("/topics").shows("No topics yet")
		v.get("/groups").shows("No groups yet")
		v.post("/new-topic", "topic=orders&queues=3").shows("Topic orders is ready")
		v.get("/topics/orders/messages").shows("The topic is empty")
		id := v.post("/topics/orders/send", `body={"n":1}&keys=k1+k2&tag=paid&properties=a%3Db`).shows().all(`Sent message (\w+)`)[0]
		v.await("/topics", "orders 3 1")
		v.await("/topics/orders/messages/"+id, "Stored on broker-a").shows(`"n" : 1`, "Properties a b", "rocketmq.WithTrace")
		v.get("/topics/orders/messages/" + id + "?as=Hex").shows("7b 22 6e")
		for _, query := range []string{"topic=orders&q=k2", "topic=orders&q=" + id, "q=" + id} {
			v.get(v.await("/search?"+query, "k1 k2 paid").all(`<td><a href="(.*?)"`)[0]).shows(id)
		}
		v.get("/search?topic=orders&q=k3").shows("No message found")
		v.post("/groups/billing/reset", "topic=orders&from=oldest").shows("3 queues of orders")
		v.get("/").shows("Offline orders 0")
		v.get("/topics/orders/groups").shows("Offline orders 0")
		v.post("/groups/billing/reset", "topic=orders&from=newest").shows()
		v.get("/groups/billing").shows("Lag 0")
		for _, p := range pages() {
			v.get(pathOf(p, "orders", "billing", id)).shows()
		}

		id = v.post("/topics/orders/send", "body=later&delay=1h").shows().all(`Sent message (\w+)`)[0]
		v.get(v.await("/search?q="+id, "later").all(`<td><a href="(.*?)"`)[0]).shows("Delayed on broker-a")
	}
}

func TestMistakes(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	v := start(t, c, Config{Writable: true})
	for _, path := range []string{"/x", "/static/x", "/topics/x", "/topics/x/messages", "/topics/x/tail", "/topics/orders/messages/x", "/groups/x"} {
		v.get(path).has(http.StatusNotFound)
	}
	v.post("/groups/billing/reset", "topic=orders&from=oldest").shows()
	v.post("/groups/billing/reset", "topic=orders").has(http.StatusBadRequest)
	v.post("/groups/billing/reset", "topic=orders&from=time&time=2999-01-01T00:00").has(http.StatusBadRequest, "in the future")
	v.post("/groups/billing/reset", "topic=orders&from=time").has(http.StatusBadRequest, "enter a date")
	v.post("/groups/billing/dead-letters", "").has(http.StatusBadRequest, "select the dead letters")
	v.post("/new-topic", "topic=a+b&queues=1").has(http.StatusBadRequest)
	v.post("/topics/orders/send", "body=kept&delay=soon").has(http.StatusBadRequest, "not a duration", "Body kept")
	v.post("/topics/orders/send", "body=").has(http.StatusBadRequest, "the body is empty")
	v.post("/topics/orders/send", "body=x&properties=a").has(http.StatusBadRequest, "name=value")
	require.Empty(t, c.Messages("orders"))
}

func TestHistoryAndResend(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	v, client := start(t, c, Config{Writable: true}), c.Client(t)
	first := send(t, client, order("first"))
	send(t, client, order("second"))
	p := billing(t, c, selector.All(), consumer.DeadLetter(errors.New("card declined")))
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "orders", 2))
	require.NoError(t, p.Close(t.Context())) // sends the traces

	const dead = "/groups/billing/dead-letters"
	letter := v.await(dead+"?q=first", "Found 1 in 2 messages")
	history := v.await(letter.all(`<td><a href="(.*?)"`)[0], "card declined").shows(first.MessageID, "billing Dead letter")
	require.Regexp(t, "Sent .* Stored .* Delivered .* Failed .* Dead-lettered", history.text())
	require.NotContains(t, history.text(), "WithTrace")

	v.post(dead, "id="+letter.all(`name="id" value="(\w+)"`)[0]).shows("Resent 1 dead letter.")
	v.await(dead, "Resent orders first").shows("Dead orders second")
	v.post(dead, "all=1").shows()
	v.await(dead, "Resent orders second")
}

func TestConflictingMembers(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 2))
	v := start(t, c, Config{})
	billing(t, c, selector.All(), nil)
	require.NotContains(t, v.get("/groups/billing/members").shows("GO push orders *").text(), "differ")
	billing(t, c, selector.Tags("paid"), nil)
	v.get("/groups/billing/members").shows("The subscriptions to orders differ")
	v.await("/groups", "billing different-subscriptions 2 online")
}

func TestPagesOfTopics(t *testing.T) {
	var topics []testbroker.Option
	for i := range 60 {
		topics = append(topics, testbroker.Topic(fmt.Sprintf("t%02d", i), 1))
	}
	v := start(t, testbroker.New(t, topics...), Config{})
	for query, rows := range map[string]int{"": 50, "page=2": 10, "page=9": 10, "page=-1": 50, "q=T07": 1, "q=trace": 0, "q=trace&system=on": 1} {
		require.Len(t, v.get("/topics?"+query).shows().all(`(<td><a)`), rows, query)
	}
	require.Equal(t, []string{"?page=2&q=t"}, v.get("/topics?q=t").all(`rel="next" href="(.*?)"`))
}

// More messages than fit on a page are stored in the same millisecond.
func TestPagesOfMessages(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 3), testbroker.ManualClock(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)))
	v, client := start(t, c, Config{}), c.Client(t)
	var want, got []string
	for i := range 130 {
		if i == 110 {
			c.Advance(time.Minute)
		}
		want = append(want, fmt.Sprint("m", i))
		send(t, client, order(want[i]))
	}
	const path, bodies = "/topics/orders/messages", `<code>(m\d+)`
	require.Equal(t, "m129", v.await(path, "m129").all(bodies)[0])
	for next := []string{"?from=oldest"}; len(next) > 0 && len(got) <= len(want); {
		r := v.get(path + next[0]).shows()
		got, next = append(got, r.all(bodies)...), r.all(`rel="next" href="(.*?)"`)
	}
	require.Equal(t, want, got)
	require.Equal(t, want[110:], v.get(path+"?from=time&time=2026-01-01T14:01&zone=120").all(bodies))
	require.Equal(t, []string{"m77"}, v.get(path+"?from=oldest&q=M77").all(bodies))
}

func TestRoles(t *testing.T) {
	slow.Test(t)
	start(t, testbroker.New(t, testbroker.Replicas(1)), Config{}).await("/", "Slave 1 Running").shows("Master Running")
	start(t, testbroker.New(t, testbroker.Elected(3)), Config{}).await("/", "3 of 3").shows("Leader broker-a", "Follower broker-a")
}

func TestOutages(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("orders", 1))
	v := start(t, c, Config{ClientOptions: []rocketmq.Option{unreachable(c, c.Addr("broker-b"))}})
	for path, text := range map[string]string{"/": "1 of 2", "/topics": "orders 1 0", "/topics/orders": "broker-a/0", "/topics/orders/messages": "No messages"} {
		v.get(path).has(http.StatusOK, "Some brokers failed", "broker-b", text)
	}
	v = start(t, c, Config{ClientOptions: []rocketmq.Option{unreachable(c, c.NameServers()[0])}})
	v.get("/").has(http.StatusBadGateway, "No name server answers")
}

func TestPartialPagesClaimNothingAboutTheRest(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("orders", 1))
	_, err := admin.New(c.Client(t)).ResetOffset(t.Context(), "billing", "orders", rocketmq.Earliest())
	require.NoError(t, err)
	v := start(t, c, Config{ClientOptions: []rocketmq.Option{unreachable(c, c.Addr("broker-b"))}})
	const unknown, lag = "None at the servers that answer", "0 (partial)"
	for path, texts := range map[string][]string{
		"/": {unknown, lag}, "/groups": {lag}, "/groups/billing": {lag}, "/groups/billing/members": {unknown},
		"/groups/audit": {unknown, "Lag \u2013"}, "/topics/orders": {lag}, "/topics/orders/groups": {lag},
	} {
		require.NotContains(t, v.get(path).has(http.StatusOK, texts...).html, "chart-lag")
	}
}

func TestFormsReadTimesAndEmptyFields(t *testing.T) {
	t.Parallel()
	v := start(t, testbroker.New(t, testbroker.Topic("orders", 1)), Config{Writable: true})
	v.post("/topics/orders/send", "body=later&delay=1d").shows("Sent message")
	v.get("/topics/orders/messages?from=1w").shows()
	require.Contains(t, v.post("/groups/billing/reset", "topic=orders&from=time&time=0001-01-01T00:00").text(), "zero time")
	for _, form := range []string{"id=", "all=0"} {
		require.Contains(t, v.post("/groups/billing/dead-letters", form).text(), "select the dead letters")
	}
}

func unreachable(c *testbroker.Cluster, down string) rocketmq.Option {
	return rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == down {
			return nil, errors.New("no route to host")
		}
		return c.Dial(ctx, network, addr)
	})
}

func TestThroughProxy(t *testing.T) {
	c := testbroker.New(t, testbroker.Proxy(), testbroker.Topic("orders", 1))
	v := start(t, c, Config{Writable: true})
	v.post("/topics/orders/send", "body=tea").shows()
	v.get("/topics/orders/messages").shows("tea")
	v.get("/groups/billing/members").shows("No member is online")
	for _, path := range []string{"/", "/topics", "/topics/orders", "/topics/orders/groups", "/groups", "/groups/billing", "/search?topic=orders&q=k"} {
		v.get(path).has(http.StatusNotImplemented, "The cluster does not support this", "Apache's proxy")
	}
}
