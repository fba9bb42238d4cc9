package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestWarningsOfOperationsNeedNoFlag(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Apache("4.9.7"))
	s.ok("group create billing")
	s.ok("group reset billing orders --to earliest --yes")
	cluster.On(testbroker.QueryOffset).Reply(rocketmq.CodeNoPermission, "denied")
	for _, c := range []struct{ line, warning string }{
		{"topic update orders --queues 2 --yes", "may miss their first messages"},
		{"topic create orders --queues 3", "may miss their first messages"},
		{"group update billing --ordered", "do not store that a group is ordered"},
	} {
		_, stderr := s.run(exitOK, c.line)
		require.Contains(t, stderr, c.warning, c.line)
	}
}

func TestWarningsOfSendsNeedNoFlag(t *testing.T) {
	s, _ := withCluster(t)
	_, stderr := s.run(exitOK, "send orders tea --sharding-key k --delay 1m")
	require.Contains(t, stderr, "do not keep the order of their sharding key")
}
