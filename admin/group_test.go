package admin_test

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestSetAndDeleteGroup(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		require.NoError(t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "g", MaxRetries: new(0)}))
		require.NoError(t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "g", Broadcasting: new(false)}))
		require.Equal(t, admin.Group{Name: "g", Brokers: []string{"broker-a", "broker-b"}, Enabled: true}, must(e.a.Group(e.ctx, "g")))

		c, _ := e.consume("g", selector.All(), func(*rocketmq.MessageView) error { return consumer.DeadLetter(io.EOF) })
		e.sendEvery(time.Second, 1)
		require.Len(t, must(all(e.a.DeadLetters(e.ctx, "g", admin.Range{}))), 1)
		require.ErrorContains(t, e.a.DeleteGroup(e.ctx, "g"), "stop its consumers first")
		require.NoError(t, c.Close(e.ctx))
		require.NoError(t, e.a.DeleteGroup(e.ctx, "g"))
		e.sendEvery(time.Second, 1) // wakes a pull that the consumer has left behind
		require.ErrorIs(t, errOf(e.a.Lag(e.ctx, "g")), rocketmq.ErrNotFound)
		require.ErrorIs(t, errOf(all(e.a.DeadLetters(e.ctx, "g", admin.Range{}))), rocketmq.ErrNotFound)
	})
}

// A group that keeps an order has no limit of retries by default, and a number that somebody has chosen stays.
func TestDefaultRetriesFollowOrder(t *testing.T) {
	const unlimited = 1_000_000_000
	type step struct {
		change admin.GroupConfig
		want   int
	}
	ordered, unordered := admin.GroupConfig{Ordered: new(true)}, admin.GroupConfig{Ordered: new(false)}
	lite, notLite := admin.GroupConfig{LiteParent: new("chats")}, admin.GroupConfig{LiteParent: new("")}
	virtual(t, func(t *testing.T, e *env) {
		for name, steps := range map[string][]step{
			"ordered":       {{ordered, unlimited}, {admin.GroupConfig{Broadcasting: new(false)}, unlimited}, {unordered, 16}},
			"ordered-later": {{admin.GroupConfig{}, 16}, {ordered, unlimited}},
			"lite":          {{lite, unlimited}, {notLite, 16}},
			"lite-later":    {{admin.GroupConfig{}, 16}, {lite, unlimited}},
			"both":          {{ordered, unlimited}, {lite, unlimited}, {unordered, unlimited}, {notLite, 16}},
			"chosen-before": {{admin.GroupConfig{MaxRetries: new(5)}, 5}, {ordered, 5}, {unordered, 5}, {lite, 5}},
			"chosen-with":   {{admin.GroupConfig{Ordered: new(true), MaxRetries: new(16)}, 16}, {ordered, 16}},
			"chosen-after":  {{ordered, unlimited}, {admin.GroupConfig{MaxRetries: new(5)}, 5}, {unordered, 5}},
		} {
			for i, s := range steps {
				s.change.Name = name
				require.NoError(t, e.a.SetGroup(e.ctx, s.change), "%s, step %d", name, i)
				g := must(e.a.Group(e.ctx, name))
				require.Empty(t, g.Variants, "%s, step %d", name, i)
				require.Equal(t, s.want, g.MaxRetries, "%s, step %d", name, i)
			}
		}
	}, testbroker.TypedTopic("shop%chats", 1, testbroker.TypeLite))
}

func TestLagCloneAndSkip(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Minute, 4) // the age of consumed messages does not count
		must(e.a.ResetOffset(e.ctx, "g", "orders", rocketmq.Latest()))
		e.sendEvery(time.Second, 6)
		lag := must(e.a.Lag(e.ctx, "g"))
		require.EqualValues(t, 6, lag.Total())
		require.InDelta(t, 6, lag.Behind().Seconds(), 0.1)
		require.Equal(t, rocketmq.Queue{Topic: "orders", Broker: "broker-b", ID: 1}, lag.Queues[3].Queue)

		require.Len(t, must(e.a.CloneOffset(e.ctx, "g", "h", "orders")), 4)
		must(e.a.SkipBacklog(e.ctx, "g", "orders"))
		totals := map[string]int64{}
		for _, l := range must(e.a.Lags(e.ctx)) {
			totals[l.Group] = l.Total()
		}
		require.Equal(t, map[string]int64{"g": 0, "h": 6}, totals)
		lags := must(e.a.Lags(e.ctx))
		e.On(testbroker.Op(317)).Reply(rocketmq.CodeSystemError, "answer is larger than the frame limit")
		require.Equal(t, lags, must(e.a.Lags(e.ctx)))
		require.Equal(t, []string{"g", "h"}, must(e.a.TopicGroups(e.ctx, "orders")))
	})
}

func TestMembersAndConflicts(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.consume("g", selector.Tags("a", "b"), accept)
		e.consume("g", selector.Tags("b", "a"), accept)
		time.Sleep(5 * time.Second)
		members := must(e.a.Members(e.ctx, "g"))
		require.Len(t, members, 2)
		for _, m := range members {
			require.Equal(t, []admin.Subscription{{Topic: "orders", Filter: "a || b"}}, m.Subscriptions)
			require.Empty(t, m.Conflicts)
			require.Len(t, slices.DeleteFunc(m.Queues, func(q rocketmq.Queue) bool { return q.Topic != "orders" }), 2)
		}
		e.consume("g", selector.Tags("a"), accept)
		require.Equal(t, []string{"orders"}, must(e.a.Members(e.ctx, "g"))[2].Conflicts)
	})
}

func TestUserManagesItsOwnGroup(t *testing.T) {
	ann := testbroker.User{Name: "ann", Password: "secret", Allow: map[string]string{"Group:g": "Create,Delete,Get"}}
	asSuperUser(t, func(t *testing.T, c *testbroker.Cluster, _ *admin.Client) {
		a, ctx := admin.New(c.Client(t, ann.Credentials())), t.Context()
		require.NoError(t, a.SetGroup(ctx, admin.GroupConfig{Name: "g"}))
		require.Zero(t, must(a.Lag(ctx, "g")).Total())
		require.NoError(t, a.DeleteGroup(ctx, "g"))
		require.ErrorIs(t, errOf(a.Group(ctx, "g")), rocketmq.ErrNotFound)
		require.ErrorIs(t, errOf(a.Group(ctx, "other")), rocketmq.ErrNoPermission)
	}, ann)
}

func TestResetOfOneQueue(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		must(e.a.ResetOffset(e.ctx, "g", "orders", rocketmq.Earliest()))
		e.sendEvery(time.Second, 12)
		stuck := rocketmq.Queue{Topic: "orders", Broker: "broker-b", ID: 1}
		require.Equal(t, []admin.QueueOffset{{Queue: stuck, Offset: 1}}, must(e.a.ResetOffset(e.ctx, "g", "orders", rocketmq.AtOffset(1), stuck)))
		require.EqualValues(t, 11, must(e.a.Lag(e.ctx, "g")).Total())
		require.Len(t, must(e.a.ResetOffset(e.ctx, "g", "orders", rocketmq.Latest(), rocketmq.Queue{ID: 0})), 2)
		require.EqualValues(t, 5, must(e.a.Lag(e.ctx, "g")).Total())
		require.ErrorIs(t, errOf(e.a.ResetOffset(e.ctx, "g", "orders", rocketmq.Latest(), stuck, rocketmq.Queue{ID: 2})), rocketmq.ErrNotFound)
		require.EqualValues(t, 5, must(e.a.Lag(e.ctx, "g")).Total())
	})
}
