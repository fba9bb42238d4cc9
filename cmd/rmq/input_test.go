package main

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestLinesAsEditorsSaveThem(t *testing.T) {
	s, cluster := withCluster(t)
	for _, lines := range []string{"\ufeffa\r\nb\r\n", "\xff\xfea\x00\r\x00\n\x00b\x00", "a\rb\r"} {
		s.pipe(lines).ok("send orders")
	}
	s.pipe("\ufeffa\r\n").ok("send orders --file -")
	bodies := rows(cluster.Messages("orders"), func(m *rocketmq.MessageView) string { return string(m.Body) })
	require.Equal(t, []string{"a", "b", "a", "b", "a", "b", "\ufeffa\r\n"}, bodies)
	_, note := s.pipe("a\n \n").run(exitOK, "send orders")
	require.Contains(t, note, "white space")
}

// Nothing is sent in place of damaged text, but U+FFFD is a character like others.
func TestDamagedLinesAreNotSent(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("topic create orders --queues 1")
	wide := func(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }
	line := func(body string) string { return "\xff\xfe" + wide(`{"body":"`) + body + wide("\"}\n") }
	for _, command := range []string{"send orders", "topic import orders -"} {
		s.pipe(line("\x3d\xd8")).fails(exitFailure, command, "UTF-16 text is damaged")
		s.pipe(line("a\x00")[2:]).fails(exitFailure, command, "nor UTF-16 with a byte order mark")
	}
	for _, text := range []string{line("\xfd\xff"), "{\"body\":\"\ufffd\"}", "\ufeff{\"body\":\"\ufffd\"}"} {
		s.pipe(text).ok("topic import orders -")
	}
	bodies := rows(cluster.Messages("orders"), func(m *rocketmq.MessageView) string { return string(m.Body) })
	require.Equal(t, []string{"\ufffd", "\ufffd", "\ufffd"}, bodies)
}

func TestNotesDoNotRepeatLongInput(t *testing.T) {
	_, note := newShell(t).run(exitNotFound, "context use "+strings.Repeat("x", 100_000))
	require.Contains(t, note, "xxx")
	require.Less(t, len(note), 20<<10)
}

func TestSecretsAsEditorsSaveThem(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Users(testbroker.User{Name: "root", Password: "long secret", Super: true}))
	set := "context set test --access-key root --secret-stdin -n " + cluster.NameServers()[0]
	s.pipe("\ufefflong secret\r\n").ok(set)
	s.ok("topic list --context test")
	s.pipe("p\xe4ss\n").fails(exitUsage, set, "not UTF-8")
	s.pipe(strings.Repeat("x", maxContextFile)).fails(exitFailure, set, "limit of 1 MiB")
	s.pipe("\nsecret\n").fails(exitUsage, set, "is empty")
	_, note := s.pipe("secret \r\n").run(exitOK, set)
	require.Contains(t, note, "white space")
}

func TestContextsAsPeopleWriteThem(t *testing.T) {
	s := newShell(t)
	s.ok("context set prod -n prod:1")
	write := func(text string) { require.NoError(t, os.WriteFile(s.env["RMQ_CONFIG"], []byte(text), 0o600)) }
	const clean = "{\"current\": \"prod\",\r\n\"contexts\": {\"prod\": {\"nameServers\": \"prod:1\"}}}"
	write("\ufeff" + clean)
	s.ok("context show", "prod:1")
	write(strings.Replace(clean, `"prod",`, `"Prod",`, 1))
	s.fails(exitNotFound, "context show", `no context "Prod"; did you mean prod?`)
	s.ok("context show -n other:1", "other:1")
	s.ok("context use prod")
	write(strings.Replace(clean, "nameServers", "nameServer", 1))
	s.fails(exitFailure, "context show", `unknown field "nameServer"`)
	write(strings.Replace(clean, "}}}", "},}}", 1))
	s.fails(exitFailure, "context show", "line 2")
	write(strings.Replace(clean, "prod:1", "pr\xf6d:1", 1))
	s.fails(exitFailure, "context show", "line 2 is not UTF-8")
	write("\xff\xfe{\x00\"\x00\x3d\xd8\"\x00:\x001\x00}\x00")
	s.fails(exitFailure, "context show", "line 1: the UTF-16 text is damaged")
	write(clean + strings.Repeat(" ", maxContextFile))
	s.fails(exitFailure, "context show", "limit of 1 MiB")
	for want, value := range map[int]string{exitOK: `{"%s": 1}`, exitFailure: `{"contexts": {"%s": 1}}`} {
		write(strings.Replace(value, "%s", strings.Repeat("x", 10_000), 1))
		_, note := s.run(want, "context list")
		require.Less(t, len(note), 1000, "it repeats the input")
	}
}

func TestTimesAndDurationsHaveOneSyntax(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("send orders early --timeout 1d")
	s.ok("send orders late --delay 1d", "later")
	for _, from := range []string{"1w", "2020/12/26", "2020-12-26#01:00:00:000", "2020-12-26T01:00:00+0800", "@1600000000000"} {
		s.ok("msg list orders --from "+from, "early")
	}
	s.fails(exitUsage, "msg list orders --from 01/02/2026", "year first")
	s.fails(exitUsage, "send orders a --delay 30", "unit")
}

func TestOffsetThatIsATime(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("send orders a b")
	s.ok("group create billing")
	hourAgo := time.Now().Add(-time.Hour)
	millis := strconv.FormatInt(hourAgo.UnixMilli(), 10)
	for _, line := range []string{"msg list orders", "tail orders -c 2", "consume orders -g audit -c 2"} {
		out, note := s.run(exitOK, line+" --raw --from "+millis)
		require.Equal(t, "a\nb\n", out)
		require.Contains(t, note, "read as the time")
	}
	s.fails(exitFailure, "group reset billing orders -y --to "+millis, "--to @"+millis)
	s.fails(exitNotFound, "msg list orders --from "+strconv.FormatInt(hourAgo.Unix(), 10), "--from @")
	require.Equal(t, "b\n", s.ok("msg list orders --raw --from 1"))
	s.fails(exitUsage, "store dump missing --topic orders --from "+millis, "not a time")
}

func TestEmptyFlagsDoNotSelectEverything(t *testing.T) {
	s, _ := withCluster(t)
	for _, line := range []string{
		"topic create carts --cluster", "msg get 00 --topic", "msg list orders --key", "msg list orders --grep",
		"group reset g orders --to 0 --queue 0 -y --broker", "acl grant ann Topic:a Pub --source", "store dump . --topic",
		"consume orders -g g --exec", "console --listen", "proxy --listen", "proxy --grpc-client-ca", "dev --dir",
	} {
		s.fails(exitUsage, line+" ''", line[strings.LastIndex(line, " ")+1:]+" is empty")
	}
	s.fails(exitUsage, "msg list orders --until 0001-01-01T00:00:00Z", "zero time")
	s.ok("send orders a --tag '' --sharding-key '' --namespace '' --access-key '' --tls-ca ''")
}

func TestEmptyBodyIsNotSent(t *testing.T) {
	s, _ := withCluster(t)
	s.fails(exitUsage, "send orders a ''", "BODY is empty")
	s.pipe("").fails(exitFailure, "send orders --file -", "the body is empty")
}

func TestPartialResultsAreMarked(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Brokers(2))
	s.ok("send orders a b c d")
	s.ok("group create idle")
	s.ok("group create billing")
	s.ok("group reset billing orders --to earliest -y")
	require.NotContains(t, s.ok("lag billing -o json", `"lag":4`), "partial")
	cluster.On().Server("broker-b").Reply(rocketmq.CodeSystemError, "broken")
	for _, line := range []string{
		"lag", "lag billing", "group describe billing", "group list", "topic list", "topic describe orders", "top --once", "group create audit",
	} {
		out, _ := s.run(exitPartial, line+" -o json")
		require.True(t, json.Valid([]byte(out)), out)
		require.Contains(t, out, `"partial":true,"failedBrokers":["broker-b"]}`, line)
	}
	next, stop := s.start("lag billing --watch -o json")
	require.Contains(t, next(), `"partial":true`)
	stop()
	s.run(exitPartial, "msg list orders --count 1")
}

func TestLagWithoutOffsetsIsNotZero(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("group create idle")
	s.ok("lag idle -o json", `"lag":0`, `"noOffsets":true`)
	require.NotContains(t, s.ok("lag idle"), "Lag:")
}

func TestLagFromASlaveIsMarked(t *testing.T) {
	s, cluster := withCluster(t, testbroker.Replicas(1))
	cluster.Kill("broker-a")
	out, note := s.run(exitOK, "lag TOOLS_CONSUMER -o json")
	require.Contains(t, out, `"staleBrokers":["broker-a"]`)
	require.Contains(t, note, "may be too small")
}
