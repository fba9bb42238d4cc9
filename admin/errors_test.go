package admin_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestNotFoundIsAnError(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		a, ctx := e.a, e.ctx
		for name, err := range map[string]error{
			"Topic":         errOf(a.Topic(ctx, "none")),
			"TopicStats":    errOf(a.TopicStats(ctx, "none")),
			"TopicGroups":   errOf(a.TopicGroups(ctx, "none")),
			"Route":         errOf(a.Route(ctx, "none")),
			"UpdateTopic":   a.UpdateTopic(ctx, "none", admin.TopicChange{}),
			"DeleteTopic":   a.DeleteTopic(ctx, "none"),
			"Group":         errOf(a.Group(ctx, "none")),
			"DeleteGroup":   a.DeleteGroup(ctx, "none"),
			"Lag":           errOf(a.Lag(ctx, "none")),
			"Members":       errOf(a.Members(ctx, "none")),
			"SkipBacklog":   errOf(a.SkipBacklog(ctx, "none", "orders")),
			"CloneOffset":   errOf(a.CloneOffset(ctx, "none", "new", "orders")),
			"MessageByID":   errOf(a.MessageByID(ctx, "", "7F00000100002A9F0000000000000010")),
			"MessagesByKey": errOf(a.MessagesByKey(ctx, "orders", "none", admin.Period{})),
			"History":       errOf(a.History(ctx, "orders", "none")),
			"Read":          errOf(all(a.Read(ctx, "orders", admin.Range{}))),
			"Tail":          errOf(all(a.Tail(ctx, "none", admin.Range{}))),
			"DeadLetters":   errOf(all(a.DeadLetters(ctx, "none", admin.Range{}))),
			"Resend":        errOf(a.Resend(ctx, "none")),
			"Send":          errOf(a.Send(ctx, &rocketmq.Message{Topic: "none", Body: []byte("x")})),
			"BrokerConfig":  errOf(a.BrokerConfig(ctx, "none")),
		} {
			assert.ErrorIs(t, err, rocketmq.ErrNotFound, name)
		}
		for _, g := range must(a.Groups(ctx)) {
			require.True(t, g.System, "asking has created group %s", g.Name)
		}
	})
}

func TestPartialFailure(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		must(e.a.ResetOffset(e.ctx, "g", "orders", rocketmq.Earliest()))
		e.sendEvery(time.Second, 8)
		e.On().Server("broker-b").Drop()
		ctx, cancel := context.WithTimeout(e.ctx, 90*time.Second) // no request may use it up
		defer cancel()
		partial := func(err error) {
			t.Helper()
			var p *admin.PartialError
			require.ErrorAs(t, err, &p)
			require.Equal(t, []string{"broker-a"}, p.Succeeded)
			require.ErrorContains(t, err, "broker-b")
			require.NotErrorIs(t, err, rocketmq.ErrNotFound)
		}
		stats, err := e.a.TopicStats(ctx, "orders")
		partial(err)
		require.EqualValues(t, 4, stats.Messages())
		lag, err := e.a.Lag(ctx, "g")
		partial(err)
		require.EqualValues(t, 4, lag.Total())
		msgs, err := all(e.a.Read(ctx, "orders", admin.Range{}))
		partial(err)
		require.Len(t, msgs, 4)
		require.NoError(t, errOf(e.a.MessageByID(ctx, "orders", msgs[0].ID)))
		servers, err := e.a.Cluster(ctx)
		partial(err)
		require.Error(t, servers[1].Err)
		partial(errOf(e.a.MessagesByKey(ctx, "orders", "none", admin.Period{})))
		partial(e.a.DeleteTopic(ctx, "orders"))
		require.NoError(t, errOf(e.a.Route(ctx, "orders")), "so that the call can be repeated")

		e.On().Server("broker-a").Drop()
		_, err = e.a.Topics(ctx)
		require.Error(t, err)
		require.NotErrorAs(t, err, new(*admin.PartialError))
	})
}

func TestQueriesGoToSlaves(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second, 4)
		require.NoError(t, e.WaitReplicated(e.ctx))
		e.Kill("broker-a")
		read, err := all(e.a.Read(e.ctx, "orders", admin.Range{}))
		require.Equal(t, "0 1 2 3", bodies(read))
		require.ErrorAs(t, err, new(*admin.PartialError), "the slave may be behind")
	}, testbroker.Replicas(1))
}

func TestRequestsTimeOutBeforeALongDeadline(t *testing.T) {
	for name, do := range map[string]func(context.Context, *admin.Client) error{
		"Users":        func(ctx context.Context, a *admin.Client) error { return errOf(a.Users(ctx)) },
		"BrokerConfig": func(ctx context.Context, a *admin.Client) error { return errOf(a.BrokerConfig(ctx, "broker-b")) },
		"ResetOffset": func(ctx context.Context, a *admin.Client) error {
			return errOf(a.ResetOffset(ctx, "g", "orders", rocketmq.Earliest()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				e.On().Server("broker-b").Drop()
				ctx, cancel := context.WithTimeout(e.ctx, time.Minute)
				defer cancel()
				began := time.Now()
				require.Error(t, do(ctx, e.a))
				require.Less(t, time.Since(began), 30*time.Second)
			})
		})
	}
}
