package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// awaitBrokers waits until the name servers list a number of brokers for a topic.
func awaitBrokers(t *testing.T, cluster *testbroker.Cluster, topic string, n int) {
	a := admin.New(cluster.Client(t))
	require.Eventually(t, func() bool {
		route, err := a.Route(t.Context(), topic)
		return err == nil && len(route.Brokers) == n
	}, patience, time.Millisecond)
}

// However often a command is resumed while a broker of the target is down, the other one gets its share once.
func TestResumeWhileATargetBrokerIsDown(t *testing.T) {
	slow.Test(t)
	for _, command := range []string{"import", "copy"} {
		t.Run(command, func(t *testing.T) {
			s, _ := withCluster(t, testbroker.Brokers(2), testbroker.Topic("from", 5))
			to := testbroker.New(t, testbroker.Brokers(2), testbroker.Topic("to", 2), testbroker.Dir(t.TempDir()))
			s.ok("context set other -n " + to.NameServers()[0])
			line := "topic import to --context other " + tempFile(t, numbered(100))
			if command == "copy" {
				s.pipe(numbered(100)).ok("topic import from")
				line = "topic copy from to --to-context other"
			}
			var share int
			stops := func(flags string) (stderr string) {
				t.Helper()
				_, stderr = s.run(exitPartial, line+flags)
				if share == 0 {
					share = len(to.MessagesOn("broker-a", "to"))
				}
				require.Contains(t, stderr, fmt.Sprintf("stopped after %d messages", share))
				require.Len(t, to.MessagesOn("broker-a", "to"), share)
				return stderr
			}

			closed := to.On().Server("broker-b").Reply(rocketmq.CodeNoPermission, "closed")
			require.NotContains(t, stops(""), "may have been stored")
			closed.Remove()

			hanging := to.On().Server("broker-b").Drop()
			require.Contains(t, stops(" --resume --timeout 300ms"), fmt.Sprintf("Up to %d messages may have been stored", 100-share))
			require.Contains(t, stops(" --resume --timeout 300ms"), "nothing was sent")
			hanging.Remove()

			to.Kill("broker-b")
			awaitBrokers(t, to, "to", 1)
			stops(" --resume")
			stops(" --resume")
			to.Restart("broker-b")
			awaitBrokers(t, to, "to", 2)
			stdout, stderr := s.run(exitOK, line+" --resume")
			require.Contains(t, stdout, " 100 messages")
			require.Contains(t, stderr, fmt.Sprintf("Up to %d messages may have been stored", 100-share))
			require.Zero(t, requireNumbered(t, to, "to", 100))
		})
	}
}

// Lines are recognized by their text, so a refused one can be deleted, and equal ones all arrive.
func TestImportResumesAnEditedFile(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Topic("to", 2))
	const refused, same, other = `{"body":"refused","queue":1,"broker":"broker-a"}` + "\n", `{"body":"same"}` + "\n", `{"body":"other"}` + "\n"
	cluster.On(testbroker.SendMessage).Where(func(c *testbroker.Call) bool { return string(c.Body()) == "refused" }).Reply(rocketmq.CodeMessageIllegal, "no")
	s.pipe(same+refused+same).fails(exitPartial, "topic import to", "All lines before line 2 are imported, and 1 of the others")
	file := tempFile(t, refused+same+same+other)
	s.fails(exitPartial, "topic import to "+file, "stopped after 3 messages: "+file+": line 1: ")
	require.NoError(t, os.WriteFile(file, []byte(same+same+same), 0o600))
	stdout, stderr := s.run(exitOK, "topic import to --resume "+file)
	require.Contains(t, stdout, "Imported 4 messages")
	require.Contains(t, stderr, "stored 1 line that the file no longer has")
	require.Len(t, cluster.Messages("to"), 2+4)
}

func TestTransfersSayIfResumingAloneCannotHelp(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Proxy(), testbroker.TypedTopic("fifo", 1, testbroker.TypeFIFO))
	const correct, repeat = "To continue, first correct the cause", "To continue, repeat the command"
	const plain = `{"body":"tea"}` + "\n"
	s.fails(exitPartial, "topic import orders "+tempFile(t, plain+`{"bo`), correct)
	s.fails(exitPartial, "topic import fifo "+tempFile(t, plain), correct)
	s.fails(exitPartial, "topic copy orders fifo", correct)

	busy := cluster.On(testbroker.SendMessage).Reply(rocketmq.CodeSystemBusy, "busy")
	line := "topic import orders --timeout 500ms " + tempFile(t, plain)
	s.fails(exitPartial, line, repeat)
	busy.Remove()
	s.ok(line+" --resume", "Imported 1 message")
}

// A master whose replica is down stores what it is sent, although the send fails.
func TestImportDoesNotRepeatWhatIsNotReplicated(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Replicas(1), testbroker.SyncReplication())
	cluster.Kill("broker-a-1")
	line := "topic import orders --timeout 20s " + tempFile(t, numbered(10))
	s.fails(exitPartial, line, "they count as sent")
	s.ok(line+" --resume", "Imported 10 messages")
	require.Zero(t, requireNumbered(t, cluster, "orders", 10))
}

// A source broker hangs before its queues are opened, and dies. rmq has no other memory of it than the checkpoint.
func TestResumeAfterASourceBrokerHasDied(t *testing.T) {
	slow.Test(t)
	for _, retired := range []bool{false, true} {
		t.Run(fmt.Sprint("retired=", retired), func(t *testing.T) {
			s, from := withCluster(t, testbroker.Brokers(2), testbroker.Topic("from", 5), testbroker.Dir(t.TempDir()))
			to := testbroker.New(t, testbroker.Topic("from", 2))
			s.ok("context set other -n " + to.NameServers()[0])
			s.pipe(numbered(100)).ok("topic import from")
			file := tempFile(t, "")
			lines := []string{"topic export from " + file, "topic copy from --to-context other"}
			hanging := from.On().Server("broker-b").Drop()
			for _, line := range lines {
				s.fails(exitPartial, line+" --timeout 300ms", "--resume")
			}
			hanging.Remove()
			from.Kill("broker-b")
			awaitBrokers(t, from, "from", 1)
			for _, line := range append(lines, lines...) {
				require.NoError(t, os.RemoveAll(filepath.Join(filepath.Dir(s.env["RMQ_CONFIG"]), "rmq-brokers")))
				_, stderr := s.run(exitPartial, line+" --resume")
				require.Regexp(t, `(?s)broker-b.*To continue`, stderr)
			}
			require.NoFileExists(t, file)
			if retired {
				require.NoError(t, admin.New(from.Client(t)).ForgetBroker(t.Context(), "broker-b"))
				for _, line := range lines {
					s.fails(exitPartial, line+" --resume", "nothing to resume\nMessages are missing:\n  what was not yet read from broker-b")
				}
				return
			}
			from.Restart("broker-b")
			awaitBrokers(t, from, "from", 2)
			for _, line := range lines {
				s.ok(line+" --resume", " 100 messages")
			}
			require.Equal(t, 100, strings.Count(fileText(t, file), "\n"))
			require.Zero(t, requireNumbered(t, to, "from", 100))
		})
	}
}

// Messages that only other clients send arrive whole and in order, by import, copy and Load.
func TestTransfersTakeWhatOtherClientsSend(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Topic("imported", 1), testbroker.Topic("copied", 1), testbroker.Topic("loaded", 1))
	ends := []string{
		`"tag":"paid ","body":"a"}`,
		`"tag":"a||b","keys":["k"],"shardingKey":"s","properties":{"p":"1"},"body":"b"}`,
		`"keys":["k\t1","\n"],"body":"c"}`,
		`"tag":"t","keys":["k"],"shardingKey":"s","properties":{"p":"` + strings.Repeat("p", 32400) + `"},"body":"d"}`,
		`"body":"e"}`,
		`"shardingKey":"` + strings.Repeat("s", 32400) + `","body":"f"}`,
		`"tag":"a\u0001b","properties":{"p":"\u0001"},"body":"g"}`,
		`"tag":"empty","body":""}`,
		`"body":"i"}`,
	}
	s.pipe("{" + strings.Join(ends, "\n{")).ok("topic import orders")
	file := tempFile(t, "")
	s.ok("topic export orders " + file)
	s.ok("topic import imported " + file)
	s.ok("topic copy orders copied")
	require.Equal(t, len(ends), cluster.Load("loaded", file))
	for _, topic := range []string{"orders", "imported", "copied", "loaded"} {
		lines := strings.Split(strings.TrimSpace(s.ok("topic export "+topic)), "\n")
		require.Len(t, lines, len(ends))
		for i, line := range lines {
			_, end, _ := strings.Cut(line, `Z",`)
			require.True(t, ends[i] == end, "%s has %.200s", topic, end)
		}
	}
}

// Brokers limit the size of a body after compression.
func TestTransfersTakeLargeBodies(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Topic("copied", 1))
	s.pipe(`{"body":"a"}` + "\n" + `{"body":"` + strings.Repeat("b", rocketmq.MaxBody+1) + `"}`).ok("topic import orders")
	s.ok("topic copy orders copied", "Copied 2 ")
	require.Equal(t, rocketmq.MaxBody+1, len(cluster.Messages("copied")[1].Body))
	require.Equal(t, 2, cluster.Load("copied", tempFile(t, s.ok("topic export orders"))))
}

func TestImportNamesIgnoredKeys(t *testing.T) {
	s, _ := withCluster(t)
	notes := func(lines string) string {
		_, stderr := s.pipe(lines).run(exitOK, "topic import orders")
		return stderr
	}
	require.Equal(t, `standard input: line 1: ignoring "to", here and in later lines. Only "body" becomes the body; to send each line as a body, use rmq send.
standard input: line 3: ignoring "error", "\x1b", here and in later lines.
`, notes(`{"id":7,"body":"hi","to":"x"}`+"\n"+`{"body":"hi","to":"y"}`+"\n"+`{"body":"hi","error":1,"\u001b":1,"to":"y"}`))

	var many strings.Builder
	for i := range 3 * maxIgnored {
		fmt.Fprintf(&many, `{"body":"hi","%d%s":1}`+"\n", i, strings.Repeat("k", 1000))
	}
	text := notes(many.String())
	require.Equal(t, 1, strings.Count(text, "further keys"))
	require.Less(t, len(text), 1500)

	s.ok("consume orders -c 1 --max-attempts 1 --exec false -g billing")
	for _, line := range []string{"topic export orders", "msg list orders -o json", "dlq list billing -o json"} {
		require.Empty(t, notes(s.ok(line)), line)
	}
}
