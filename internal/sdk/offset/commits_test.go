package offset_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// A commit that a reset has voided is not sent, so the commit of the reset has no response to wait for.
func TestVoidedCommitDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "G"}}}))
		rt := bridge.Of(b.Client(t)).Runtime
		route, err := rt.Route(t.Context(), "T")
		require.NoError(t, err)
		queue := rocketmq.Queue{Topic: "T", Broker: "broker-a"}
		place := client.Place{Addr: route.MasterOf(queue.Broker), Broker: queue.Broker, Group: "G", Topic: queue.Topic}
		conn, err := rt.Conn(t.Context(), place.Addr)
		require.NoError(t, err)
		prepare := func(commits *offset.Commits, next int64) *offset.Request {
			request := commits.Request(place, queue, next)
			need, err := request.Check(t.Context(), conn)
			require.NoError(t, err)
			require.Equal(t, offset.Needed, need)
			return request
		}

		began := time.Now()
		before := offset.NewCommits(rt, nil)
		voided := prepare(before, 5)
		before.Void()
		require.NoError(t, voided.SendInBackground(t.Context()))
		synctest.Wait()
		_, stored := b.Offset("G", queue)
		require.False(t, stored)

		result := make(chan error, 1)
		require.NoError(t, prepare(offset.NewCommits(rt, before), 0).Send(t.Context(), began.Add(time.Minute), result))
		require.NoError(t, <-result)
		require.Zero(t, time.Since(began))
	})
}
