package browser

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// An ordered consumer fails again and again on a message with direction marks, which is then skipped.
func TestPoisonMessage(t *testing.T) {
	const marked, shown, enough = "invoice\u202efdp.exe", `invoice\u202efdp.exe`, 30
	b, c := open(t, testbroker.Topic("orders", 1))
	noMarks := func() {
		b.sees(shown)
		b.until(`!(document.title + document.body.textContent).includes("\u202e")`)
	}
	b.visit("/topics/orders/tail")
	b.sees("Live")
	a := admin.New(c.Client(t))
	sent, err := a.Send(t.Context(), &rocketmq.Message{
		Topic: "orders", Body: []byte(marked), Tag: marked, Keys: []string{marked}, Properties: map[string]string{marked: marked},
	})
	require.NoError(t, err)
	noMarks()

	failed := make(chan struct{})
	member, err := consumer.NewOrdered(c.Client(t, rocketmq.WithTrace("")), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Attempt == enough {
				close(failed)
			}
			return consumer.RetryAfter(10*time.Millisecond, errors.New("cannot open "+marked))
		})))
	require.NoError(t, err)
	c.Run(t, member)
	<-failed
	require.NoError(t, member.Close(t.Context())) // which sends the traces
	_, err = a.ResetOffset(t.Context(), "billing", "orders", rocketmq.StrictLatest())
	require.NoError(t, err)

	b.visit("/topics/orders/messages/" + sent.MessageID)
	b.sees("more times")
	b.sees("Skipped")
	noMarks()
	b.until(`document.querySelectorAll(".timeline li").length < 12`)
	b.inspect("message-folded")
	b.click(`.timeline a[href*="attempts=all"]`)
	b.until(`document.querySelectorAll(".timeline li").length >= %d`, 2*enough)

	b.click(`dd a[href^="/search"]`) // the link and the form have the key itself
	b.until(`document.querySelector("main [name=q]")?.value == "invoice\u202efdp.exe"`)
	noMarks()
}
