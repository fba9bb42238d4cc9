//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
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

// reasons checks that dead letters have their error after exactly the attempts that are allowed, and that
// they can be resent and discarded by it. Brokers of 4.9 do not tell consumers the limit of their group.
func reasons(t *testing.T, c *cluster, tellsLimit bool) {
	for _, limit := range []string{"consumer", "group"} {
		beside(t, "limit of the "+limit, tellsLimit || limit == "consumer", func(t *testing.T) {
			byReason(t, c, "reasons_"+limit, limit == "group")
			pairing("reasons with the limit of the "+limit, c.name, "stored, counted, resent and discarded as expected")
		})
	}
}

func byReason(t *testing.T, c *cluster, name string, limitOfGroup bool) {
	const attempts, n = 2, 6
	ctx, topic := t.Context(), "T_"+name
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(patience))
	require.NoError(t, err)
	defer cl.Close(ctx)
	a := admin.New(cl)
	require.NoError(t, a.CreateTopic(ctx, admin.TopicConfig{Name: topic, Queues: 1}))
	for _, m := range numbered(topic, 0, n) {
		_, err := a.Send(ctx, m)
		require.NoError(t, err)
	}
	var failures, successes atomic.Int32
	var well atomic.Bool
	opts := []consumer.PushOption{fromEarliest, consumer.Subscribe(topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if well.Load() {
			assert.Empty(t, m.DeadLetterReason())
			successes.Add(1)
			return nil
		}
		failures.Add(1)
		return consumer.RetryAfter(time.Second, fmt.Errorf("order %s: %s", m.Body, []string{"declined", "timeout", "unknown"}[m.Body[0]%3]))
	}))}
	if limitOfGroup {
		require.NoError(t, a.SetGroup(ctx, admin.GroupConfig{Name: name, MaxRetries: new(attempts - 1)}))
	} else {
		opts = append(opts, consumer.WithMaxAttempts(attempts))
	}
	push, err := consumer.NewPush(cl, name, opts...)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- push.Run(ctx) }()
	defer func() { require.NoError(t, errors.Join(push.Close(ctx), <-ended)) }()

	pending := func(want map[string]int) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			all, err := a.DeadLetterReasons(ctx, name)
			require.NoError(t, err)
			got := map[string]int{}
			for _, r := range all {
				got[r.Reason] = r.Count
			}
			require.Equal(t, want, got)
		}, patience, 100*time.Millisecond)
	}
	two := func(letters []admin.ResendResult, err error) {
		t.Helper()
		require.NoError(t, err)
		require.Len(t, letters, 2)
	}
	pending(map[string]int{"order <n>: declined": 2, "order <n>: timeout": 2, "order <n>: unknown": 2})
	well.Store(true)
	two(a.ResendSelected(ctx, name, admin.DeadLetterSelection{Reason: "order <n>: timeout"}))
	pending(map[string]int{"order <n>: declined": 2, "order <n>: unknown": 2})
	two(a.Discard(ctx, name, admin.DeadLetterSelection{Reason: "order <n>: unknown"}))
	two(a.Resend(ctx, name))
	pending(map[string]int{})
	require.Eventually(t, func() bool { return successes.Load() == 4 }, patience, 20*time.Millisecond)
	require.EqualValues(t, n*attempts, failures.Load())
	for l, err := range a.DeadLetters(ctx, name, admin.Range{}) {
		require.NoError(t, err)
		unknown := l.Body[0]%3 == 2
		require.Equal(t, []any{attempts + 1, !unknown, unknown}, []any{l.Attempt, l.Resent, l.Discarded})
	}
}
