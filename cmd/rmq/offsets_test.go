package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestResetShowsWarnings(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("group create billing")
	cluster.On(testbroker.Op(wire.ReqInvokeBrokerToResetOffset)).Reply(rocketmq.CodeConsumerNotOnline, "not online")
	_, stderr := s.run(exitOK, "group reset billing orders --to earliest -y")
	require.NotContains(t, stderr, "WARN")
	cluster.On(testbroker.Op(wire.ReqGetConsumerConnectionList)).Reply(rocketmq.CodeSystemError, "broken")
	_, stderr = s.run(exitOK, "group reset billing orders --to earliest -y")
	require.Contains(t, stderr, "may overwrite")
}
