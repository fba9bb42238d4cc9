package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const impatient = "doctor --stuck-after 100ms"

type reported struct {
	Kind, Problem, Command, Error string
	Message                       struct{ Stack string }
}

// finds repeats a doctor until it has exactly these kinds of findings, and nothing unchecked.
func (s shell) finds(line string, kinds ...string) []reported {
	s.t.Helper()
	var out strings.Builder
	var code int
	var findings []reported
	found := eventually.Within(patience, eventually.Every(20*time.Millisecond), func() bool {
		var stderr string
		out.Reset()
		code, stderr = s.exec(s.t.Context(), rootCommand(), line+" -o json", &out)
		var r struct {
			Findings  []reported
			Unchecked []string
		}
		require.NoError(s.t, json.Unmarshal([]byte(out.String()), &r), stderr)
		findings = r.Findings
		return slices.Equal(kinds, rows(findings, func(f reported) string { return f.Kind })) && (len(kinds) > 0 || len(r.Unchecked) == 0)
	})
	require.True(s.t, found, "want %v, got %s", kinds, &out)
	require.Equal(s.t, min(len(kinds), exitFailure), code)
	return findings
}

// fix runs the command of a finding, and answers its question.
func (s shell) fix(f reported, patterns ...string) {
	s.t.Helper()
	require.NotEmpty(s.t, f.Command)
	shell{t: s.t, env: s.env, stdin: "y\n", terminal: true}.ok(strings.TrimPrefix(f.Command, "rmq "), patterns...)
}

func awaitPayment(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// bill fails on the body "poison", and hangs on "hang".
func bill(ctx context.Context, m *rocketmq.MessageView) error {
	switch string(m.Body) {
	case "poison":
		return errors.New("no such \x1b[31maccount")
	case "hang":
		return awaitPayment(ctx)
	}
	return nil
}

func newBilling(t *testing.T, c *testbroker.Cluster, topic string, filter selector.Expr) *consumer.Ordered {
	return newBillingOf(t, c.Client(t), topic, filter)
}

func newBillingOf(t *testing.T, cl *rocketmq.Client, topic string, filter selector.Expr) *consumer.Ordered {
	m, err := consumer.NewOrdered(cl, "billing", consumer.StartFrom(rocketmq.Earliest()), consumer.WithStuckAfter(time.Second),
		consumer.Subscribe(topic, filter, consumer.Each(bill)))
	require.NoError(t, err)
	return m
}

func TestDoctorFailingMessage(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	s.ok("send orders good poison later")
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	f := s.finds(impatient, "stuck-queue")[0]
	require.Equal(t, "rmq msg skip billing orders --broker broker-a --queue 0 --offset 1", f.Command)
	text, _ := s.run(exitFailure, impatient)
	require.Regexp(t, `(?s)offset 1 has failed.*Error: +no such \\x1b\[31maccount\n.*\n +`+f.Command+"\n", text)
	s.ok("doctor billing --stuck-after 1h", "Not reported: 1 queue standing still")
	s.ok("lag billing", `offset 1 has failed .*no such \\x1b`)
	s.ok("group describe billing", "Ordered: +yes, by its members")
	require.Equal(t, false, s.object("group describe billing")["ordered"])
	s.finds("doctor --stuck-after 3s", "stuck-queue")
	s.ok("lag billing", "Stuck: +1 queue; see rmq doctor billing")
	s.ok("group members billing", "stuck in 1 queue")

	s.fails(exitNotFound, "msg skip billing orders --queue 0 --offset 2 -y", "does not hold up")
	s.fails(exitUsage, "msg skip billing orders --queue 0 --offset 1", "--yes")
	s.fails(exitUsage, "msg skip billing orders --queue 0 -y", "--offset is missing")
	s.ok("msg skip billing orders --queue 0 --offset 1 --dry-run", "Would make")
	require.Empty(t, c.DeadLetters("billing"))
	s.fix(f, "now a dead letter")
	s.finds(impatient)
	require.NoError(t, c.WaitIdle(t.Context()))
	require.Len(t, c.DeadLetters("billing"), 1)
}

func TestDoctorHangingHandler(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	s.ok("send orders hang later")
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	f := s.finds(impatient, "stuck-queue")[0]
	require.Contains(t, f.Message.Stack, "awaitPayment")
	s.fix(f, "continues only when the handler has returned")
	s.finds(impatient)
}

func TestDoctorNoMembers(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	_, err := admin.New(c.Client(t)).ResetOffset(t.Context(), "-old|one", "orders", rocketmq.Earliest())
	require.NoError(t, err)
	s.finds(impatient)
	s.ok("send orders a")
	f := s.finds(impatient+" -n "+c.NameServers()[0], "no-members")[0]
	require.Equal(t, "rmq group delete --namesrv "+c.NameServers()[0]+" -- '-old|one'", f.Command)
	s.fix(f)
	s.finds(impatient)
}

func TestDoctorDisabledGroup(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	s.ok("group update billing --enabled=false")
	s.ok("send orders a")
	s.finds(impatient, "disabled-group")
	s.fix(s.finds(impatient+" billing", "disabled-group")[0])
	s.finds(impatient)
}

func sendRefund(t *testing.T, c *testbroker.Cluster, queue int) {
	p, err := producer.New(c.Client(t))
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "refunds", Body: []byte("a")}, producer.To(rocketmq.Queue{Topic: "refunds", Broker: "broker-a", ID: queue}))
	require.NoError(t, err)
	require.NotEmpty(t, c.Messages("refunds")) // waits until it is in its queue
}

// hideQueue leaves topic refunds one read queue of two, as mqadmin can.
func (s shell) hideQueue() {
	s.ok(fmt.Sprintf("cluster request broker-a --code %d --field topic=refunds --field readQueueNums=1 --field writeQueueNums=2 --field perm=6"+
		" --field defaultTopic=TBW102 --field topicFilterType=SINGLE_TAG --field order=false", wire.ReqUpdateAndCreateTopic))
}

func TestDoctorUnreadableQueues(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Topic("refunds", 2))
	c.Run(t, newBilling(t, c, "refunds", selector.All()))
	s.ok("topic update refunds --access write-only")
	s.fix(s.finds(impatient, "unreadable-queues")[0])
	s.finds(impatient)
	s.hideQueue()
	f := s.finds(impatient+" billing", "unreadable-queues")[0]
	require.Equal(t, "rmq topic update refunds --queues 2", f.Command)
	s.fix(f)
	s.finds(impatient)
}

func TestDoctorSharedClientID(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Topic("refunds", 2))
	var last *consumer.Push
	for range 2 {
		var err error
		last, err = consumer.NewPush(c.Client(t, rocketmq.WithInstanceName("twin")), "billing", consumer.Subscribe("refunds", selector.All(), consumer.Each(bill)))
		require.NoError(t, err)
		c.Run(t, last)
	}
	s.ok("group members billing", "2 connections have this id")
	require.Contains(t, s.finds("doctor", "shared-client-id")[0].Problem, "@twin")
	require.NoError(t, last.Close(t.Context()))
	s.finds("doctor")
}

func TestDoctorIdleMembers(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	s.fix(s.finds("doctor", "idle-members")[0])
	s.finds("doctor")
}

func TestDoctorDifferentSubscriptions(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Topic("refunds", 2))
	c.Run(t, newBilling(t, c, "refunds", selector.All()))
	other := newBilling(t, c, "refunds", selector.Tags("paid"))
	c.Run(t, other)
	require.Contains(t, s.finds("doctor billing", "different-subscriptions")[0].Problem, `"paid" at 1 member`)
	require.NoError(t, other.Close(t.Context()))
	s.finds("doctor billing")
}

func TestDoctorStaleLock(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.ManualClock(time.Time{}))
	lock := wire.LockBody{Group: "billing", ClientID: "crashed", Queues: []wire.MessageQueue{{Topic: "orders", Broker: "broker-a"}}}
	s.ok(fmt.Sprintf("cluster request broker-a --code %d --body '%s'", wire.ReqLockBatchMQ, lock.AppendJSON(nil)))
	s.ok("send orders a")
	m, ended := newBilling(t, c, "orders", selector.All()), make(chan error)
	go func() { ended <- m.Run(t.Context()) }()
	s.finds(impatient, "stale-lock")
	c.Advance(61 * time.Second)
	s.finds(impatient)
	require.NoError(t, errors.Join(m.Close(t.Context()), <-ended))
}

func TestDoctorExpiringMessages(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.ManualClock(time.Time{}))
	s.ok("cluster config set broker-a fileReservedTime=1")
	s.ok("send orders a")
	s.ok("group create billing")
	s.ok("group reset billing orders --to earliest -y")
	c.Advance(47 * time.Minute)
	const line = "doctor --stuck-after 1d"
	s.finds(line)
	c.Advance(2 * time.Minute)
	s.fix(s.finds(line, "expiring-messages")[0])
	s.finds(line)
}

func TestDoctorUnreachableBroker(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2))
	fault := c.On().Server("broker-b").Disconnect()
	require.Contains(t, s.finds("doctor", "unreachable-broker")[0].Problem, c.Addr("broker-b"))
	fault.Remove()
	s.finds("doctor")
}

func TestDoctorNoMaster(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Replicas(1))
	require.NoError(t, c.WaitReplicated(t.Context()))
	s.finds("doctor")
	c.Kill("broker-a")
	s.fix(s.finds("doctor", "no-master")[0])
	s.fix(s.finds("doctor", "missing-replica")[0])
	s.finds("doctor")
}

func TestDoctorNameServers(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.NameServers(2))
	s.env["NAMESRV_ADDR"] = strings.Join(c.NameServers(), ",")
	c.Partition("broker-a", "namesrv-1")
	s.ok(fmt.Sprintf("cluster request %s --code %d --field topic=orders", c.NameServers()[1], wire.ReqDeleteTopicInNameServer))
	require.Contains(t, s.finds("doctor", "name-servers-disagree")[0].Problem, c.NameServers()[1]+" lacks ")
	c.Heal("broker-a")
	s.finds("doctor")
	c.Kill("namesrv-1")
	s.finds("doctor", "unreachable-name-server")
	c.Restart("namesrv-1")
	s.finds("doctor")
}

func TestDoctorReplicaBehind(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Replicas(1))
	c.Partition("broker-a-1", "broker-a")
	s.ok("send orders a")
	require.Contains(t, s.finds("doctor", "replica-behind")[0].Problem, "bytes behind")
	c.Heal("broker-a-1")
	s.finds("doctor")
}

func TestDoctorFullDisk(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	c.FillDisk("broker-a", 0.87)
	require.Contains(t, s.finds("doctor", "full-disk")[0].Problem, "87% full")
	c.FillDisk("broker-a", 0.5)
	s.finds("doctor")

	require.NoError(t, admin.New(c.Client(t)).SetBrokerConfig(t.Context(), "broker-a", map[string]string{"diskSpaceWarningLevelRatio": "53"}))
	require.Contains(t, s.finds("doctor", "full-disk")[0].Problem, "50% full")
}

func TestDoctorHealthyUnderLoad(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.Brokers(2), testbroker.Replicas(1), testbroker.NameServers(2))
	s.env["NAMESRV_ADDR"] = strings.Join(c.NameServers(), ",")
	c.Run(t, newBilling(t, c, "orders", selector.All()))
	s.finds("doctor")
	ctx, stop := context.WithCancel(t.Context())
	a, ended := admin.New(c.Client(t)), make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			_, _ = a.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("a")})
		}
	}()
	defer func() { stop(); <-ended }()
	require.NoError(t, c.WaitConsumed(t.Context(), "billing", "orders", 100))
	for range 3 {
		s.ok("doctor", "^No problems in 4 servers and 1 group.\n")
	}
}

// What a user may not see is named, and is never reported as healthy.
func TestDoctorWithFewRights(t *testing.T) {
	slow.Test(t)
	root := testbroker.User{Name: "root", Password: "root-secret", Super: true}
	ann := testbroker.User{Name: "ann", Password: "ann-secret", Allow: map[string]string{"Group:billing": "Get,Sub", "Topic:orders": "Get,Sub,Pub"}}
	s, c := withCluster(t, testbroker.Users(root, ann))
	_, err := admin.New(c.Client(t, root.Credentials())).ResetOffset(t.Context(), "billing", "orders", rocketmq.Earliest())
	require.NoError(t, err)
	s.fails(exitDenied, "doctor", "credentials")
	const asAnn = " --access-key ann --secret-key ann-secret"
	out, _ := s.run(exitPartial, "doctor"+asAnn)
	require.Regexp(t, "(?s)Not checked: broker-a.*Not checked: consumer groups.*try rmq doctor GROUP", out)
	require.NotContains(t, out, "No problems")
	s.ok("send orders a" + asAnn)
	require.Equal(t, "rmq group delete billing --access-key ann", s.finds(impatient+" billing"+asAnn, "no-members")[0].Command)
	s.fails(exitDenied, "msg skip billing orders --queue 0 --offset 0 -y"+asAnn, "Update")
	require.Empty(t, c.DeadLetters("billing"))

	s.ok("send orders poison" + asAnn)
	m, err := consumer.NewOrdered(c.Client(t, ann.Credentials()), "billing", consumer.Subscribe("orders", selector.All(), consumer.Each(bill)))
	require.NoError(t, err)
	c.Run(t, m)
	f := s.finds(impatient+" billing"+asAnn, "stuck-queue")[0]
	s.env["RMQ_SECRET_KEY"] = ann.Password
	s.fix(f, "Skipped")
}

// A dry run prints what the real command does, asks nothing and changes nothing.
func TestDryRunOfOffsets(t *testing.T) {
	s, c := withCluster(t)
	s.ok("send orders a b c")
	s.ok("group create billing")
	s.ok("group reset billing orders --to earliest -y")
	for _, line := range []string{
		"group reset billing orders --queue 0 --to 2", "group clone billing orders --to audit", "group reset billing orders --to 1h", "group skip billing orders",
	} {
		groups, lag := c.Groups(), c.Lag("billing", "orders")
		planned := s.ok(line + " --dry-run")
		require.Equal(t, []any{groups, lag}, []any{c.Groups(), c.Lag("billing", "orders")}, line)
		require.Equal(t, planned, s.ok(line+" -y"))
	}
	s.ok("group skip billing orders --dry-run -o json", `"dryRun":true`)
}
