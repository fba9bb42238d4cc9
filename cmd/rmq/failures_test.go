package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestDoctorFailingGroup(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	var repaired atomic.Bool
	m, err := consumer.NewPush(c.Client(t), "billing", consumer.Subscribe("orders", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		switch {
		case repaired.Load():
			return nil
		case string(m.Body) == "later":
			return consumer.RetryAfter(time.Hour, errors.New("busy"))
		}
		return consumer.DeadLetter(errors.New("no \x1b[31mdatabase"))
	})))
	require.NoError(t, err)
	c.Run(t, m)
	s.ok("send orders later later")
	s.shows("lag billing", `Lag: +0\n(?s).*Failed/min: +2\nRetries: +2\n`)
	s.finds(impatient)
	s.ok("send orders a b c")
	f := s.finds(impatient, "failing-group")[0]
	require.Contains(t, f.Error, "database")
	s.shows("lag billing", `Dead letters: +3 in the last 10 minutes\nLast error: .* ago: .*no \\x1b\[31mdatabase\nFailing: +all or nearly all recent messages of orders have failed`)
	s.ok("group describe billing", "Failing: .*see rmq doctor billing")
	for _, list := range []string{"lag", "group list", "top --once"} {
		s.ok(list, `billing .* 5 +2 +3 dead in 10m; error .* ago: .*no \\x1b`)
	}
	require.Equal(t, map[string]any{"count": 2.0, "exact": true}, s.object("lag billing")["waitingRetries"])

	repaired.Store(true)
	s.fix(f)
	s.finds(impatient)
}

// shows repeats a command until it prints something that matches a pattern.
func (s shell) shows(line, pattern string) {
	s.t.Helper()
	want := regexp.MustCompile(pattern)
	var out string
	shown := eventually.Within(patience, eventually.Every(20*time.Millisecond), func() bool {
		out = s.ok(line)
		return want.MatchString(out)
	})
	require.True(s.t, shown, "want %s, got %s", pattern, out)
}

func TestDoctorUnmatchedTag(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t)
	m := newBilling(t, c, "orders", selector.Tags("Paid"))
	c.Run(t, m)
	s.ok("send orders a --tag paid")
	require.Regexp(t, `subscribes to "Paid".*have "paid"`, s.finds("doctor billing", "unmatched-tag")[0].Problem)
	require.NoError(t, m.Close(t.Context()))
	c.Run(t, newBilling(t, c, "orders", selector.Tags("paid")))
	s.finds("doctor")
}

func TestDoctorGivenUpTransactions(t *testing.T) {
	slow.Test(t)
	s, c := withCluster(t, testbroker.TransactionCheckAfter(10*time.Millisecond), testbroker.TransactionCheckEvery(10*time.Millisecond))
	var repaired atomic.Bool
	p, err := txn.NewProducer(c.Client(t), "checkout", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		if repaired.Load() {
			return txn.Commit, nil
		}
		return txn.Unknown, nil
	})
	require.NoError(t, err)
	var id string
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("a")}, func(_ context.Context, tx txn.Tx) (txn.State, error) {
		id = tx.ID
		return txn.Unknown, nil
	})
	require.ErrorIs(t, err, txn.ErrUnknown)
	f := s.finds("doctor", "given-up-transactions")[0]
	require.Regexp(t, "1 transaction of producer group checkout .* "+id+".* orders", f.Problem)
	s.shows("msg history "+id, "given up .* never be delivered")
	_, note := s.run(exitOK, "msg history "+id)
	require.Contains(t, note, "rmq msg recheck orders "+id)
	s.ok("msg recheck orders --dry-run", id+" +checkout")
	s.fails(exitNotFound, "msg recheck orders --producer-group other -y", "no such transaction")
	s.fails(exitNotFound, "msg recheck orders "+id+" 00 -y", "message 00 is not among")
	s.fails(exitUsage, "msg recheck orders", "--yes")

	repaired.Store(true)
	s.fix(f, "asked again about 1 transaction")
	s.shows("msg history "+id, "stored")
	s.finds("doctor")
	s.fails(exitNotFound, "msg recheck orders -y", "no such transaction")
	require.Len(t, c.Messages("orders"), 1)
}

// A user who may only look at a group gets no failed check, and no zero for what is hidden.
func TestFailuresWithFewRights(t *testing.T) {
	slow.Test(t)
	root := testbroker.User{Name: "root", Password: "secret-1", Super: true}
	s, c := withCluster(t, testbroker.Users(root, testbroker.User{Name: "ann", Password: "secret-2", Allow: map[string]string{"Group:billing": "Get"}}))
	m, err := consumer.NewPush(c.Client(t, root.Credentials()), "billing", consumer.Subscribe("orders", selector.Tags("paid"), consumer.Each(bill)))
	require.NoError(t, err)
	c.Run(t, m)
	s.env["RMQ_ACCESS_KEY"], s.env["RMQ_SECRET_KEY"] = "ann", "secret-2"
	s.ok("doctor billing")
	s.ok("lag billing", `Failed/min: +0\nRetries: +\?\n`)
	require.Nil(t, s.object("lag billing")["waitingRetries"])
}

func TestLagThatLacksAPartIsMarked(t *testing.T) {
	queue := func(offset, end int64) admin.QueueLag {
		return admin.QueueLag{Queue: rocketmq.Queue{Broker: "a"}, Offset: offset, End: end, Lag: max(end-offset, 0)}
	}
	lag := func(queues ...admin.QueueLag) admin.GroupLag { return admin.GroupLag{Queues: queues} }
	missing := &admin.PartialError{}
	require.Equal(t, "0", newTotalLag(lag(queue(3, 3)), nil).Text)
	require.Equal(t, "?", newTotalLag(lag(queue(3, 3)), missing).Text)
	require.Equal(t, "2+", newTotalLag(lag(queue(1, 3)), missing).Text)
	require.Equal(t, "2+", newTotalLag(lag(queue(1, 3), queue(5000, 10)), nil).Text)

	beyond := admin.GroupSummary{Lag: lag(queue(5000, 10))}
	require.Regexp(t, `\? .* offset beyond the end`, formatText([]lagRow{newLagRow(beyond, nil)}))
	beyond.Lag.Stale = []string{"a"}
	require.Empty(t, newLagRow(beyond, nil).Problem)
}

// A watch of many groups does not ask for their members in every round.
func TestWatchKeepsFailuresOfManyGroups(t *testing.T) {
	slow.Test(t)
	_, c := withCluster(t)
	a := admin.New(c.Client(t))
	for i := range 100 {
		require.NoError(t, a.SetGroup(t.Context(), admin.GroupConfig{Name: fmt.Sprint("group-", i)}))
	}
	var z summarizer
	first, err := z.summaries(t.Context(), &call{admin: a})
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), z.until, time.Minute)
	z.until = time.Now().Add(time.Hour)
	z.failures["group-0"] = admin.Failures{LastError: "kept"}
	second, err := z.summaries(t.Context(), &call{admin: a})
	require.NoError(t, err)
	require.Equal(t, "kept", second[0].Failures.LastError)
	require.Equal(t, first[1:], second[1:])
}
