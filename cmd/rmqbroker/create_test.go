package main

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// startNode runs the servers until the test ends.
func startNode(t *testing.T) *servers {
	t.Helper()
	o := mustParse(t, "-namesrv-listen", "127.0.0.1:0", "-listen", "127.0.0.1:0", "-store", t.TempDir())
	n, err := start(t.Context(), o, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.close(context.Background())) })
	return n
}

func TestFlagsKeepWhatTheyDoNotMention(t *testing.T) {
	b := startNode(t).Broker
	for name, apply := range map[string]func(*options){
		"alone": func(o *options) { require.NoError(t, o.create(t.Context(), b)) },
		"member": func(o *options) {
			for _, c := range o.creations() {
				f, err := c.request(func(cmd *wire.Command) (*wire.Frame, error) { return ask(t, b.Addr(), cmd), nil })
				require.NoError(t, err)
				require.Zero(t, f.Code, string(f.Remark))
			}
		},
	} {
		apply(mustParse(t, "-topic", name+":2:fifo", "-group", name+":fifo:retries=5"))
		apply(mustParse(t, "-topic", name+":1:PRIORITY", "-group", name+":retries=2"))
		apply(mustParse(t, "-topic", name+":1", "-group", name))
		topic, _ := b.Topic(name)
		require.EqualValues(t, 2, topic.WriteQueues, name)
		require.Equal(t, wire.TypePriority, topic.Attributes[wire.AttrMessageType], name)
		g, _ := b.Group(name)
		require.True(t, g.ConsumeMessageOrderly, name)
		require.EqualValues(t, 2, g.RetryMaxTimes, name)
	}
}

// The proxy must not give up on an ordered message unless somebody has asked for that.
func TestOrderedGroupHasNoLimit(t *testing.T) {
	for value, want := range map[string]int32{"g": 16, "g:fifo": wire.UnlimitedRetries, "g:fifo:retries=16": 16} {
		g := wire.NewSubscriptionGroup("g")
		mustParse(t, "-group", value).groups[0].apply(&g)
		require.Equal(t, want, g.RetryMaxTimes, value)
	}
}
