package browser

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// If the markup in a reason were interpreted, the browser would log a missing image.
func TestDeadLettersByReason(t *testing.T) {
	const n = 12
	b, c := open(t, testbroker.Topic("orders", 1))
	b.visit("/dead-letters")
	b.sees("No pending dead letters")
	consume(t, c, "billing", func(_ context.Context, m *rocketmq.MessageView) error {
		if m.Tag == "changed" {
			return consumer.DeadLetter(fmt.Errorf("charging %s: the card has expired", m.Keys[0]))
		}
		return consumer.DeadLetter(fmt.Errorf("dial tcp 10.0.0.%d:443: connection refused", m.Offset))
	})
	consume(t, c, "shipping", func(_ context.Context, m *rocketmq.MessageView) error {
		if m.Offset > 0 {
			return nil
		}
		return consumer.DeadLetter(fmt.Errorf("<img/src=x>\u202e\"%s", strings.Repeat("W", 300)))
	})
	a := admin.New(c.Client(t))
	_, err := a.ResetOffset(t.Context(), "analytics", "orders", rocketmq.Earliest())
	require.NoError(t, err)
	for i := range n {
		_, err := a.Send(t.Context(), event("orders", 1000+i))
		require.NoError(t, err)
	}
	for _, group := range []string{"billing", "shipping"} {
		require.NoError(t, c.WaitConsumed(t.Context(), group, "orders", n))
	}

	b.visit("/dead-letters")
	b.sees("dial tcp <n>: connection refused")
	b.sees("<img/src=x>")
	b.inspect("reasons")
	b.run("confirm = () => true")
	b.click("tbody tr:last-child [value=discard]")
	b.sees("Discarded 1 dead letter of shipping.")

	b.visit("/groups")
	b.inspect("groups-with-dead-letters")
	b.click(`[href="/dead-letters?group=billing"]`)
	b.sees("Select by reason")
	b.enter("tag", "changed")
	b.click("#select [value=count]")
	b.sees("The selection has 4 dead letters")
	b.run("confirm = () => true")
	b.click("#select [value=discard]")
	b.sees("Discarded 4 dead letters")
	b.inspect("reasons-discarded")
	b.visit("/groups/billing/dead-letters")
	b.sees("the card has expired")
	b.inspect("dead-letters-discarded")

	b.visit("/dead-letters")
	b.run("confirm = () => true")
	b.click("tbody [value=resend]")
	b.sees("Resent 8 dead letters of billing.")
}
