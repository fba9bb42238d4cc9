package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func tempFile(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "messages.jsonl")
	if text != "" {
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	return name
}

func fileText(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}

// numbered returns lines whose bodies count from 0. The tag names the series that must stay in order:
// one of 7 sharding keys, or one of 5 queues on 2 brokers.
func numbered(n int) string {
	var b strings.Builder
	for i := range n {
		if i%2 == 0 {
			fmt.Fprintf(&b, `{"body":"%d","tag":"key%d","shardingKey":"key%[2]d"}`+"\n", i, i%7)
		} else {
			fmt.Fprintf(&b, `{"body":"%d","tag":"%[2]c%[3]d","broker":"broker-%[2]c","queue":%[3]d}`+"\n", i, 'a'+i/10%2, i/2%5)
		}
	}
	return b.String()
}

// requireNumbered checks that a topic has all of numbered(n), with each series in one queue and in
// order. It returns how many are there more than once.
func requireNumbered(t *testing.T, cluster *testbroker.Cluster, topic string, n int) (duplicates int) {
	t.Helper()
	seen, last, queues := map[int]bool{}, map[string]int{}, map[string]rocketmq.Queue{}
	for _, m := range cluster.Messages(topic) {
		i, _ := strconv.Atoi(string(m.Body))
		if seen[i] {
			duplicates++
			continue
		}
		if q, known := queues[m.Tag]; known && (q != m.Queue || i < last[m.Tag]) {
			t.Fatalf("series %s: %d in %s follows %d in %s", m.Tag, i, m.Queue, last[m.Tag], q)
		}
		seen[i], last[m.Tag], queues[m.Tag] = true, i, m.Queue
	}
	require.Equal(t, n, len(seen))
	return duplicates
}

func TestExportAndImportKeepTheContent(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Topic("copy", 1), testbroker.Topic("listed", 1))
	s.ok("send orders 'two books' -k a -k b -t paid -p region=eu --sharding-key s")
	s.pipe("\xff\x00\n\xed\xa0\x80").ok("send orders --file - --priority 3")
	file := tempFile(t, "")
	s.ok("topic export orders "+file, "Exported 2 messages")
	require.Contains(t, fileText(t, file), `"body":"two books"`)
	require.Equal(t, fileText(t, file), s.ok("topic export orders"))
	require.Equal(t, map[string]any{"topic": "copy", "messages": 2.0}, s.object("topic import copy "+file))
	listed := s.ok("msg list orders -o json")
	s.pipe(listed).ok("topic import listed")
	for _, topic := range []string{"copy", "listed"} {
		for i, was := range cluster.Messages("orders") {
			got, want := cluster.Messages(topic)[i], was.Message()
			want.Topic = topic
			require.Equal(t, want, got.Message())
			require.Equal(t, []string{"none", "3"}[i], got.Priority().String())
			require.NotEqual(t, was.ID, got.ID)
		}
	}

	var exported, printed map[string]any
	require.NoError(t, json.NewDecoder(strings.NewReader(fileText(t, file))).Decode(&exported))
	require.NoError(t, json.NewDecoder(strings.NewReader(listed)).Decode(&printed))
	exported["storedAt"] = printed["storedAt"] // in another zone
	require.Subset(t, printed, exported)
	require.Equal(t, 1, strings.Count(s.ok("topic export orders --tag paid"), "\n"))
	require.Equal(t, 1, strings.Count(s.ok("topic export orders --count 1"), "\n"))
	require.Contains(t, s.ok("topic export orders --from 1"), `"offset":1,`)
}

func TestExportAndImportRefuse(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("send orders hello")
	mine, file := tempFile(t, "mine"), tempFile(t, "")
	s.fails(exitFailure, "topic export orders "+mine, "--force")
	s.fails(exitNotFound, "topic export orders --force --until 1h "+mine, "no message matches")
	require.Equal(t, "mine", fileText(t, mine))
	s.ok("topic export orders --force " + mine)
	require.Contains(t, fileText(t, mine), "hello")
	s.fails(exitFailure, "topic export orders --force "+t.TempDir(), "not a regular file")
	s.fails(exitNotFound, "topic export odrers "+file, "did you mean orders?")
	s.fails(exitNotFound, "topic export orders --resume "+file, "nothing to resume")
	left, err := os.ReadDir(filepath.Dir(file))
	require.NoError(t, err)
	require.Empty(t, left)

	s.fails(exitNotFound, "topic import odrers "+mine, "does not exist")
	s.fails(exitNotFound, "topic import orders", "standard input has no messages")
	s.fails(exitUsage, "topic import orders --resume", "regular FILE")
	s.fails(exitFailure, "topic import orders x.partial", "unfinished export")
	s.pipe("{\"body\":\"a\"}\n\nb\n").fails(exitPartial, "topic import orders", "All lines up to 1 are imported")
	s.fails(exitUsage, "topic copy orders", "to itself")
	s.fails(exitNotFound, "topic copy orders --to-context none", "no context")
	s.fails(exitNotFound, "topic copy orders none", "in the target cluster")
}

func TestImportContinuesAfterABadLine(t *testing.T) {
	s, cluster := withCluster(t)
	good := numbered(10)
	file := tempFile(t, strings.Replace(good, `{"body":"6"`, `{"body":6`, 1))
	s.fails(exitPartial, "topic import orders "+file, "stopped after 6 messages: "+file+": line 7: ")
	s.fails(exitFailure, "topic import orders "+file, "continue with --resume")
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(good, `"2"`, `"22"`, 1)), 0o600))
	s.fails(exitPartial, "topic import orders --resume "+file, "have changed")
	require.NoError(t, os.WriteFile(file, []byte(good), 0o600))
	s.ok("topic import orders --resume "+file, "Imported 10 messages")
	require.Zero(t, requireNumbered(t, cluster, "orders", 10))
	s.fails(exitNotFound, "topic import orders --resume "+file, "nothing to resume")
}

// The order holds with more and with fewer queues, at brokers that reorder requests as Apache's do.
func TestCopyKeepsTheOrder(t *testing.T) {
	slow.Test(t)
	const n = 2*msgfile.RoundMessages + 100
	s, from := withCluster(t, testbroker.Brokers(2), testbroker.Topic("five", 5), knob.Reorder())
	to := testbroker.New(t, testbroker.Topic("five", 3), testbroker.Topic("many", 16), knob.Reorder())
	s.ok("context set other -n " + to.NameServers()[0])
	s.pipe(numbered(n)).ok("topic import five")
	require.Zero(t, requireNumbered(t, from, "five", n))
	s.ok("topic copy five --to-context other", fmt.Sprint("Copied ", n))
	require.Zero(t, requireNumbered(t, to, "five", n))
	s.ok("topic copy five many --to-context other")
	require.Zero(t, requireNumbered(t, to, "many", n))

	p, err := producer.New(to.Client(t))
	require.NoError(t, err)
	live, err := p.Send(t.Context(), &rocketmq.Message{Topic: "many", ShardingKey: "key3", Body: []byte("live")})
	require.NoError(t, err)
	for _, m := range to.Messages("many") {
		if m.ShardingKey == "key3" && m.Queue != live.Queue {
			t.Fatalf("a producer uses %s for the key, and the copy %s", live.Queue, m.Queue)
		}
	}
}

// A request that fails lets no later message overtake, and Ctrl-C leaves no message twice.
func TestCopyResumes(t *testing.T) {
	slow.Test(t)
	const n = 4 * msgfile.RoundMessages
	s, cluster := withCluster(t, testbroker.Topic("from", 5), testbroker.Topic("refused", 3), testbroker.Topic("stopped", 3))
	s.pipe(numbered(n)).ok("topic import from")

	refusal := cluster.On(testbroker.SendBatch).Topic("refused").Skip(4).Reply(rocketmq.CodeNoPermission, "closed")
	s.fails(exitPartial, "topic copy from refused --from 1h", "closed\nTo continue")
	refusal.Remove()
	s.ok("topic copy from refused --from 1h --resume", fmt.Sprint("Copied ", n))
	require.Zero(t, requireNumbered(t, cluster, "refused", n))

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	cluster.On(testbroker.SendBatch).Topic("stopped").Observe(func(*testbroker.Call) { interrupt() })
	code, stderr := s.exec(ctx, rootCommand(), "topic copy from stopped", io.Discard)
	require.Equal(t, exitPartial, code, stderr)
	require.Contains(t, stderr, "stopped after 4096 messages: interrupted")
	s.ok("topic copy from stopped --resume")
	require.Zero(t, requireNumbered(t, cluster, "stopped", n))
}

func TestExportResumesWhenABrokerIsBack(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Brokers(2), testbroker.Topic("from", 5))
	s.pipe(numbered(200)).ok("topic import from")
	file := tempFile(t, "")
	export := "topic export from " + file
	down := cluster.On().Server("broker-b").Reply(rocketmq.CodeSystemError, "down")
	s.fails(exitPartial, export, "--resume")
	down.Remove()
	require.NoFileExists(t, file)
	s.fails(exitFailure, export, "continue that export with --resume")
	s.fails(exitNotFound, export+" --resume --tag a1", "nothing to resume")

	part := fileText(t, file+partialSuffix)
	require.NoError(t, os.WriteFile(file+partialSuffix, []byte(part[1:]+" "), 0o600))
	s.fails(exitFailure, export+" --resume", "has changed")
	require.NoError(t, os.WriteFile(file+partialSuffix, []byte(part+`{"id":"torn`), 0o600))
	s.ok(export+" --resume", "Exported 200 messages")
	require.NoFileExists(t, file+partialSuffix)
	require.Equal(t, 200, cluster.Load("orders", file))
	require.Zero(t, requireNumbered(t, cluster, "orders", 200))
}

// withDamage returns a cluster in which the second of n messages in orders is damaged.
func withDamage(t *testing.T, n int) (shell, *testbroker.Cluster) {
	dir := t.TempDir()
	s, cluster := withCluster(t, testbroker.Dir(dir), testbroker.Topic("copy", 1))
	s.pipe(numbered(n)).ok("topic import orders")
	_, at, err := wire.ParseOffsetMsgID(cluster.Messages("orders")[1].OffsetID)
	require.NoError(t, err)
	f, err := mfile.OS().Open(filepath.Join(dir, "broker-a", "commitlog", mfile.FileName(0)))
	require.NoError(t, err)
	const body = 88
	f.Data()[at+body] ^= 4
	require.NoError(t, f.Close())
	return s, cluster
}

func TestExportAndCopyRememberDamage(t *testing.T) {
	const damaged = "offsets [1]: damaged"
	s, cluster := withDamage(t, 600)
	file := tempFile(t, "")
	for _, line := range []string{"topic export orders " + file, "topic copy orders copy"} {
		down := cluster.On(testbroker.PullMessage).Where(func(c *testbroker.Call) bool {
			offset, _ := c.Field("queueOffset")
			return len(offset) > 1
		}).Reply(rocketmq.CodeSystemError, "down")
		s.fails(exitPartial, line, damaged+" in the broker's store\nTo continue")
		down.Remove()
		_, stderr := s.run(exitPartial, line+" --resume")
		require.Contains(t, stderr, "finished with 599 messages")
		require.Equal(t, 1, strings.Count(stderr, damaged), stderr)
	}
	s.fails(exitNotFound, "topic copy orders copy --resume", "nothing to resume")
	require.Equal(t, 599, strings.Count(fileText(t, file), "\n"))
	require.Len(t, cluster.Messages("copy"), 599)
	s.fails(exitPartial, "topic export orders --count 2 "+tempFile(t, ""), damaged)
	s.fails(exitPartial, "topic export orders --tag none", damaged)
	s.ok("topic export orders --count 1")
	s.ok("topic export orders --from 2 --tag key0")
}

func TestExportNoticesARecreatedTopic(t *testing.T) {
	s, cluster := withCluster(t)
	s.pipe(numbered(60)).ok("topic import orders")
	export := "topic export orders " + tempFile(t, "")
	down := cluster.On(testbroker.PullMessage).Skip(1).Reply(rocketmq.CodeSystemError, "down")
	s.fails(exitPartial, export, "--resume")
	down.Remove()
	s.ok("topic delete orders -y")
	s.ok("topic create orders")
	s.fails(exitPartial, export+" --resume", "no longer reaches offset")
}

func TestCheckpointBoundsItsGaps(t *testing.T) {
	var k checkpoint
	for i := range 2 * maxGaps {
		k.noteGap(fmt.Errorf("%d%s", i, strings.Repeat("x", 2*maxGapText)))
	}
	require.Len(t, k.Gaps, maxGaps)
	require.Len(t, k.Gaps[0], maxGapText)
	require.ErrorContains(t, k.finish(nil, true), "and more")
}

func TestCopyKnowsItsClusterUnderAnotherName(t *testing.T) {
	s, cluster := withCluster(t, testbroker.NameServers(2))
	s.ok("send orders a")
	s.ok("context set same -n " + cluster.NameServers()[1])
	s.fails(exitUsage, "topic copy orders --to-context same -n "+cluster.NameServers()[0], "to itself")
	require.Len(t, cluster.Messages("orders"), 1)
}

// A message that only just fitted into the source must not hold up the others for ever.
func TestCopySkipsWhatTheTargetRefuses(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Topic("copy", 1))
	s.pipe(`{"body":"a","properties":{"p":"` + strings.Repeat("p", 32400) + `"}}`).ok("topic import orders")
	s.ok("send orders b c d")
	cluster.On(testbroker.SendMessage).Topic("copy").Times(1).Reply(rocketmq.CodeMessageIllegal, "too long")
	_, stderr := s.run(exitPartial, "topic copy orders copy")
	require.Regexp(t, `(?s)finished with 3 messages.*skipped the message on broker-a in queue 0 at offset 0: .*too long`, stderr)
	require.Len(t, cluster.Messages("copy"), 3)
	s.fails(exitFailure, "topic copy orders SCHEDULE_TOPIC_XXXX", "takes no messages")
}

func TestCopyKnowsItsClusterBehindAProxy(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Proxy())
	s.ok("send orders a")
	s.ok("context set direct -n " + cluster.Addr("namesrv-0"))
	s.fails(exitUsage, "topic copy orders --to-context direct -n "+cluster.NameServers()[0], "to itself")
	require.Len(t, cluster.Messages("orders"), 1)
}

func TestExportNamesUnreadableQueues(t *testing.T) {
	s, c := withCluster(t, testbroker.Topic("refunds", 2))
	sendRefund(t, c, 0)
	s.hideQueue()
	s.ok("topic export refunds")
	sendRefund(t, c, 1)
	for _, line := range []string{"topic export refunds", "msg list refunds", "topic copy refunds orders"} {
		_, stderr := s.run(exitPartial, line)
		require.Contains(t, stderr, "refunds/broker-a/1 is written to", line)
	}
}

func TestImportReportsRepeatedSends(t *testing.T) {
	s, cluster := withCluster(t)
	cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeSystemError, "try again")
	_, stderr := s.pipe(`{"body":"a"}`).run(exitOK, "topic import orders")
	require.Contains(t, stderr, "Sent 1 message again")

	cluster.CreateTopic("copy", 1)
	require.Len(t, cluster.Messages("orders"), 1)
	cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeSystemError, "try again")
	_, stderr = s.run(exitOK, "topic copy orders copy")
	require.Contains(t, stderr, "Sent 1 message again")
}
