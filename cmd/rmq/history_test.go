package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
)

func TestHistoryFoldsOnlyItsText(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t)
	id := s.object("send orders a")["id"].(string)
	member, err := consumer.NewOrdered(cluster.Client(t, rocketmq.WithTrace("")), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Attempt > 10 {
				return nil
			}
			return consumer.RetryAfter(10*time.Millisecond, errors.New("declined"))
		})))
	require.NoError(t, err)
	cluster.Run(t, member)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))
	require.NoError(t, member.Close(t.Context()))                // which sends the traces
	require.NotEmpty(t, cluster.Messages("RMQ_SYS_TRACE_TOPIC")) // which waits for the index
	require.Equal(t, 2, strings.Count(s.ok("msg history "+id, "repeated +billing .* the same 8 more times", "billing +consumed"), "declined"))
	require.Equal(t, 10, strings.Count(s.ok("msg history -o json "+id), "declined"))
}
