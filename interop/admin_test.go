//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// adminAPI uses package admin from the creation of a topic to its deletion.
func adminAPI(t *testing.T, c *cluster, hasAttributes bool) {
	const topic, traces, group, clone = "Admin", "AdminTraces", "admin_group", "admin_clone"
	ctx := t.Context()
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(patience))
	require.NoError(t, err)
	defer cl.Close(ctx)
	a := admin.New(cl)
	eventually := func(f func(t *assert.CollectT)) {
		t.Helper()
		require.EventuallyWithT(t, f, patience, 200*time.Millisecond)
	}

	// Topics, groups and servers.
	require.NoError(t, a.CreateTopic(ctx, admin.TopicConfig{Name: traces, Queues: 1}))
	require.NoError(t, a.CreateTopic(ctx, admin.TopicConfig{Name: topic, Queues: 1}))
	require.NoError(t, a.UpdateTopic(ctx, topic, admin.TopicChange{ReadQueues: 2, WriteQueues: 2}))
	err = a.UpdateTopic(ctx, topic, admin.TopicChange{Attributes: map[string]string{"message.type": "NORMAL"}})
	require.Equal(t, !hasAttributes, errors.Is(err, rocketmq.ErrUnsupported), "%v", err)
	described, err := a.Topic(ctx, topic)
	require.NoError(t, err)
	require.Equal(t, 2, described.Queues())
	require.Equal(t, hasAttributes, described.Brokers[0].Attributes["message.type"] == "NORMAL")
	topics, err := a.Topics(ctx)
	require.NoError(t, err)
	require.Contains(t, topics, described)
	_, err = a.Lag(ctx, group)
	require.ErrorIs(t, err, rocketmq.ErrNotFound)
	require.NoError(t, a.SetGroup(ctx, admin.GroupConfig{Name: group, MaxRetries: new(3)}))
	g, err := a.Group(ctx, group)
	require.NoError(t, err)
	require.Equal(t, 3, g.MaxRetries)
	servers, err := a.Cluster(ctx)
	require.NoError(t, err)
	require.Regexp(t, `^[45]\.\d\.\d$`, servers[0].Version)
	require.NoError(t, a.SetBrokerConfig(ctx, servers[0].Broker, map[string]string{"fileReservedTime": "71"}))
	settings, err := a.BrokerConfig(ctx, servers[0].Addr)
	require.NoError(t, err)
	require.Equal(t, "71", settings["fileReservedTime"])

	// Messages and lag.
	_, err = a.ResetOffset(ctx, group, topic, rocketmq.Earliest())
	require.NoError(t, err)
	began := time.Now()
	var last rocketmq.SendResult
	for i := range 3 {
		last, err = a.Send(ctx, &rocketmq.Message{Topic: topic, Keys: []string{"k"}, Body: []byte(strconv.Itoa(i))})
		require.NoError(t, err)
	}
	eventually(func(t *assert.CollectT) {
		found, err := a.MessagesByKey(ctx, topic, "k", admin.Period{From: began})
		require.NoError(t, err)
		require.Len(t, found, 3)
		lag, err := a.Lag(ctx, group)
		require.NoError(t, err)
		require.EqualValues(t, 3, lag.Total())
		require.Positive(t, lag.Behind())
		require.Less(t, lag.Behind(), time.Since(began)+time.Second)
	})
	for _, id := range []string{last.MessageID, last.OffsetID} {
		m, err := a.MessageByID(ctx, "", id)
		require.NoError(t, err)
		require.Equal(t, "2", string(m.Body))
	}
	stats, err := a.TopicStats(ctx, topic)
	require.NoError(t, err)
	require.EqualValues(t, 3, stats.Messages())
	var tailed string
	for m, err := range a.Tail(ctx, topic, admin.Range{From: rocketmq.AtTime(began)}) {
		require.NoError(t, err)
		if tailed += string(m.Body); len(tailed) == 4 {
			break
		} else if len(tailed) == 3 {
			_, err = a.Send(ctx, &rocketmq.Message{Topic: topic, Body: []byte("3")})
			require.NoError(t, err)
		}
	}
	require.Equal(t, "0123", tailed)
	cloneLag := func() int64 {
		lags, err := a.Lags(ctx)
		require.NoError(t, err)
		i := slices.IndexFunc(lags, func(l admin.GroupLag) bool { return l.Group == clone })
		require.GreaterOrEqual(t, i, 0)
		return lags[i].Total()
	}
	_, err = a.CloneOffset(ctx, group, clone, topic)
	require.NoError(t, err)
	require.EqualValues(t, 4, cloneLag())
	_, err = a.SkipBacklog(ctx, clone, topic)
	require.NoError(t, err)
	require.Zero(t, cloneLag())

	// Members, dead letters and history.
	var failed atomic.Bool
	traced, err := rocketmq.NewClient(rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(patience), rocketmq.WithTrace(traces))
	require.NoError(t, err)
	t.Cleanup(func() { closed(t, "client", traced.Close) })
	push, err := consumer.NewPush(traced, group, consumer.Subscribe(topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if m.ID == last.MessageID && !failed.Swap(true) {
			return consumer.DeadLetter(errors.New("card declined"))
		}
		return nil
	})))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- push.Run(ctx) }()
	eventually(func(t *assert.CollectT) {
		for l, err := range a.DeadLetters(ctx, group, admin.Range{}) {
			require.NoError(t, err)
			require.Equal(t, last.MessageID, l.ID)
		}
		members, err := a.Members(ctx, group)
		require.NoError(t, err)
		require.Equal(t, []admin.Subscription{{Topic: topic, Filter: "*"}}, members[0].Subscriptions)
	})
	_, err = a.Resend(ctx, group, last.MessageID)
	require.NoError(t, err)
	eventually(func(t *assert.CollectT) {
		h, err := a.History(ctx, topic, last.MessageID, traces)
		require.NoError(t, err)
		require.Regexp(t, "sent.*stored.*delivered.*failed.*card declined.*dead-lettered.*resent.*succeeded", fmt.Sprint(h.Events))
		require.Equal(t, []admin.GroupState{{Group: clone, State: admin.StatePassed}, {Group: group, State: admin.StateConsumed}}, h.Groups)
	})
	again, err := a.Resend(ctx, group)
	require.NoError(t, err)
	require.Empty(t, again)
	require.NoError(t, errors.Join(push.Close(ctx), <-ended))

	require.NoError(t, a.DeleteGroup(ctx, group))
	require.NoError(t, a.DeleteTopic(ctx, topic))
	_, err = a.Topic(ctx, topic)
	require.ErrorIs(t, err, rocketmq.ErrNotFound)
	pairing("package admin", c.name, "topics, groups, lag, messages, history and dead letters as expected")
}
