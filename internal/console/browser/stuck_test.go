package browser

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func awaitPayment(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// The page of a group explains a failing and a hanging message, and skips them.
func TestStuckQueues(t *testing.T) {
	b, c := open(t, testbroker.Topic("orders", 2))
	p, err := producer.New(c.Client(t))
	require.NoError(t, err)
	for i := range 12 {
		_, err := p.Send(t.Context(), event("orders", 1000+i), producer.To(rocketmq.Queue{Topic: "orders", Broker: "broker-a", ID: i % 2}))
		require.NoError(t, err)
	}
	member, err := consumer.NewOrdered(c.Client(t, rocketmq.WithInstanceName("billing-1")), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			switch m.Keys[0] {
			case "order-1004":
				return errors.New("charge declined: no such account")
			case "order-1007":
				return awaitPayment(ctx)
			}
			return nil
		})))
	require.NoError(t, err)
	c.Run(t, member)

	b.visit("/groups/billing")
	b.sees("no such account")
	b.sees("Show where it hangs")
	b.click(`#stuck a[href*="stacks"]`)
	b.sees("awaitPayment")
	b.inspect("group-stuck")

	b.click(`#stuck a[href*="offset=2"]`)
	b.until(`document.querySelector("tbody tr")?.innerText.includes("order-1004") && !document.body.innerText.includes("order-1005")`)
	b.inspect("messages-at-offset")

	for left := 1; left >= 0; left-- {
		b.visit("/groups/billing")
		b.run("confirm = () => true")
		b.click("#stuck .primary")
		b.sees("is now a dead letter")
		b.until(`document.querySelectorAll("#stuck .card").length == %d`, left)
	}
	b.inspect("group-skipped")
	require.NoError(t, c.WaitIdle(t.Context()))
	require.Len(t, c.DeadLetters("billing"), 2)

	require.NoError(t, member.Close(t.Context()))
	b.visit("/groups/billing/reset")
	b.run("confirm = () => true; document.querySelector('[name=from]').value = 'offset'")
	b.enter("offset", "4")
	b.enter("queue", "1")
	b.inspect("reset-queue")
	b.click(".primary")
	b.sees("Reset the offsets in 1 queue ")
	require.EqualValues(t, 2, c.Lag("billing", "orders"))
}
