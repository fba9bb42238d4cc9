package console

import (
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestDeadLettersByReason(t *testing.T) {
	slow.Test(t)
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	v, client := start(t, c, Config{Writable: true}), c.Client(t)
	for _, tag := range []string{"a", "b", "b"} {
		send(t, client, rocketmq.Message{Topic: "orders", Tag: tag, Body: []byte("x")})
	}
	p := billing(t, c, selector.All(), consumer.DeadLetter(errors.New("card 17 declined")))
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "orders", 3))
	require.NoError(t, p.Close(t.Context()))

	const page = "/dead-letters"
	v.get(page).shows("card 17 declined 3 billing")
	require.Equal(t, []string{"3"}, v.get("/groups").all(`discarded ones">(\d+)<`))
	for _, form := range []string{"of=billing&do=discard", "tag=a&do=discard", "of=billing&tag=a", "of=billing&do=drop&tag=a", "of=billing&do=discard&older=x"} {
		v.post(page, form).has(http.StatusBadRequest)
	}
	v.post(page, "of=other&do=resend&tag=a").has(http.StatusNotFound, "has no dead letters")
	c.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeTopicNotExist, "no retry topic")
	v.post(page, "of=billing&do=resend&tag=a").has(http.StatusBadGateway, "no retry topic")
	v.post(page, "of=billing&do=count&newer=1h").shows("The selection has 3 dead letters", "3 billing")
	v.post(page, "of=billing&do=discard&older=1h").shows("Discarded 0 ")
	v.post(page, "of=billing&do=discard&tag=a").shows("Discarded 1 dead letter of billing.", "2 billing")
	v.get("/groups/billing/dead-letters").shows("card 17 declined Discarded")

	c.On(testbroker.PullMessage).Times(1).Reply(rocketmq.CodeSystemError, "no")
	require.NotContains(t, v.get(page).text(), "No pending dead letters")
	v.post(page, "of=billing&do=resend&reason=card+%3Cn%3E+declined").shows("Resent 2 ", "No pending dead letters")
}
