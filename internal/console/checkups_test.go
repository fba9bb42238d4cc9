package console

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestFindings(t *testing.T) {
	slow.Test(t)
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	send(t, c.Client(t), order("poison"))
	for group, failure := range map[string]error{"audit": nil, "billing": errors.New("<evil>\x1b[31m")} {
		member, err := consumer.NewOrdered(c.Client(t), group, consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return failure })))
		require.NoError(t, err)
		c.Run(t, member)
	}
	v := start(t, c, Config{Writable: true, StuckAfter: 100 * time.Millisecond})
	page := v.await("/", "stuck-queue group billing").shows(`<evil>\x1b[31m`, "rmq msg skip billing orders")
	require.NotContains(t, page.html, "<evil")
	require.NotContains(t, page.text(), "No findings.")
	require.Regexp(t, "billing stuck-queue .* audit No findings", v.await("/groups", "audit No findings").text())

	v.post("/groups/billing", "topic=orders&queue=0&offset=0").shows("is now a dead letter")
	v.await("/", "No findings.")
}
