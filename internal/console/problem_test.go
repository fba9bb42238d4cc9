package console

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A resend of many dead letters runs out of time also at a healthy broker.
func TestTimeoutOfAPageIsNotBlamedOnABroker(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 1))
	ctx, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	_, err := admin.New(c.Client(t)).TopicStats(ctx, "orders")
	require.Equal(t, "The request took too long", explain(err).Title)
}
