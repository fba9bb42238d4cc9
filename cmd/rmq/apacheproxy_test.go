package main

import (
	"testing"

	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestThroughApachesProxy(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Proxy(), testbroker.Topic("load", 2))
	s.ok("send orders tea --key k", "Sent")
	s.ok("topic route orders", "broker-a")
	s.ok("topic selector orders", "no-keys")
	s.ok("tail orders --from earliest --count 1", "tea")
	s.ok("msg list orders", "tea")
	s.ok("consume orders -g billing --count 1 --exec 'exit 1' --max-attempts 1")
	s.ok("dlq list billing", "topic=orders.*tea")
	for range 2 { // the second run finds messages with the same numbers
		s.ok("bench --topic load --count 20", `receive +20 `)
	}
	s.ok("topic export orders", "tea")
	s.ok("topic copy orders load", "Copied 1 message")
	s.pipe(`{"body":"tea"}`).ok("topic import load", "Imported 1 message")

	next, stop := s.start("consume orders -g audit")
	next()
	s.ok("group members audit", `GO +push +- +- +- +.*Apache's proxy`)
	s.fails(exitUsage, "consume orders -g audit --tag paid", "Apache's proxy does not tell; confirm with --yes")
	stop()

	s.fails(exitNotFound, "dlq list audit", "no dead letters of group audit")
	s.fails(exitNotFound, "send typo tea", "cannot be listed or created through Apache's proxy")
	s.fails(exitFailure, "bench", "pass an existing topic with --topic")
	s.fails(exitFailure, "proxy --listen 127.0.0.1:0", "POP, which does not work through Apache's proxy")
	for _, line := range []string{
		"topic create new", "topic list", "topic describe orders", "topic update orders -q 2", "topic delete orders", "topic delete orders --yes",
		"msg find orders k", "msg get C0", "msg history C0", "dlq list billing --pending", "dlq resend billing --all", "dlq resend audit --all",
		"dlq reasons", "dlq reasons billing", "dlq discard billing --all -y", "dlq discard billing --all --dry-run",
		"doctor", "doctor billing", "msg skip billing orders --queue 0 --offset 0", "group skip billing orders --dry-run",
		"lag", "lag billing --watch", "top", "group list", "group describe billing", "group create new", "group update billing --ordered",
		"group delete billing", "group skip billing orders", "group clone billing orders --to new --yes",
		"group reset billing orders --to earliest", "group reset billing orders --to earliest --queue 0 --yes",
		"cluster list", "cluster status", "cluster config get " + cluster.NameServers()[0], "cluster config set broker-a a=b",
		"cluster request broker-a --code 28", "cluster replicas broker-a", "cluster promote broker-a", "cluster handover broker-a",
		"cluster members list broker-a", "acl list", "acl grant ann Topic:orders Pub", "acl revoke ann Topic:orders",
		"acl user list", "acl user create ann", "acl user password ann", "acl user delete ann", "acl user update ann --disabled",
		"request orders tea", "msg recheck orders C0", "group change-protocol billing --to grpc", "group move-retries billing",
	} {
		s.fails(exitFailure, line, "Apache's proxy")
	}
}
