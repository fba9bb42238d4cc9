//go:build interop && unix

package interop

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestOutage has one of two brokers refuse consumers, hang and die under a Java consumer. rmq names that
// each time, also on a machine that has never seen the cluster, and behind the proxy.
func TestOutage(t *testing.T) {
	for _, v := range versionsFor(t, "", versions...) {
		t.Run(v, func(t *testing.T) { outage(t, &apacheSite{version: v}) })
	}
}

func outage(t *testing.T, s *apacheSite) {
	s.startNamesrv(t)
	a, startA := s.broker(t, "broker-a")
	b, startB := s.broker(t, "broker-b")
	together(t, startA, startB)
	r, colleague := newRmq(t, a), newRmq(t, a)
	r.do("topic create orders DefaultHeartBeatSyncerTopic -q 2", "4 queues on broker-a,broker-b")
	send := func() { r.do("send orders 1 2 3 4", "broker-b") }
	send()
	startWork(t, s.version, a, "group=billing,topic=orders,how=concurrent,threads=4,batch=1,tag=*")
	r.see("lag billing", `(?s)Lag: +0\n.*broker-a.*broker-b`)
	colleague.see("doctor", "No problems in 2 servers")
	proxied := ""
	if s.version != "4.9.7" {
		p := s.configureProxy(t)
		p.start(t)
		proxied = " -n " + p.remoting
		r.see("topic export orders"+proxied+" | wc -l", `^ *4\n`)
	}

	r.do("group reset billing orders --to 2 --yes", "exit status 1") // brokers would take one more than the end
	r.do("cluster config set broker-b brokerPermission=2", "Changed")
	send()
	for _, group := range []string{"", "billing"} {
		fixes := r.doctor(group, "broker-permission: broker-b lets no consumer read.*Found 1 problem")
		require.Equal(t, []string{"cluster config set broker-b brokerPermission=6 --timeout 30s"}, fixes)
	}
	r.do("cluster config set broker-b brokerPermission=6", "Changed")
	r.see("lag billing", `(?s)Lag: +0\n.*broker-a.*broker-b`)
	r.see("doctor", "No problems")

	for _, broker := range []string{"broker-a", "broker-b"} {
		r.do("cluster request "+s.namesrv+" --code 205 --field brokerName="+broker, "wipeTopicCount") // wipeWritePerm
	}
	for _, fix := range r.doctor("", "broker-a is listed as read-only.*broker-b is listed as read-only") {
		r.do(fix, "Changed")
	}
	r.see("doctor", "No problems")

	// The export stops at the broker that hangs. That then dies.
	file := filepath.Join(t.TempDir(), "orders.jsonl")
	export := fmt.Sprintf("topic export orders %s --timeout 5s", file)
	require.NoError(t, b.broking.Signal(syscall.SIGSTOP))
	r.do(export, "exit status 3")
	b.broking.kill(t)
	r.see("topic route orders", "exit status 3")
	newRmq(t, a).do("doctor | cat", "missing-broker: broker-b") // the consumer still has its queues
	r.do(export+" --resume", "exit status 3")
	for _, line := range []string{"lag", "lag billing", "group list", "topic list", "dlq reasons", "msg list orders", "cluster list", "top --once"} {
		colleague.do(line, "exit status 3")
	}
	colleague.do("dlq list billing", "exit status 1")
	if proxied != "" {
		r.see("topic export orders"+proxied+" 2>&1 | cat", "broker-b: it is missing")
	}

	startB()
	r.see(export+" --resume", "Exported 8 messages")
	r.see("doctor", "No problems in 2 servers")
	b.broking.kill(t)
	fixes := r.doctor("", "missing-broker: broker-b")
	i := slices.IndexFunc(fixes, func(fix string) bool { return fix == "cluster forget broker-b --timeout 30s" })
	require.GreaterOrEqual(t, i, 0, fixes)
	r.do(fixes[i]+" --yes", "Forgot")
	colleague.see("doctor", "No problems in 1 server")
}
