package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// onReleases runs a test for each release that has files in testdata/released.
func onReleases(t *testing.T, test func(t *testing.T, release string)) {
	for _, release := range []string{"9a398a79", "49aa1346", "5a47fc25", "61f2affa"} {
		t.Run(release, func(t *testing.T) { test(t, release) })
	}
}

// onLaterReleases is onReleases for the files that came with lite topics.
func onLaterReleases(t *testing.T, test func(t *testing.T, release string)) {
	for _, release := range []string{"49aa1346", "5a47fc25", "61f2affa"} {
		t.Run(release, func(t *testing.T) { test(t, release) })
	}
}

// withReleasedFiles returns a shell whose contexts are in a copy of a directory of testdata/released,
// and that copy.
func withReleasedFiles(t *testing.T, from string) (shell, string) {
	s, dir := newShell(t), t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "released", from))))
	s.env["RMQ_CONFIG"] = filepath.Join(dir, "contexts.json")
	return s, dir
}

// writer says where a release has run. The names of checkpoints and of rosters depend on that.
type writer struct{ Dir, NameServers string }

func writerOf(t *testing.T, dir string) (w writer) {
	require.NoError(t, json.Unmarshal([]byte(fileText(t, filepath.Join(dir, "written.json"))), &w))
	return w
}

// checkpointPath returns the file of a checkpoint, whose name is a hash of the command.
func checkpointPath(dir, command string, identity ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", identity))
	return filepath.Join(dir, "rmq-resume", fmt.Sprintf("%s-%x.json", command, sum[:12]))
}

// releasedOrder returns one of the six messages of the export.
func releasedOrder(topic string, i int) *rocketmq.Message {
	m := &rocketmq.Message{
		Topic: topic, Body: []byte(fmt.Sprint(i) + strings.Repeat("\xff", i%2)), Tag: "paid", Keys: []string{"a", "b"},
		Properties: map[string]string{"region": "eu"},
	}
	if i%2 == 0 {
		m.ShardingKey = "customer"
	} else {
		m.Priority = rocketmq.PriorityLevel(i)
	}
	return m
}

func TestContextsOfReleases(t *testing.T) { onReleases(t, checkReleasedContexts) }

func checkReleasedContexts(t *testing.T, release string) {
	s, _ := withReleasedFiles(t, release)
	var notes strings.Builder
	saved, err := (&process{getenv: func(name string) string { return s.env[name] }, stderr: &notes}).loadContexts()
	require.NoError(t, err)
	require.Empty(t, notes.String())
	require.Equal(t, "prod", saved.Current)
	require.Equal(t, map[string]target{
		"prod": {
			NameServers: "prod:9876;prod2:9876", Namespace: "shop", AccessKey: "ann", SecretKey: "example",
			TLS: true, TLSCA: "/ca.pem", TLSCert: "/cert.pem", TLSKey: "/key.pem",
		},
		"test": {NameServers: "test:9876", TLS: true, TLSInsecure: true},
	}, saved.Contexts)
}

// An export of a release can be imported, and commands that a release has begun can be resumed.
func TestTransfersOfReleases(t *testing.T) { onReleases(t, checkReleasedTransfers) }

func checkReleasedTransfers(t *testing.T, release string) {
	s, dir := withReleasedFiles(t, release)
	cluster := testbroker.New(t, testbroker.Brokers(2),
		testbroker.Topic("orders", 1), testbroker.Topic("whole", 1), testbroker.Topic("imported", 1), testbroker.Topic("copied", 1))
	servers := cluster.NameServers()[0]
	s.env["NAMESRV_ADDR"] = servers
	p, err := producer.New(cluster.Client(t))
	require.NoError(t, err)
	for i := range 6 {
		_, err := p.Send(t.Context(), releasedOrder("orders", i), producer.To(rocketmq.Queue{Topic: "orders", Broker: cluster.Brokers()[i/3]}))
		require.NoError(t, err)
	}
	hasFrom := func(topic string, first int) {
		t.Helper()
		var want, got []*rocketmq.Message
		for i := first; i < 6; i++ {
			want = append(want, releasedOrder(topic, i))
		}
		for _, m := range cluster.Messages(topic) {
			sent := m.Message()
			sent.Priority = m.Priority()
			delete(sent.Properties, "_SYS_MSG_PRIORITY_")
			got = append(got, sent)
		}
		require.ElementsMatch(t, want, got)
	}

	written := writerOf(t, dir)
	checkpoints := func(in func(file string) string, servers string) []string {
		return []string{
			checkpointPath(dir, "import", "imported", in("in.jsonl"), "import", servers, ""),
			checkpointPath(dir, "export", "orders", in("out.jsonl"), "export", servers, ""),
			checkpointPath(dir, "copy", "orders", "copied", servers, "", "copy", servers, "", "tag", "[paid]"),
		}
	}
	in := func(file string) string { return filepath.Join(dir, file) }
	now := checkpoints(in, servers)
	for i, then := range checkpoints(func(file string) string { return written.Dir + "/" + file }, written.NameServers) {
		require.NoError(t, os.Rename(then, now[i]))
	}

	s.ok("topic import whole "+in("orders.jsonl"), "Imported 6 messages")
	hasFrom("whole", 0)

	require.NoError(t, os.Rename(in("orders.jsonl"), in("in.jsonl")))
	s.ok("topic import imported --resume "+in("in.jsonl"), "Imported 6 messages")
	hasFrom("imported", 2)

	s.ok("topic copy orders copied --tag paid --resume", "Copied 6 messages")
	hasFrom("copied", 3)

	begun := fileText(t, in("out.jsonl.partial"))
	s.ok("topic export orders --resume "+in("out.jsonl"), "Exported 6 messages")
	require.True(t, strings.HasPrefix(fileText(t, in("out.jsonl")), begun))
	cluster.CreateTopic("resumed", 1)
	s.ok("topic import resumed " + in("out.jsonl"))
	hasFrom("resumed", 0)
}

// An export keeps its lite topics, and a resumed import leaves out the lines that a release has stored
// ahead of the first one that failed.
func TestLiteExportsOfReleases(t *testing.T) { onLaterReleases(t, checkReleasedLiteExports) }

func checkReleasedLiteExports(t *testing.T, release string) {
	s, dir := withReleasedFiles(t, release+"/lite")
	cluster := testbroker.New(t, testbroker.Brokers(2),
		testbroker.TypedTopic("whole", 1, testbroker.TypeLite), testbroker.TypedTopic("imported", 1, testbroker.TypeLite))
	servers := cluster.NameServers()[0]
	s.env["NAMESRV_ADDR"] = servers
	file := filepath.Join(dir, "chats.jsonl")
	written := writerOf(t, dir)
	require.NoError(t, os.Rename(
		checkpointPath(dir, "import", "imported", written.Dir+"/chats.jsonl", "import", written.NameServers, ""),
		checkpointPath(dir, "import", "imported", file, "import", servers, "")))

	s.ok("topic import whole "+file, "Imported 4 messages")
	s.ok("msg list whole --lite-topic a --raw", "^first\nsecond\n$")
	s.ok("msg list whole --lite-topic d --raw", "^first\nsecond\n$")

	s.ok("topic import imported --resume "+file, "Imported 4 messages")
	s.ok("msg list imported --lite-topic a --raw", "^first\nsecond\n$")
	require.Len(t, cluster.Messages("imported"), 2)
}

// The brokers that a release has remembered are missed, except those that its files or its notes at the
// name server call retired. Only broker-a runs, without its replica.
func TestBrokersOfReleases(t *testing.T) { onLaterReleases(t, checkReleasedBrokers) }

func checkReleasedBrokers(t *testing.T, release string) {
	slow.Test(t)
	for _, c := range []struct {
		name, user, context string
		notes               bool
		missing             []string
	}{
		{name: "remembered", user: "absent", context: "prod@", missing: []string{"broker-a", "broker-b", "broker-c", "broker-d"}},
		{name: "retired in the file", user: "informed", missing: []string{"broker-c", "broker-d"}},
		{name: "retired in notes", user: "absent", context: "prod@", notes: true, missing: []string{"broker-c", "broker-d"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, dir := withReleasedFiles(t, release+"/brokers")
			store := t.TempDir()
			if c.notes {
				require.NoError(t, os.Rename(filepath.Join(dir, "namesrv"), filepath.Join(store, "namesrv")))
			}
			dev, _ := newShell(t).startDev(freePorts + " --dir " + store)
			roster := func(servers string) string {
				return filepath.Join(dir, c.user, "rmq-brokers", c.context+url.QueryEscape(servers)+".json")
			}
			require.NoError(t, os.Rename(roster(writerOf(t, dir).NameServers), roster(dev.NameServer)))
			s.env["RMQ_CONFIG"] = filepath.Join(dir, c.user, "contexts.json")
			if c.context == "" {
				s.env["NAMESRV_ADDR"] = dev.NameServer
			} else {
				require.Equal(t, []any{"broker-a"}, s.object("context show")["expectBrokers"])
				s.ok("context set prod -n " + dev.NameServer)
			}

			var report struct {
				Findings []struct{ Kind, Broker string }
			}
			out, _ := s.run(exitFailure, "doctor -o json")
			require.NoError(t, json.Unmarshal([]byte(out), &report))
			var missing []string
			for _, f := range report.Findings {
				require.Contains(t, []string{"missing-broker", "missing-replica"}, f.Kind)
				missing = append(missing, f.Broker)
			}
			require.ElementsMatch(t, c.missing, missing, out)
		})
	}
}
