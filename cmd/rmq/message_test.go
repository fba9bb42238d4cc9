package main

import (
	"encoding/json"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestSendAndSelect(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("send orders a -k k1 -k k2 -t paid -p list=x,y")
	s.pipe("b\r\n\nc").ok("send orders -q", "^$")
	s.ok("send orders -c 2 -- -1", "offset 4")
	s.ok("send orders later --delay 1h", "later")
	require.Len(t, cluster.Messages("orders"), 5)
	require.Equal(t, 1, cluster.Delayed())
	for flags, want := range map[string]string{
		"": "a b c -1 -1", "-t paid -t other": "a", "-k k2": "a", "-p list=x,y": "a", "--grep [bc]": "b c",
		"--last 3": "c -1 -1", "--queue 0 --from 2 -c 1": "c", "--from 1h -c 2": "a b",
	} {
		require.Equal(t, strings.Fields(want), strings.Fields(s.ok("msg list orders --raw "+flags)), flags)
	}
	s.ok("msg find orders k2", "tag=paid  key=k1,k2  a\n$")
	s.fails(exitNotFound, "msg find orders k3", "k3")
	s.fails(exitNotFound, "msg list orders -t other", "no message")
	s.fails(exitNotFound, "msg list orders --until 1h", "no message")
	s.fails(exitNotFound, "send ordrs a", "topic ordrs does not exist; did you mean orders?")
}

func TestSendWithPriority(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("send orders a")
	id := s.object("send orders b --priority 0")["id"].(string)
	for _, m := range cluster.Messages("orders") {
		require.Equal(t, map[string]string{"a": "none", "b": "0"}[string(m.Body)], m.Priority().String())
	}
	s.ok("msg get "+id, "_SYS_MSG_PRIORITY_=0")
}

func TestSendStopsAtAFailure(t *testing.T) {
	s, cluster := withCluster(t)
	cluster.On(testbroker.SendMessage).Skip(1).Reply(rocketmq.CodeMessageIllegal, "no\x1b")
	_, stderr := s.run(exitPartial, "send orders a b c --no-trace")
	require.Contains(t, stderr, "stopped after 1 message:")
	require.NotContains(t, stderr, "\x1b")
}

func TestBinaryBody(t *testing.T) {
	const body = "\xff\x1b[2J\n"
	s, cluster := withCluster(t)
	get := "msg get " + s.pipe(body).object("send orders --file -")["id"].(string)
	require.Len(t, cluster.Messages("orders"), 1)
	require.Equal(t, body, s.ok(get+" --raw"))
	require.Equal(t, "/xtbMkoK", s.object(get)["bodyBase64"])
	s.terminal = true
	for _, line := range []string{get, get + " --raw", "msg list orders"} {
		require.Contains(t, s.ok(line), `\xff\x1b[2J`)
	}
}

func TestTailFollows(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("send orders old")
	next, _ := s.start("tail orders --from earliest -o json")
	require.Contains(t, next(), `"body":"old"`)
	s.ok("send orders new")
	require.Contains(t, next(), `"body":"new"`)
	_, stderr := s.run(exitNotFound, "tail ordrs")
	require.Equal(t, 1, strings.Count(stderr, "did you mean orders?"))
}

func TestConsumeCommitsOnlyWhatItPrints(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("send orders a b c d e")
	s.ok("consume orders -g billing -c 2 --raw", "^a\nb\n$")
	r, closed := io.Pipe()
	require.NoError(t, r.Close())
	code, _ := s.exec(t.Context(), rootCommand(), "consume orders -g billing", closed)
	require.Equal(t, exitFailure, code)
	s.ok("consume orders -g billing -c 1 --raw", "^c\n$")
	require.EqualValues(t, 2, cluster.Lag("billing", "orders"))
	require.Zero(t, cluster.Delayed())
}

func TestDeadLetters(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the commands are for sh")
	}
	s, cluster := withCluster(t)
	s.ok("send orders good bad worse -t paid")
	s.fails(exitNotFound, "dlq resend billing --all", "no dead letters")
	out, stderr := s.run(exitOK, "consume orders -g billing -c 3 --max-attempts 1 --exec 'grep good && echo $RMQ_TAG'")
	require.Equal(t, "good\npaid\n", out)
	require.Regexp(t, `^(Attempt 1 of \w+ failed: exit status 1\n){2}$`, stderr)

	dead := cluster.DeadLetters("billing")
	require.Len(t, dead, 2)
	first, second := string(dead[0].Body), string(dead[1].Body)
	require.ElementsMatch(t, []string{"bad", "worse"}, []string{first, second}) // they are sent back concurrently
	s.ok("dlq resend billing "+dead[0].ID, "Resent 1 dead letter ")
	s.ok("consume orders -g billing -c 1 --raw", "^"+first+"\n$")
	s.ok("dlq list billing", "resent .* "+first+"\n")
	require.Equal(t, second, s.object("dlq list billing --pending")["body"])
}

func TestDumpEscapesPropertyNames(t *testing.T) {
	dir := t.TempDir()
	s := newShell(t)
	_, stop := s.startDev(freePorts + " --dir " + dir)
	s.ok("topic create orders")
	s.ok("send orders x -p a\x1bb=1")
	stop()
	require.NotContains(t, s.ok("store dump "+dir+" --topic orders", `p\."a.x1bb"=1`), "\x1b")
}

func TestBench(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("bench -c 200", "\nsend +200 ", "\nreceive +200 ")
	require.NotContains(t, s.ok("topic list --all")+s.ok("group list --all"), "rmq-bench")
}

func TestGetDelayedMessage(t *testing.T) {
	s, _ := withCluster(t)
	s.ok("msg get "+s.object("send orders a --delay 1h")["offsetId"].(string), "Stored in: +rmq_sys_wheel_timer", "Due: +2")
}

func TestHintsOfSearchByID(t *testing.T) {
	s := withUsers(t)
	for _, line := range []string{"msg get order-1", "msg history order-1"} {
		s.fails(exitNotFound, line, "rmq msg find")
		s.fails(exitDenied, line+" --access-key shop --secret-key shop-secret", "--topic")
	}
}

func TestHabitsFromOtherTools(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("send orders -t paid -- -")
	require.Len(t, cluster.Messages("orders"), 1)
	s.ok("msg list orders -t 'new || paid'", "paid")
	s.fails(exitUsage, "msg list orders -t paid||", "empty part")
	s.fails(exitNotFound, "msg list orders -t 'paid '", "no message matches")
	s.ok("msg list orders -t *", "paid")
	s.ok("consume orders -g billing -c 1 -t new||paid", "paid")
	s.fails(exitUsage, "send orders -", "--file -")
	s.fails(exitUsage, "send orders a --delay 1y", "3d")
	s.fails(exitUsage, "lag --json", "-o json")
	require.Equal(t, s.ok("version"), s.ok("--version"))
}

func TestBornTimeInMicroseconds(t *testing.T) {
	born := time.UnixMilli(time.Now().UnixMicro())
	for _, row := range []any{newMessageRow(&rocketmq.MessageView{BornAt: born}), newEventRow(admin.Event{Time: born})} {
		_, err := json.Marshal(row)
		require.NoError(t, err)
	}
}
