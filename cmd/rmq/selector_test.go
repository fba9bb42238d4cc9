package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestTopicSelector(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Brokers(3), testbroker.Topic("carts", 4))
	p, err := producer.New(cluster.Client(t))
	require.NoError(t, err)
	send := func(topic string, keys int, sel selector.QueueSelector) {
		for i := range keys {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, ShardingKey: fmt.Sprint("key", i), Body: []byte("m")}, producer.Via(sel))
			require.NoError(t, err)
		}
	}
	s.fails(exitNotFound, "topic selector typo", "does not exist")
	s.fails(exitNotFound, "topic selector carts", "no messages")
	s.fails(exitUsage, "topic selector carts --last 5 --from 1h", "cannot be combined")
	s.ok("send orders tea")
	s.ok("topic selector orders", "Verdict: +no-keys")

	send("carts", 30, selector.InRouteOrder(selector.HashFNV()))
	s.ok("topic selector carts", `Selector: +selector.InRouteOrder\(selector.HashFNV\(\)\)\n`, "ROCKETMQ_GO_QUEUE_ORDER=route\n", "All 30 distinct keys agree")
	for _, few := range []string{"--last 3", "--count 3", "--from 1h --count 3"} {
		require.Subset(t, s.object("topic selector carts "+few), map[string]any{"verdict": "too-few-keys", "keys": 3.0, "selector": "", "setting": ""})
	}

	cluster.On(testbroker.MaxOffset).Server("broker-c").Reply(rocketmq.CodeSystemError, "broken")
	out, _ := s.run(exitPartial, "topic selector carts")
	require.Contains(t, out, "incomplete")
	out, _ = s.run(exitPartial, "topic selector carts -o json")
	require.Contains(t, out, `"partial":true`)
}

// routeWith returns a route whose brokers are listed in the order of their letters.
func routeWith(brokers string, queues int) (r rocketmq.Route) {
	for _, b := range brokers {
		r.BrokerOrder = append(r.BrokerOrder, string(b))
	}
	for b := range len(brokers) {
		for id := range queues {
			r.Publish = append(r.Publish, rocketmq.Queue{Broker: string(rune('a' + b)), ID: id})
		}
	}
	return r
}

func TestSelectorVerdicts(t *testing.T) {
	const java, sorted, route, reverse, roundRobin = 0, 1, 2, 3, 4
	type hosts map[string][]int // the selectors that each host uses
	for name, tc := range map[string]struct {
		brokers                 string
		queues, keys            int
		hosts                   hosts
		verdict, setting, words string
		hostRows                int
	}{
		"java":                      {"bca", 4, 30, hosts{"h": {java}}, "match", "", "selector.Hash()", 0},
		"master":                    {"bca", 4, 30, hosts{"h": {sorted}, "i": {sorted}}, "match", "sorted", "selector.HashFNV()", 0},
		"reverse":                   {"bca", 4, 30, hosts{"h": {reverse}}, "match", "reverse", "InReverseRouteOrder", 0},
		"reverse is sorted":         {"ba", 4, 30, hosts{"h": {reverse}}, "match", "sorted", "any of them will do", 0},
		"one broker":                {"a", 8, 30, hosts{"h": {route}}, "match", "sorted", "any of them will do", 0},
		"one queue":                 {"a", 1, 30, hosts{"h": {java}}, "any", "", "any selector", 0},
		"few keys":                  {"bca", 4, 9, hosts{"h": {route}}, "too-few-keys", "", "9 distinct keys", 0},
		"few keys for two queues":   {"a", 2, 15, hosts{"h": {java}}, "too-few-keys", "", "too few", 0},
		"round robin":               {"bca", 4, 60, hosts{"h": {roundRobin}, "i": {roundRobin}}, "none", "", "round robin", 0},
		"round robin on two queues": {"a", 2, 60, hosts{"h": {roundRobin, roundRobin}}, "none", "", "round robin", 0},
		"one host in turn":          {"bca", 4, 60, hosts{"h": {route}, "i": {roundRobin}}, "none", "", "round robin", 2},
		"one process disagrees":     {"bca", 4, 30, hosts{"h": {route, reverse}}, "mixed", "", "do this to itself", 0},
		"three orders":              {"bca", 4, 30, hosts{"h": {sorted, route, reverse}}, "mixed", "", "Only together", 0},
		"hosts disagree":            {"bca", 4, 30, hosts{"h": {route}, "i": {sorted}}, "mixed", "", "disagree", 2},
		"three hosts disagree":      {"bca", 4, 30, hosts{"h": {route}, "i": {sorted}, "j": {java}}, "mixed", "", "disagree", 3},
	} {
		t.Run(name, func(t *testing.T) {
			all, seen, byHost := candidatesOf(routeWith(tc.brokers, tc.queues)), placements{}, map[string]placements{}
			for host, selectors := range tc.hosts {
				byHost[host] = placements{}
				for i := range tc.keys {
					for j, sel := range selectors {
						key, q := fmt.Sprint("key", i), all[0].queues[(i+j)%len(all[0].queues)]
						if sel != roundRobin {
							q = all[sel].queueOf(key)
						}
						seen.add(key, q)
						byHost[host].add(key, q)
					}
				}
			}
			r := newSelectorReport(all, seen, byHost)
			require.Equal(t, tc.verdict, r.Verdict)
			require.Equal(t, tc.verdict == "match", r.Selector != "", "only a match is a recommendation")
			require.Equal(t, tc.setting, strings.TrimPrefix(r.Setting, "ROCKETMQ_GO_QUEUE_ORDER="))
			require.Contains(t, r.Explanation, tc.words)
			require.Len(t, r.Hosts, tc.hostRows)
		})
	}
}
