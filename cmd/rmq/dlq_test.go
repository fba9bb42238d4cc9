package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestDeadLettersByReason(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t)
	s.ok("send orders 1 2 -t timeout")
	s.ok("send orders 3 -t declined")
	s.ok("send orders 4 -t test")
	push, err := consumer.NewPush(cluster.Client(t), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			return consumer.DeadLetter(fmt.Errorf("order %s:\u202e %s", m.Body, m.Tag))
		})))
	require.NoError(t, err)
	cluster.Run(t, push)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 4))
	require.NoError(t, push.Close(t.Context()))

	s.ok("dlq reasons", `REASON\n2 +billing .* order <n>: timeout\n1 .* declined\n1 .* test\n$`)
	s.ok("dlq list billing --reason 'order <n>: declined'", `^.*\(dead letter: order 3:\\u202e declined\).*\n$`)
	letter := s.object("dlq list billing -t test")
	require.Equal(t, []any{"dead letter: order 4:\u202e test", nil, false}, []any{letter["error"], letter["reason"], letter["discarded"]})

	s.ok(fmt.Sprint("msg history ", letter["id"]), `dead-lettered +billing .* dead letter: order 4:\\u202e test\n`)

	s.fails(exitNotFound, "dlq reasons biling", "did you mean billing?")
	s.fails(exitUsage, "dlq discard billing --all", "discard 4 dead letters of billing; confirm with --yes")
	s.fails(exitNotFound, "dlq discard other --all", "group other has no dead letters")
	asked := s
	asked.terminal, asked.stdin = true, "n\n"
	asked.fails(exitFailure, "dlq discard billing --reason 'order 1: timeout'", `discard 1 dead letter of billing with the reason "order 1: timeout".`)
	s.ok("dlq resend billing --reason 'order 2: timeout' --dry-run", "Would resend 1 ")
	s.ok("dlq list billing --reason 'order 2: timeout'", `^.*order 2.*\n$`)
	_, advice := s.run(exitOK, "dlq reasons")
	_, suggested, _ := strings.Cut(advice, "\n  rmq ")
	s.ok(suggested, `^(.*order [12]:.*\n){2}$`)
	s.fails(exitUsage, "dlq discard billing -y --reason ' '", "blank")
	s.fails(exitUsage, "dlq list billing --reason (other)", "many reasons")
	cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeTopicNotExist, "no retry topic")
	s.fails(exitNotFound, "dlq resend billing --all", "no retry topic")
	s.fails(exitUsage, "dlq discard billing -y", "--all")
	s.fails(exitUsage, "dlq discard billing -y --tag ''", "empty")
	s.fails(exitUsage, "dlq resend billing --reason ''", "empty")
	s.fails(exitUsage, "dlq resend billing ID --tag a", "either")

	s.ok("dlq discard billing --all --dry-run", `^(\w+\n){4}Would discard 4 dead letters of billing`)
	require.Equal(t, true, s.object("dlq resend billing --from 1h --dry-run")["dryRun"])
	s.ok("dlq resend billing --until 1h", "Resent 0 ")
	_, hint := s.run(exitOK, "dlq resend billing --reason timeout")
	require.Contains(t, hint, "rmq dlq reasons billing")
	s.ok("dlq discard billing -t test -y", "Discarded 1 dead letter of billing")
	s.ok("dlq list billing -t test", "  discarded  ")
	s.ok("dlq resend billing --reason 'order <n>: timeout'", "Resent 2 ")
	require.Equal(t, "3", s.object("dlq list billing --pending")["body"])
	denial := cluster.On(testbroker.Op(wire.ReqQueryMessage)).Reply(rocketmq.CodeNoPermission, "denied")
	_, hint = s.run(exitPartial, "dlq list billing --pending")
	require.Contains(t, hint, "may have been resent")
	denial.Remove()
	s.ok("dlq resend billing --all", "Resent 1 ")
	s.ok("dlq reasons billing -o json", `^\[\]\n$`)
	s.ok("group list", `BEHIND +DEAD LETTERS.*\nbilling .* broker-a +\S+ +4\s`)
}

// A letter is stored twice if an answer is lost, or if a broker returns a resent copy.
func TestDeadLetterStoredTwiceIsPendingOnce(t *testing.T) {
	s, cluster := withCluster(t)
	s.ok("send orders 1")
	cluster.On(testbroker.SendMessage).AfterApply().Times(1).Reply(rocketmq.CodeSystemError, "stored nevertheless")
	push, err := consumer.NewPush(cluster.Client(t), "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			return consumer.DeadLetter(io.EOF)
		})))
	require.NoError(t, err)
	cluster.Run(t, push)
	require.NoError(t, cluster.WaitIdle(t.Context()))

	s.ok("dlq list billing", `^(.*\n){2}$`)
	s.ok("dlq list billing --pending", `^.*EOF.*\n$`)
	s.ok("dlq resend billing --all --dry-run", "Would resend 1 ")
}

// BenchmarkGroupList lists 1,000 groups that are all behind. Every tenth has a topic for dead letters.
func BenchmarkGroupList(b *testing.B) {
	cluster := testbroker.New(b, testbroker.Topic("orders", 1))
	a := admin.New(cluster.Client(b))
	_, err := a.Send(b.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
	require.NoError(b, err)
	for i := range 1000 {
		_, err := a.ResetOffset(b.Context(), fmt.Sprint("group-", i), "orders", rocketmq.Earliest())
		require.NoError(b, err)
		if i%10 == 0 {
			cluster.CreateTopic(fmt.Sprintf("%%DLQ%%group-%d", i), 1)
		}
	}
	s := shell{env: map[string]string{"NAMESRV_ADDR": cluster.NameServers()[0], "RMQ_CONFIG": filepath.Join(b.TempDir(), "none")}}
	for b.Loop() {
		code, stderr := s.exec(b.Context(), rootCommand(), "group list", io.Discard)
		require.Equal(b, exitOK, code, stderr)
	}
}
