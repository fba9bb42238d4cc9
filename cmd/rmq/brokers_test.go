package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// elsewhere returns a shell for the same cluster on a machine that has never seen it.
func (s shell) elsewhere() shell {
	other := newShell(s.t)
	other.env["NAMESRV_ADDR"] = s.env["NAMESRV_ADDR"]
	return other
}

func TestMissingBroker(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2))
	s, colleague := s.elsewhere(), s.elsewhere()
	_, note := s.run(exitOK, "lag")
	require.Contains(t, note, "has not seen this cluster before, and only knows of broker-a,broker-b")
	_, note = s.run(exitOK, "doctor")
	require.Empty(t, note)
	colleague.ok("send orders a b")
	sleeper := s.elsewhere()
	sleeper.ok("topic list")
	s.fails(exitNotFound, "cluster forget broker-x --yes", "does not know broker-x")
	s.fails(exitFailure, "cluster forget broker-b --yes", "stop it first")

	c.Kill("broker-b")
	f := s.finds("doctor", "missing-broker")[0]
	require.Regexp(t, `broker-b is missing .*last seen .* ago at `+c.Addr("broker-b"), f.Problem)
	out, _ := s.run(exitPartial, "cluster list")
	require.Regexp(t, `broker-b +-1 .* MISSING`, out)
	colleague.fails(exitFailure, "send orders c --sharding-key k", "rmq cluster forget")
	colleague.run(exitPartial, "topic export orders")
	_, note = colleague.pipe(colleague.ok("topic export orders --broker broker-a")).run(exitOK, "topic import orders")
	require.Contains(t, note, "The target lacks broker-b")
	colleague.fails(exitNotFound, "msg list orders --broker broker-z", "no readable queue on broker-z")

	c.Restart("broker-b")
	s.finds("doctor")
	c.Kill("broker-b")
	s.fix(s.finds("doctor", "missing-broker")[0], "Forgot")
	s.finds("doctor")
	colleague.ok("topic export orders")

	c.Restart("broker-b") // it was not retired after all
	s.until("cluster status broker-b", exitOK)
	c.Kill("broker-b")
	s.finds("doctor", "missing-broker")
	sleeper.finds("doctor", "missing-broker")
	colleague.finds("doctor", "missing-broker")
}

func TestExportWithoutForgottenBroker(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2))
	s.ok("send orders a b")
	c.Kill("broker-b")
	s.until("topic route orders", exitPartial)
	export := "topic export orders " + filepath.Join(t.TempDir(), "orders.jsonl")
	s.fails(exitPartial, export, "--resume")
	s.ok("cluster forget broker-b --yes")
	s.fails(exitPartial, export+" --resume", "not yet read from broker-b")
}

func TestExpectedBrokers(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	s.finds("doctor --expect-brokers broker-a,broker-b", "missing-broker")
	s.finds("doctor") // a misspelt name is not remembered

	delete(s.env, "NAMESRV_ADDR")
	s.ok("context set prod --expect-brokers broker-a,broker-b -n " + c.NameServers()[0])
	s.ok("context use prod")
	s.run(exitPartial, "lag")
	s.fix(s.finds("doctor", "missing-broker")[0])
	s.finds("doctor")
	require.Equal(t, []any{"broker-a"}, s.object("context show")["expectBrokers"])
}

func TestMembersNameMissingBroker(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2))
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	s.ok("send orders a b")
	require.NoError(t, c.WaitIdle(t.Context()))
	c.Kill("broker-b")
	defer c.Restart("broker-b") // for the consumer to close
	s.until("topic route orders", exitPartial)
	s.elsewhere().finds("doctor", "missing-broker")
	s.elsewhere().finds("doctor billing", "missing-broker")
	s.elsewhere().run(exitPartial, "lag billing")
	s.elsewhere().run(exitPartial, "lag")

	s.ok("cluster forget broker-b --yes")
	s.elsewhere().finds("doctor")
}

func TestMissingReplica(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Replicas(1))
	sleeper := s.elsewhere()
	s.finds("doctor")
	sleeper.finds("doctor")
	slave := c.Replicas("broker-a")[1].Server
	c.Kill(slave)
	f := s.finds("doctor", "missing-replica")[0]
	require.Contains(t, f.Problem, c.Addr(slave))
	s.fails(exitFailure, "cluster status", "one of its servers is missing")
	out, _ := s.run(exitPartial, "cluster replicas broker-a")
	require.Contains(t, out, "MISSING")
	s.ok("lag") // the master has everything
	s.fix(f)
	s.finds("doctor")
	c.Kill("broker-a")
	s.finds("doctor", "missing-broker", "no-master")
	sleeper.finds("doctor", "missing-broker", "no-master")
}

func TestDamagedRoster(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("topic list")
	files, err := filepath.Glob(filepath.Join(filepath.Dir(s.env["RMQ_CONFIG"]), "rmq-brokers", "*"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	require.NoError(t, os.WriteFile(files[0], []byte(`[{"name":"broker-`), 0o600))
	_, note := s.run(exitOK, "topic list")
	require.Contains(t, note, "will not be missed")
	_, note = s.run(exitOK, "topic list")
	require.Empty(t, note)
}

func TestDoctorBrokerPermission(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2))
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	s.ok("send orders a b")
	require.NoError(t, c.WaitIdle(t.Context()))
	s.ok("cluster config set broker-b brokerPermission=2")
	s.ok("send orders c d")
	f := s.finds(impatient, "broker-permission")[0]
	require.Equal(t, f, s.finds(impatient+" billing", "broker-permission")[0])
	s.fix(f)
	s.finds(impatient)
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "orders", 4))

	s.ok("cluster config set broker-b brokerPermission=4") // as for draining it
	s.finds("doctor")
	s.ok("cluster config set broker-a brokerPermission=4")
	for _, f := range s.finds("doctor", "broker-permission", "broker-permission") {
		s.fix(f)
	}
	s.finds("doctor")

	for _, broker := range c.Brokers() {
		s.ok(fmt.Sprintf("cluster request %s --code %d --field brokerName=%s", c.NameServers()[0], wire.ReqWipeWritePermOfBroker, broker))
	}
	s.fix(s.finds("doctor billing", "broker-permission", "broker-permission")[0])
	s.finds("doctor")
}

func TestOnlySlaveAnswers(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Replicas(1))
	s.ok("send orders a -k k")
	require.NoError(t, c.WaitReplicated(t.Context()))
	c.Kill("broker-a")
	for _, line := range []string{"topic export orders", "msg list orders", "msg list orders --count 1", "msg find orders k"} {
		s.until(line, exitPartial)
		out, note := s.run(exitPartial, line)
		require.NotEmpty(t, out, line)
		require.Contains(t, note, "its slave may lack recent messages", line)
	}
	s.fails(exitFailure, "dlq list billing", "whose master is missing")
}

func TestDoctorGroupWithoutMaster(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Replicas(1))
	s.ok("send orders a")
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	require.NoError(t, c.WaitIdle(t.Context()))
	require.NoError(t, c.WaitReplicated(t.Context()))
	c.Kill("broker-a")
	s.finds(impatient+" billing", "no-master")
	c.Restart("broker-a")
	s.finds(impatient + " billing")
}

func TestDoctorUnreadBroker(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2))
	s.ok("cluster config set broker-b autoCreateSubscriptionGroup=false")
	s.ok("send orders a b")
	member := newBilling(t, c, "orders", selector.All())
	ended := make(chan error, 1)
	go func() { ended <- member.Run(t.Context()) }() // it does not get ready
	s.finds("doctor", "unread-broker")
	out, note := s.run(exitOK, "lag billing")
	require.Regexp(t, `Lag: +(\?|1\+)\n`, out)
	require.Contains(t, note, "has no offsets of orders on broker-b")
	s.fix(s.finds("doctor billing", "unread-broker")[0])
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "orders", 2))
	s.finds("doctor")
	require.NoError(t, member.Close(t.Context()))
	require.NoError(t, <-ended)
}

func TestDoctorBrokerAddedWhileTheGroupIsStopped(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	s.ok("topic create refunds --queues 1")
	s.ok("send refunds a")
	member := newBilling(t, c, "refunds", selector.All())
	c.Run(t, member)
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "refunds", 1))
	require.NoError(t, member.Close(t.Context()))
	c.AddBroker()
	c.CreateTopic("refunds", 1) // as a tool that does not care about groups
	s.finds(impatient + " billing")

	s.ok("send refunds b c d e")
	s.ok("group reset billing refunds --broker broker-a --queue 0 --to latest --yes")
	require.Regexp(t, `billing +\? .* no offsets of refunds on broker-b\n`, s.ok("lag"))
	require.Equal(t, true, s.object("lag billing")["lagIncomplete"])
	s.fix(s.finds(impatient+" billing", "unread-broker")[0])
	s.finds(impatient+" billing", "no-members")
	require.NotContains(t, s.ok("lag"), "no offsets")
}
