package sqlmqtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const day = 24 * time.Hour

// longAgo starts a cluster whose first messages are 20 days old.
func longAgo() testbroker.Option { return testbroker.ManualClock(time.Now().Add(-20 * day)) }

// ageRecords makes the rows of the inbox older. Rows with a source count seconds.
func (e *env) ageRecords(d time.Duration) {
	e.exec(fmt.Sprintf("UPDATE rocketmq_inbox SET expires_ms = expires_ms - CASE WHEN expires_ms >= %d THEN %d ELSE %d END", int64(1)<<62, d/time.Second, d.Milliseconds()))
}

// takesEffect passes a message to the group g in a new process, which removes old rows if it adds one.
func (e *env) takesEffect(m *rocketmq.MessageView, opts ...sqlmq.Option) bool {
	e.t.Helper()
	in, err := sqlmq.NewInbox(e.newStore(opts...), sqlmq.PerGroup)
	require.NoError(e.t, err)
	before := e.count("effects")
	require.NoError(e.t, in.Each(e.apply).Handle(consumer.Info{Group: "g"}.NewContext(e.ctx), []*rocketmq.MessageView{m}))
	return e.count("effects") > before
}

// remembers reports whether the record of m survives a cleaning.
func (e *env) remembers(m *rocketmq.MessageView, opts ...sqlmq.Option) bool {
	e.t.Helper()
	other := *m
	other.ID = fmt.Sprint("other", databases.Add(1))
	require.True(e.t, e.takesEffect(&other, opts...))
	return !e.takesEffect(m, opts...)
}

// handledLongAgo returns a message that the broker has, and whose record is as old.
func (e *env) handledLongAgo() *rocketmq.MessageView {
	e.send("payment")
	m := e.cluster.Messages("orders")[0]
	require.True(e.t, e.takesEffect(m))
	e.ageRecords(20 * day)
	return m
}

// loseMessages leaves the topic orders without messages.
func (e *env) loseMessages(broker string) {
	e.cluster.Kill(broker)
	e.cluster.Wipe(broker)
	e.cluster.Restart(broker)
	e.cluster.CreateTopic("orders", 4)
	e.client = e.cluster.Client(e.t)
}

func TestRecordStaysWhileTheBrokerHasItsMessage(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		m := e.handledLongAgo()
		require.True(t, e.remembers(m))

		e.loseMessages(m.Queue.Broker)
		e.cluster.Advance(day)
		e.send("as late as a retry")
		require.True(t, e.remembers(m))

		e.loseMessages(m.Queue.Broker)
		e.cluster.Advance(4 * day)
		e.send("later")
		require.False(t, e.remembers(m))

		e.loseMessages(m.Queue.Broker)
		e.ageRecords(6 * day)
		require.True(t, e.remembers(m), "a week is the minimum")
		e.ageRecords(2 * day)
		require.False(t, e.remembers(m))
	}, longAgo())
}

// The user may consume, but not pull as the group of admin tools; or a proxy stands between. Old rows go all the same.
func TestOldestMessageIsFound(t *testing.T) {
	root := testbroker.User{Name: "root", Password: "long secret", Super: true}
	app := testbroker.User{Name: "app", Password: "long secret", Allow: map[string]string{"Topic:orders": "Pub,Sub", "Group:g": "Sub"}}
	for name, c := range map[string]struct {
		cluster testbroker.Option
		client  []rocketmq.Option
	}{
		"acl":   {testbroker.Users(root, app), []rocketmq.Option{app.Credentials()}},
		"proxy": {testbroker.Proxy(), nil},
		"4.9.7": {testbroker.Apache("4.9.7"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			on(t, []target{sqlite}, func(t *testing.T, e *env) {
				e.client = e.cluster.Client(t, c.client...)
				e.cluster.Advance(5 * day)
				p, err := producer.New(e.client)
				require.NoError(t, err)
				require.NoError(t, errorOf(p.Send(e.ctx, message("", "payment"))))
				m := e.cluster.Messages("orders")[0]
				older := *m
				older.ID = "older"
				require.True(t, e.takesEffect(&older))
				e.ageRecords(5 * day)
				require.True(t, e.takesEffect(m))
				e.ageRecords(15 * day)
				require.True(t, e.remembers(m))
				require.False(t, e.remembers(&older))
			}, longAgo(), c.cluster)
		})
	}
}

func TestRecordStaysWhileItsBrokerIsAway(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		m := e.handledLongAgo()
		e.cluster.Kill(m.Queue.Broker)
		e.until("the name server has dropped it", func() bool {
			route, err := admin.New(e.cluster.Client(t)).Route(e.ctx, "orders")
			return err == nil && len(route.Brokers) == 1
		})
		warnings := e.warnings()
		require.True(t, e.remembers(m))
		warnings.Await(t, time.Minute, "the inbox keeps its rows")
	}, longAgo(), testbroker.Brokers(2))
}

func TestRecordStaysWhileADeadLetterIsAsOld(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.send("payment")
		e.consume(consumer.Each(func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(errHandler) }))
		e.until("the name server lists the dead letter's topic", func() bool {
			_, err := admin.New(e.client).Route(e.ctx, "%DLQ%g")
			return err == nil && len(e.cluster.DeadLetters("g")) == 1
		})
		m := *e.cluster.Messages("orders")[0]
		m.Topic = "events" // which is empty
		require.True(t, e.takesEffect(&m))
		e.ageRecords(20 * day)
		require.True(t, e.remembers(&m))
	}, longAgo())
}

// WithRetention asks no broker, and also applies to the rows from before it was set.
func TestFixedRetentionIgnoresTheBrokers(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		m := e.handledLongAgo()
		require.True(t, e.remembers(m, sqlmq.WithRetention(21*day)))
		require.False(t, e.remembers(m, sqlmq.WithRetention(19*day)))
		e.ageRecords(20 * day)
		require.True(t, e.remembers(m), "the row does not say where its message is")
		require.False(t, e.remembers(m, sqlmq.WithRetention(19*day)))
	}, longAgo())
}
