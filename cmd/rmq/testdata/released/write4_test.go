// This adds what is stored since format 4 to the files of write_test.go.

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func keepJSON(t *testing.T, path string, v any) {
	text, err := json.Marshal(v)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, append(text, '\n'), 0o600))
}

// The import stops at the first line, whose broker refuses it, after the other broker has stored later lines.
func TestWriteReleasedLite(t *testing.T) {
	out := filepath.Join(os.Getenv("OUT"), "lite")
	require.NoError(t, os.Mkdir(out, 0o700))
	s, cluster := withCluster(t, testbroker.Brokers(2),
		testbroker.TypedTopic("chats", 1, testbroker.TypeLite), testbroker.TypedTopic("imported", 1, testbroker.TypeLite))
	dir := t.TempDir()
	s.ok("send chats first second --lite-topic a", "broker-a")
	s.ok("send chats first second --lite-topic d", "broker-b")
	file := filepath.Join(dir, "chats.jsonl")
	s.run(exitOK, "topic export chats "+file)
	require.NoError(t, os.CopyFS(out, os.DirFS(dir)))

	cluster.On(testbroker.SendMessage, testbroker.SendBatch).Server("broker-a").Reply(rocketmq.CodeNoPermission, "not now")
	s.run(exitPartial, "topic import imported "+file)
	require.Len(t, cluster.Messages("imported"), 2)
	require.NoError(t, os.CopyFS(filepath.Join(out, "rmq-resume"), os.DirFS(filepath.Join(filepath.Dir(s.env["RMQ_CONFIG"]), "rmq-resume"))))
	keepJSON(t, filepath.Join(out, "written.json"), map[string]string{"Dir": dir, "NameServers": s.env["NAMESRV_ADDR"]})
}

// Two users see four brokers, each with a replica. Then one of them forgets the replica of broker-a,
// broker-b, and broker-c, which returns. The other, who has a context, learns nothing of that.
func TestWriteReleasedBrokers(t *testing.T) {
	out, store := filepath.Join(os.Getenv("OUT"), "brokers"), t.TempDir()
	cluster := testbroker.New(t, testbroker.Dir(store), testbroker.Brokers(4), testbroker.Replicas(1))
	servers := cluster.NameServers()[0]
	informed, absent := newShell(t), newShell(t)
	informed.env["RMQ_CONFIG"] = filepath.Join(out, "informed", "contexts.json")
	informed.env["NAMESRV_ADDR"] = servers
	informed.ok("cluster list")
	absent.env["RMQ_CONFIG"] = filepath.Join(out, "absent", "contexts.json")
	absent.ok("context set prod --expect-brokers broker-a -n " + servers)
	absent.ok("context use prod")
	absent.ok("cluster list")

	for _, server := range []string{"broker-a-1", "broker-b-1", "broker-b", "broker-c-1", "broker-c"} {
		cluster.Kill(server)
	}
	informed.finds("doctor", "missing-replica", "missing-broker", "missing-broker")
	informed.ok("cluster forget broker-a broker-b broker-c --yes")
	cluster.Restart("broker-c")
	informed.until("cluster status broker-c", exitOK)
	informed.finds("doctor")

	require.NoError(t, os.CopyFS(filepath.Join(out, "namesrv"), os.DirFS(filepath.Join(store, "namesrv-0"))))
	keepJSON(t, filepath.Join(out, "written.json"), map[string]string{"NameServers": servers})
}
