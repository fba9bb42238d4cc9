//go:build interop

package interop

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/topology"
)

// TestPlanAtApache damages what a plan has created in one of two clusters, and runs the commands that Check prints.
func TestPlanAtApache(t *testing.T) {
	for _, version := range oneOrAll(t, "", versions...) {
		t.Run(version, func(t *testing.T) {
			ctx := t.Context()
			s := &apacheSite{version: version}
			s.startNamesrv(t)
			first, startFirst := s.broker(t, "broker-a")
			added, startAdded := s.broker(t, "broker-b")
			_, startOther := s.broker(t, "other-a", "brokerClusterName=Other")
			together(t, startFirst, startOther)
			client := first.clientAs(t, "", "")
			a := admin.New(client)
			r := &rmqRunner{t: t, bin: goBuild(t, "..", "./cmd/rmq")}
			r.env = []string{"PATH=" + os.Getenv("PATH"), "NAMESRV_ADDR=" + s.namesrv, "RMQ_CONFIG=" + filepath.Join(t.TempDir(), "none")}
			plan := topology.Plan{Cluster: clusterName, Topics: []topology.Topic{{Name: "orders"}}, Groups: []topology.Group{{Name: "billing"}, {Name: "mails"}}}
			corrects := func(problems ...string) {
				t.Helper()
				report, _ := plan.Check(ctx, client)
				require.Len(t, report.Differences, len(problems), report.String())
				for i, d := range report.Differences {
					require.Contains(t, d.Problem, problems[i])
					r.do(strings.TrimPrefix(d.Command, "rmq "), ".")
				}
				report, err := plan.Check(ctx, client)
				require.NoError(t, err)
				require.Zero(t, report)
			}

			_, err := topology.Plan{Cluster: "Absent"}.Check(ctx, client)
			require.ErrorIs(t, err, rocketmq.ErrUnavailable)
			_, err = topology.Plan{Cluster: "Other", Topics: plan.Topics, Groups: plan.Groups}.Create(ctx, client)
			require.NoError(t, err)
			corrects("topic orders does not exist", "group billing does not exist", "group mails does not exist")

			r.do("group update billing --max-retries 3 --enabled=false --cluster "+clusterName, "Saved")
			r.do("group update mails --max-retries 3 --cluster "+clusterName, "Saved")
			corrects("Enabled false")

			startAdded()
			added.makeTopic(t, "orders")
			_, err = topology.Plan{Cluster: clusterName, Topics: plan.Topics, Groups: plan.Groups[1:]}.Create(ctx, client)
			require.NoError(t, err)
			corrects("group billing at broker-b")
			for _, want := range plan.Groups {
				got, err := a.Group(ctx, want.Name)
				require.NoError(t, err)
				require.Equal(t, []string{"broker-a", "broker-b", "other-a"}, got.Brokers)
				require.Equal(t, 3, got.MaxRetries)
				require.Len(t, got.Variants, 1, "only the other cluster has the defaults")
				require.Equal(t, 16, got.Variants[0].MaxRetries)
			}

			const updateAndCreateTopic = 17
			code, text, err := call(added.broker, updateAndCreateTopic, map[string]string{
				"topic": "orders", "defaultTopic": "TBW102", "readQueueNums": "4", "writeQueueNums": "8", "perm": "2",
				"topicFilterType": "SINGLE_TAG", "topicSysFlag": "0", "order": "false",
			}, "")
			require.NoError(t, err)
			require.Zero(t, code, text)
			corrects("8 write queues but 4 read queues", "write-only")
		})
	}
}
