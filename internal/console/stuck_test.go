package console

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestStuckQueue(t *testing.T) {
	slow.Test(t)
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	send(t, c.Client(t), order("poison"))
	member, err := consumer.NewOrdered(c.Client(t), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return errors.New("<evil>") })))
	require.NoError(t, err)
	c.Run(t, member)
	page := start(t, c, Config{}).await("/groups/billing", "Stuck for").shows("offset 0 has failed", "Last error <evil>")
	require.NotContains(t, page.html, "<evil")
	require.NotContains(t, page.html, "Skip message")

	v := start(t, c, Config{Writable: true})
	v.post("/groups/billing", "topic=orders&offset=0").has(http.StatusBadRequest, "needs a queue")
	v.post("/groups/billing", "topic=orders&queue=0&offset=1").has(http.StatusNotFound, "does not hold up")
	v.post("/groups/billing", "topic=orders&queue=0&offset=0").shows("is now a dead letter")
	require.Len(t, c.DeadLetters("billing"), 1)
}

func TestOneQueue(t *testing.T) {
	c := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("orders", 1))
	client, v := c.Client(t), start(t, c, Config{Writable: true})
	var sent rocketmq.SendResult
	for i := range pageSize + 4 {
		m := order("body-" + strconv.Itoa(i) + ".")
		m.ShardingKey = "one"
		sent = send(t, client, m)
	}
	queue := "queue=" + sent.Queue.Broker + "/0"
	page := v.get("/topics/orders/messages?from=offset&offset=2&" + queue).shows("body-2.")
	require.NotContains(t, page.text(), "body-1.")
	v.get("/topics/orders/messages"+page.all(`rel="next" href="(.*?)"`)[0]).shows("Showing 2 messages", "body-"+strconv.Itoa(pageSize+2)+".")
	for query, problem := range map[string]string{
		"queue=0": "several brokers", "queue=x": "not a queue", "queue=broker-a/7": "no readable queue",
		"from=offset&offset=1": "needs a queue", "from=offset&offset=-1&" + queue: "not an offset",
	} {
		v.get("/topics/orders/messages?"+query).has(http.StatusBadRequest, problem)
	}
	v.post("/groups/billing/reset", "topic=orders&from=offset&offset=3&"+queue).shows("in 1 queue")
	offset, _ := c.Offset("billing", sent.Queue)
	require.EqualValues(t, 3, offset)
}
