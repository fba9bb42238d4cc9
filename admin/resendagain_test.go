package admin_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// A letter that is resent and fails again is pending, although its earlier self comes in the same batch.
func TestLetterThatFailsAgainIsPending(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.bury("g", 2, inTurn)
		require.Len(t, must(e.a.ResendSelected(e.ctx, "g", admin.DeadLetterSelection{Reason: timeout})), 1)
		c, _ := e.consume("g", selector.All(), func(*rocketmq.MessageView) error {
			return consumer.DeadLetter(errors.New(inTurn(1)))
		})
		time.Sleep(time.Minute)
		require.NoError(t, c.Close(e.ctx))

		require.Equal(t, map[string]int{declined: 1, timeout: 1}, e.pending("g"))
		require.Len(t, must(e.a.Resend(e.ctx, "g")), 2)
	})
}
