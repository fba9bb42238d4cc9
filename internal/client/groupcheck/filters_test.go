package groupcheck_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// paidMember is a member of group G that only selects the tag "paid" of topic T.
type paidMember struct{ client.Consumer }

func (paidMember) Group() string    { return "G" }
func (paidMember) Topics() []string { return []string{"T"} }

func (paidMember) HeartbeatData() wire.ConsumerData {
	return wire.ConsumerData{Subscriptions: []wire.Subscription{{Topic: "T", ExprType: wire.ExprTag, Expr: "paid"}}}
}

// The broker only shows the newest subscription, which hides the wider filter here. Only its member can tell it.
func TestInterruptedComparisonAsksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4))
		ignore := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
		for _, tags := range []selector.Expr{selector.Tags("paid", "refunded"), selector.Tags("paid")} {
			member, err := consumer.NewPush(cluster.Client(t), "G", consumer.Subscribe("T", tags, ignore))
			require.NoError(t, err)
			cluster.Run(t, member)
			synctest.Sleep(2 * time.Second) // The next subscription gets a later version.
		}
		runtime := bridge.Of(cluster.Client(t)).Runtime
		filters := groupcheck.New(runtime, paidMember{}, slog.New(slog.DiscardHandler), nil).Filters()

		questions := cluster.On(testbroker.Op(wire.ReqGetConsumerRunningInfo)).Hold()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		interrupted := make(chan error)
		go func() {
			_, err := filters.Uncovered(ctx)
			interrupted <- err
		}()
		require.NoError(t, questions.Wait(t.Context(), 2))
		cancel()
		require.ErrorIs(t, <-interrupted, context.Canceled)
		questions.Release()

		uncovered, err := filters.Uncovered(t.Context())
		require.NoError(t, err)
		require.Len(t, uncovered["T"], 1)
		require.True(t, uncovered["T"][0].Filter.Match("refunded", ""))
	})
}
