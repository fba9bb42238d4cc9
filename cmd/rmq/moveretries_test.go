package main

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

// failOnce runs a member of the group billing until it has failed on a message of orders.
func failOnce(t *testing.T, cluster *testbroker.Cluster) *consumer.Push {
	failed := make(chan struct{})
	push, err := consumer.NewPush(cluster.Client(t), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			close(failed)
			return errors.New("declined")
		})))
	require.NoError(t, err)
	cluster.Run(t, push)
	<-failed
	return push
}

func TestMoveRetries(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.ManualClock(time.Now().Add(-time.Hour)))
	s.fails(exitNotFound, "group move-retries billing", "billing")
	s.ok("send orders tea")
	push := failOnce(t, cluster)
	require.NoError(t, push.Close(t.Context()))
	cluster.Advance(time.Minute)
	_, hint := s.run(exitOK, "group move-retries billing")
	require.Contains(t, hint, "while a member of the group runs")

	simple, err := consumer.NewSimple(cluster.Client(t), "billing", consumer.FromTopic("orders", selector.All()))
	require.NoError(t, err)
	requireNext := func(body string) {
		got, err := simple.Receive(t.Context(), 1, time.Minute)
		require.NoError(t, err)
		require.Equal(t, []string{"orders", body}, []string{got[0].Topic, string(got[0].Body)})
		require.NoError(t, got[0].Ack(t.Context()))
	}
	s.ok("send orders milk")
	requireNext("milk")
	s.ok("group move-retries billing", "Moved 1 message of billing")
	requireNext("tea")
	s.ok("group move-retries billing", "Moved 0 messages")
}

func TestChangeProtocol(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.ManualClock(time.Now().Add(-time.Hour)))
	s.fails(exitUsage, "group change-protocol billing", "--to")
	s.fails(exitNotFound, "group change-protocol billing --to grpc", "billing")
	s.ok("send orders tea")
	push := failOnce(t, cluster)
	s.fails(exitFailure, "group change-protocol billing --to grpc", "stop them first")
	require.NoError(t, push.Close(t.Context()))

	s.ok("group change-protocol billing --to grpc --ordered", "moved 0 messages")
	require.Equal(t, true, s.object("group describe billing")["ordered"])
	s.ok("group change-protocol billing --to remoting --ordered", "moved 0 messages")
	require.Equal(t, true, s.object("group describe billing")["ordered"], "a plan may declare it")
	s.ok("group update billing --ordered=false") // An ordered group reads no retries over gRPC.

	cluster.Advance(time.Minute)
	out, hint := s.run(exitOK, "group change-protocol billing --to grpc --follow 10ms")
	require.Contains(t, out, "moved 1 message")
	require.Contains(t, hint, "Start the new members now")
}

// The refusal of a resend to a group that only runs over gRPC names this way back.
func TestDeadLettersOfAnOrderedGroupCanBeCopied(t *testing.T) {
	slow.Test(t)
	s, _ := withCluster(t, testbroker.OrderedGroup("billing"))
	s.ok("send orders tea --sharding-key k")
	s.ok("consume orders -g billing --count 1 --exec 'exit 1' --max-attempts 1")
	s.ok("topic copy %DLQ%billing orders", "Copied 1 message")
	s.ok("msg list orders -o json", `(?s)"shardingKey": ?"k".*"shardingKey": ?"k"`)
}
