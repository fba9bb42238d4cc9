package admin_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const declined, timeout = "order <n>: declined", "order <n>: timeout"

// bury gives a group n dead letters, one each second. Their errors come from reason, and every third has the tag "third".
func (e *env) bury(group string, n int, reason func(i int) string) {
	c, _ := e.consume(group, selector.All(), func(m *rocketmq.MessageView) error {
		return consumer.DeadLetter(errors.New(reason(must(strconv.Atoi(string(m.Body))))))
	}, consumer.StartFrom(rocketmq.StrictLatest()))
	for i := range n {
		must(e.a.Send(e.ctx, &rocketmq.Message{Topic: "orders", Tag: []string{"third", "other", "other"}[i%3], Body: []byte(strconv.Itoa(i))}))
		time.Sleep(time.Second)
	}
	require.NoError(e.t, c.Close(e.ctx))
}

func inTurn(i int) string {
	return fmt.Sprintf("order %d: %s", i, []string{"declined", "timeout"}[i%2])
}

func (e *env) pending(group string) map[string]int {
	counts := map[string]int{}
	for _, r := range must(e.a.DeadLetterReasons(e.ctx, group)) {
		counts[r.Reason] = r.Count
	}
	return counts
}

// Each selection takes its letters and leaves the others pending.
func TestSelectionsLeaveOthersPending(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		began := time.Now()
		e.bury("g", 24, inTurn)
		require.Equal(t, map[string]int{declined: 12, timeout: 12}, e.pending("g"))

		require.Len(t, must(e.a.DryRun().ResendSelected(e.ctx, "g", admin.DeadLetterSelection{})), 24)
		require.Len(t, must(e.a.DryRun().Discard(e.ctx, "g", admin.DeadLetterSelection{})), 24)
		require.ErrorIs(t, errOf(e.a.Topic(e.ctx, "g%DISCARDED")), rocketmq.ErrNotFound)
		require.Empty(t, e.Messages("%RETRY%shop%g"))
		require.Empty(t, must(e.a.Discard(e.ctx, "g", admin.DeadLetterSelection{Period: admin.Period{Until: began.Add(-time.Second)}})))

		require.Len(t, must(e.a.DryRun().Discard(e.ctx, "g", admin.DeadLetterSelection{Reason: "order 7: timeout"})), 1)
		require.Len(t, must(e.a.ResendSelected(e.ctx, "g", admin.DeadLetterSelection{Reason: timeout, Tags: []string{"third"}})), 4)
		require.Equal(t, map[string]int{declined: 12, timeout: 8}, e.pending("g"))
		require.Len(t, must(e.a.Discard(e.ctx, "g", admin.DeadLetterSelection{Reason: timeout})), 8)
		require.Equal(t, map[string]int{declined: 12}, e.pending("g"))
		letters := must(all(e.a.DeadLetters(e.ctx, "g", admin.Range{})))
		require.Len(t, must(e.a.Discard(e.ctx, "g", admin.DeadLetterSelection{Period: admin.Period{From: letters[20].StoredAt}})), 2)
		require.Len(t, must(e.a.Discard(e.ctx, "g", admin.DeadLetterSelection{IDs: []string{letters[0].ID}})), 1)
		require.Len(t, must(e.a.Resend(e.ctx, "g")), 9)
		require.Empty(t, e.pending("g"))

		for i, l := range must(all(e.a.DeadLetters(e.ctx, "g", admin.Range{}))) {
			resent := i%6 == 3 || i%2 == 0 && i > 0 && i < 20
			require.Equal(t, []any{resent, !resent, "dead letter: " + inTurn(i), 2}, []any{l.Resent, l.Discarded, l.DeadLetterReason(), l.Attempt}, i)
		}
		require.Len(t, must(e.a.Resend(e.ctx, "g", letters[0].ID)), 1, "an id overrides the mark")
		for _, m := range e.Messages("%RETRY%shop%g") {
			require.Empty(t, m.DeadLetterReason()+m.Properties.Get("DEAD_LETTER_UNORDERED"))
		}
		require.True(t, must(e.a.Topic(e.ctx, "g%DISCARDED")).System)
		require.NoError(t, e.a.DeleteGroup(e.ctx, "g"))
		require.ErrorIs(t, errOf(e.a.Topic(e.ctx, "g%DISCARDED")), rocketmq.ErrNotFound)
	})
}

// New letters take the offsets of deleted ones, but not their marks.
func TestMarksDoNotOutliveTheirLetters(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		e.bury("g", 4, inTurn)
		require.Len(t, must(e.a.Discard(e.ctx, "g", admin.DeadLetterSelection{})), 4)
		require.NoError(t, e.a.DeleteTopic(e.ctx, "%DLQ%g"))
		e.bury("g", 4, inTurn)
		require.Equal(t, map[string]int{declined: 2, timeout: 2}, e.pending("g"))
	})
}

func TestReasonsAreBoundedAndReportFailures(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		e.bury("many", 105, func(i int) string { return fmt.Sprintf("no %c%c", 'a'+i/26, 'a'+i%26) })
		e.bury("g", 3, inTurn)
		got := must(e.a.DeadLetterReasons(e.ctx))
		require.Len(t, got, 103)
		require.Equal(t, []any{"many", "(other)", 5}, []any{got[0].Group, got[0].Reason, got[0].Count})
		require.ErrorIs(t, errOf(e.a.Discard(e.ctx, "many", admin.DeadLetterSelection{Reason: got[0].Reason})), rocketmq.ErrInvalidOption)
		require.Equal(t, []any{"g", declined, 2, "dead letter: order 2: declined"}, []any{got[1].Group, got[1].Reason, got[1].Count, got[1].Example})
		require.True(t, got[1].First.Before(got[1].Last))

		e.On(testbroker.PullMessage).Times(1).Reply(rocketmq.CodeSystemError, "no")
		got, err := e.a.DeadLetterReasons(e.ctx)
		require.Error(t, err)
		require.NotEmpty(t, got)
	})
}

func TestReasonsReportOtherMissingTopics(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		require.Empty(t, e.pending("g"))
		e.bury("g", 4, inTurn)
		e.On(testbroker.Op(wire.ReqQueryConsumerOffset)).Reply(rocketmq.CodeTopicNotExist, "no")
		require.ErrorIs(t, errOf(e.a.DeadLetterReasons(e.ctx, "g")), rocketmq.ErrTopicNotFound)
	})
}

func TestBadSelections(t *testing.T) {
	for _, sel := range []admin.DeadLetterSelection{
		{IDs: []string{}}, {Tags: []string{}}, {IDs: []string{"a"}, Reason: "b"}, {Period: admin.Period{From: time.Unix(2, 0), Until: time.Unix(1, 0)}},
	} {
		_, err := admin.New(nil).Discard(t.Context(), "g", sel)
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.NotContains(t, err.Error(), "client is nil")
	}
}

// failAll lets the group G give up on n messages at their first attempt. They have sharding keys in turn, unless keys is 0.
func failAll(tb testing.TB, b *testbroker.Cluster, n, keys int, ordered bool) *admin.Client {
	cl, start := b.Client(tb), consumer.StartFrom(rocketmq.Earliest())
	p := must(producer.New(cl, producer.WithTimeout(time.Minute), producer.WithAttemptTimeout(time.Minute)))
	for i := range n {
		m := &rocketmq.Message{Topic: "T", Body: fmt.Appendf(nil, "%0256d", i)}
		if keys > 0 {
			m.ShardingKey = strconv.Itoa(i % keys)
		}
		must(p.Send(tb.Context(), m))
	}
	failing := consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }))
	if ordered {
		b.Run(tb, must(consumer.NewOrdered(cl, "G", start, failing, consumer.WithMaxAttempts(1))))
	} else {
		b.Run(tb, must(consumer.NewPush(cl, "G", start, failing, consumer.WithMaxAttempts(1))))
	}
	ctx, cancel := context.WithTimeout(tb.Context(), 10*time.Minute)
	defer cancel()
	require.NoError(tb, b.WaitConsumed(ctx, "G", "T", n))
	require.NoError(tb, cl.Close(ctx))
	return admin.New(b.Client(tb))
}

// A failure holds back the later letters of its key and no others. Letters of a Push hold back none.
func TestResendKeepsOnlyTheOrderThatMatters(t *testing.T) {
	slow.Test(t)
	const n = 40
	for _, c := range []struct {
		keys, sent int // the batches have 1, 2, 4 and 8 letters
		ordered    bool
	}{{0, 14, false}, {4, 13, true}} {
		b := testbroker.New(t, testbroker.Topic("T", 1), knob.Reorder())
		a := failAll(t, b, n, c.keys, c.ordered)
		b.On(testbroker.SendMessage).Skip(7).Times(1).Reply(rocketmq.CodeSystemError, "no")
		got, err := a.Resend(t.Context(), "G")
		require.Error(t, err)
		require.Len(t, got, c.sent)
		require.Len(t, must(a.Resend(t.Context(), "G")), n-c.sent)
		last := map[string]string{}
		for _, m := range b.Messages("%RETRY%G") {
			require.True(t, !c.ordered || string(m.Body) > last[m.ShardingKey])
			last[m.ShardingKey] = string(m.Body)
		}
	}
}

// BenchmarkResend resends b.N dead letters that a consumer has made. Run it with -benchtime 100000x.
func BenchmarkResend(b *testing.B) {
	for _, c := range []struct {
		name    string
		keys    int
		ordered bool
	}{{"push", 0, false}, {"ordered-1000-keys", 1000, true}, {"ordered-no-keys", 0, true}} {
		b.Run(c.name, func(b *testing.B) {
			a := failAll(b, testbroker.New(b, testbroker.Topic("T", 8)), b.N, c.keys, c.ordered)
			b.ResetTimer()
			got, err := a.Resend(b.Context(), "G")
			b.StopTimer()
			require.NoError(b, err)
			require.Len(b, got, b.N)
			b.ReportMetric(b.Elapsed().Seconds(), "s")
		})
	}
}

// The rights that the manual names suffice. A user who may not read the marks resends nothing.
func TestPermissionsForMarks(t *testing.T) {
	slow.Test(t)
	root, ann := testbroker.User{Name: "root", Password: "root-secret", Super: true}, testbroker.User{Name: "ann", Password: "ann-secret"}
	b := testbroker.New(t, testbroker.Topic("T", 1), testbroker.Users(root, ann))
	ctx, cl := t.Context(), b.Client(t, root.Credentials())
	send(t, cl, "T", 2)
	push := must(consumer.NewPush(cl, "G", consumer.StartFrom(rocketmq.Earliest()), newBurier().subscribe("T")))
	b.Run(t, push)
	buried(t, b, "G", 2)
	require.NoError(t, push.Close(ctx))
	grant := func(resource string, actions ...admin.Action) {
		require.NoError(t, admin.New(cl).Grant(ctx, admin.Permission{User: "ann", Resource: resource, Actions: actions}))
	}
	a, one := admin.New(b.Client(t, ann.Credentials())), admin.DeadLetterSelection{IDs: idsOf(b.DeadLetters("G")[:1])}

	grant("Group:G", "Sub")
	require.Len(t, must(a.DryRun().ResendSelected(ctx, "G", admin.DeadLetterSelection{})), 2)
	require.ErrorIs(t, errOf(a.Discard(ctx, "G", one)), rocketmq.ErrNoPermission)
	grant("Topic:G%DISCARDED", "Create", "Get", "Pub")
	require.Len(t, must(a.Discard(ctx, "G", one)), 1)
	grant("Topic:G%DISCARDED", "Delete")
	require.ErrorIs(t, errOf(a.Resend(ctx, "G")), rocketmq.ErrNoPermission)
	require.Empty(t, b.Messages("%RETRY%G"))
	grant("Topic:G%DISCARDED", "Get")
	require.Len(t, must(a.Resend(ctx, "G")), 1)
}
