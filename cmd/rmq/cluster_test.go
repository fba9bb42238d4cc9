package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestTopics(t *testing.T) {
	s, _ := withCluster(t, testbroker.Brokers(2))
	s.ok("topic create carts -q 2 --type fifo", "4 queues on broker-a,broker-b")
	s.fails(exitUsage, "group reset billing carts --queue 0 --to 0 -y", "--broker")
	s.fails(exitUsage, "topic update carts -q 1", "--yes")
	s.ok("topic update carts -q 3 --access read-only")
	s.ok("topic list", "carts +6 +fifo +read-only")
	s.ok("topic describe carts", "broker-b +3 +3 +read-only +message.type=FIFO")
	out, _ := s.run(exitPartial, "topic delete missing carts -y")
	require.Equal(t, "Deleted topic carts.\n", out)

	s.terminal = true
	s.pipe("\n").fails(exitFailure, "topic delete orders", "nothing was changed")
	s.pipe("y\n").ok("topic delete orders")
	s.ok("topic list -o json", `^\[\]\n$`)
}

func TestOneBrokerFails(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Brokers(2))
	s.ok("cluster status", "No problems on 2")
	cluster.On().Server("broker-b").Reply(rocketmq.CodeSystemError, "broken")
	for _, line := range []string{"topic list", "topic describe orders", "topic create carts", "group create billing", "cluster list", "top --once"} {
		out, stderr := s.run(exitPartial, line)
		require.Contains(t, out, "broker-a", line)
		require.Contains(t, stderr, "broker-b", line)
	}
	s.fails(exitFailure, "cluster status", "broker-b")
	s.fails(exitFailure, "lag -n 127.0.0.1:1", "rmq dev")
}

func TestGroups(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("send orders a b c")
	require.Len(t, cluster.Messages("orders"), 3)
	s.ok("group create billing --max-retries 3")
	s.ok("group update billing --broadcasting=false")
	s.ok("group list", "billing +yes +no +no +3 ")
	s.fails(exitNotFound, "group reset biling orders --to 1 -y", "did you mean billing?")
	s.fails(exitUsage, "group reset billing orders --to 1", "--yes")
	s.fails(exitUsage, "group reset billing orders --to 2999-01-01 -y", "in the future")
	s.ok("group reset billing orders --to 2 -y")
	s.ok("group reset billing orders --queue 0 --to 1 -y", "broker-a +0 +2 +1\n")
	s.fails(exitNotFound, "group reset billing orders --queue 5 --to 1 -y", "no readable queue 5")
	s.fails(exitNotFound, "dlq list biling", "did you mean billing?")
	s.ok("group clone billing orders --to audit -y")

	next, stop := s.start("lag --watch -i 1ms -o json")
	require.Contains(t, next(), `"audit","lag":2`)
	s.ok("group skip audit orders -y")
	for line := ""; !strings.Contains(line, `"audit","lag":0`); {
		line = next()
	}
	stop()
	s.ok("top --once", `orders +\S+ +3\n`, "\nbilling +2 .*\naudit +0 ")
	s.ok("group delete audit -y")
	s.fails(exitNotFound, "lag audit --watch", "audit")
}

func TestConflictingMembers(t *testing.T) {
	s, cluster := withCluster(t)
	for _, tag := range []string{"paid", "sent"} {
		ignore := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
		member, err := consumer.NewPush(cluster.Client(t), "billing", consumer.Subscribe("orders", selector.Tags(tag), ignore))
		require.NoError(t, err)
		cluster.Run(t, member)
	}
	out, stderr := s.run(exitOK, "group members billing")
	require.Regexp(t, `orders=paid +\d +orders `, out)
	require.Contains(t, stderr, "Messages wait or are missed")
	s.ok("group describe billing", "Online: +2")
	s.fails(exitUsage, "consume orders -g billing --tag paid", "miss messages")
}

func TestConsumeAsksBeforeItsFilterSkipsForAStoppedGroup(t *testing.T) {
	s, _ := withCluster(t)
	for range 3 {
		s.ok("send orders x --tag paid")
	}
	s.ok("consume orders -g billing --tag paid --count 1")
	s.fails(exitUsage, "consume orders -g billing --tag paid --count 1", "skip the messages that this filter leaves out")
	s.ok("consume orders -g billing --tag paid --count 1 --yes")
	s.ok("consume orders -g billing --count 1")
}

func TestGroupCreateStartsTheGroupInATopic(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("group create billing --topic orders")
	_, found := cluster.Offset("billing", rocketmq.Queue{Topic: "orders", Broker: "broker-a"})
	require.True(t, found)
	s.fails(exitNotFound, "group create billing --topic missing", "missing")
}

func TestServers(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Replicas(1))
	s.ok("cluster config set broker-a autoCreateSubscriptionGroup=false")
	s.ok("cluster config get broker-a autoCreateSubscriptionGroup", "^autoCreateSubscriptionGroup=false\n$")
	s.fails(exitNotFound, "cluster config get broker-a brokerNam", "did you mean brokerName?")
	s.ok("cluster status broker-a", "\nputTps=")
	s.ok("cluster request broker-a --code 30 --field topic=orders --field queueId=0", "offset=0")
	require.NoError(t, cluster.WaitReplicated(t.Context()))
	before := s.ok("cluster replicas broker-a")
	require.Regexp(t, fmt.Sprint(s.object("cluster promote broker-a -y")["master"], " +SLAVE"), before)
}

func TestElectedGroup(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Elected(3))
	require.NoError(t, cluster.WaitReplicated(t.Context()))
	master := s.object("cluster handover broker-a")["master"]
	var out strings.Builder
	s.exec(t.Context(), rootCommand(), fmt.Sprint("cluster members list ", master), &out) // a follower may still lag
	require.Regexp(t, fmt.Sprint(master, ` +\S+ +leader`), out.String())
}

// shape returns the keys of a JSON value.
func shape(v any) string {
	switch v := v.(type) {
	case []any:
		return "[" + strings.Join(slices.Compact(rows(v, shape)), "|") + "]"
	case map[string]any:
		return strings.Join(rows(slices.Sorted(maps.Keys(v)), func(key string) string {
			if list, ok := v[key].([]any); ok {
				return key + shape(list)
			}
			return key
		}), " ")
	}
	return ""
}

// Scripts rely on these keys. Add new ones, but never change one.
func TestJSONKeys(t *testing.T) {
	s, _ := withCluster(t)
	id := s.object("send orders a")["id"].(string)
	s.ok("consume orders -g billing -c 1")
	for line, want := range map[string]string{
		"topic list":            "[access brokers[] queues system topic type]",
		"topic route orders":    "[addresses broker cluster]",
		"topic selector orders": "candidates[agreeingKeys queueOrder selector] explanation hosts[] keys messages selector setting topic verdict",
		"topic describe orders": "brokers[access attributes broker queues writeQueues] groups[] inPerSecond messages queues[begin broker end lastStoredAt queue] topic",
		"group list":            "[behindMs broadcasting brokers[] deadLetters enabled failedPerMinute failingTopics[] group maxRetries ordered recentDeadLetters succeededPerMinute system waitingRetries]",
		"lag":                   "[failedPerMinute failingTopics[] group lag outPerSecond recentDeadLetters succeededPerMinute topics[] waitingRetries]",
		"lag billing":           "behindMs failedPerMinute failingTopics[] group lag outPerSecond queues[behindMs broker end lag offset queue topic unacknowledged] recentDeadLetters stuckQueues succeededPerMinute waitingRetries",
		"doctor":                "findings[] groups servers unchecked[]",
		"cluster list":          "[address broker cluster diskPercent id inPerSecond outPerSecond problem role startedAt version]",
		"msg get " + id:         "attempt body bornAt bornHost broker id keys[] offset offsetId properties queue shardingKey storedAt systemProperties tag topic",
		"msg history " + id:     "events[attempt by detail event group time tookMs] groups[group state] message traced",
	} {
		var v any
		require.NoError(t, json.Unmarshal([]byte(s.ok(line+" -o json")), &v))
		require.Equal(t, want, shape(v), line)
	}
	require.Equal(t, "broker id offset offsetId queue topic", shape(s.object("send orders b"))) // last, because a lag adds keys
}

func TestUnreadQueuesAreOnlyRemovedByForce(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("topic create carts -q 2")
	s.ok("send carts a b")
	s.fails(exitFailure, "topic update carts -q 1 -y", "--force")
	s.ok("topic update carts -q 1 -y --force")
}
