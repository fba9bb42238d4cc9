package lease_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const drainTimeout = 30 * time.Second

var theQueue = rocketmq.Queue{Topic: "T", Broker: "broker-a"}

// An owner has the lease of theQueue, and no consumer.
type owner struct {
	lease.Lease
	t      *testing.T
	id     string
	keeper lease.Keeper
	group  *run.Group
	lost   chan string
}

// take asks for the lease as a member that sees these other members.
func take(t *testing.T, c *testbroker.Cluster, kind lease.Kind, others ...string) *owner {
	rt := bridge.Of(c.Client(t)).Runtime
	route, err := rt.Route(t.Context(), "T")
	require.NoError(t, err)
	o := &owner{t: t, id: rt.ClientID(), group: run.NewGroup(t.Context()), lost: make(chan string, 1)}
	t.Cleanup(o.group.Stop)
	o.keeper = lease.NewKeeper(kind, lease.Config{
		Runtime: rt, Group: "G", Logger: slog.New(slog.DiscardHandler), DrainTimeout: drainTimeout,
		WorthWarning: func(error, time.Duration) bool { return true },
	})
	o.keeper.Start(o.group)
	topic := &lease.Topic{WireName: "T", Route: func() *client.Route { return route }, Others: func() []string { return others }}
	o.keeper.Join(topic, []rocketmq.Queue{theQueue})
	o.Lease = o.keeper.New(lease.Queue{Topic: topic, Key: theQueue, Pulling: func() bool { return true }, OnLost: func(why string) { o.lost <- why }})
	require.NoError(t, o.keeper.Take(t.Context(), theQueue.Broker, []lease.Lease{o.Lease}))
	return o
}

func (o *owner) release() {
	require.NoError(o.t, o.keeper.Release(o.t.Context(), theQueue.Broker, []lease.Lease{o.Lease}))
}

// acquire returns how long that has taken.
func (o *owner) acquire() time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(o.t.Context(), time.Hour)
	defer cancel()
	require.NoError(o.t, o.Acquire(ctx))
	require.True(o.t, o.Held())
	return time.Since(began)
}

func inBubble(t *testing.T, f func(t *testing.T, c *testbroker.Cluster)) {
	synctest.Test(t, func(t *testing.T) { f(t, testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))) })
}

func requireAbout(t *testing.T, want, got time.Duration) {
	t.Helper()
	require.GreaterOrEqual(t, got, want)
	require.Less(t, got, want+2*time.Second)
}

func TestNextOwnerWaitsForTheRelease(t *testing.T) {
	for _, kind := range []lease.Kind{lease.Claim, lease.Lock} {
		inBubble(t, func(t *testing.T, c *testbroker.Cluster) {
			first := take(t, c, kind)
			require.True(t, first.Ready())
			first.keeper.GroupChanged()
			second := take(t, c, kind, first.id)
			require.False(t, second.Ready())
			time.AfterFunc(5*time.Second, first.release)
			requireAbout(t, 5*time.Second, second.acquire())
			require.Empty(t, first.lost)
		})
	}
}

func TestOwnerThatDoesNotRelease(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testbroker.Cluster) {
		first := take(t, c, lease.Claim)
		first.keeper.GroupChanged()
		requireAbout(t, drainTimeout, take(t, c, lease.Claim, first.id).acquire())
	})
	inBubble(t, func(t *testing.T, c *testbroker.Cluster) {
		killedAlone := take(t, c, lease.Claim)
		killedAlone.group.Stop()
		requireAbout(t, 3*time.Second, take(t, c, lease.Claim, "another").acquire())
	})
	inBubble(t, func(t *testing.T, c *testbroker.Cluster) {
		first := take(t, c, lease.Lock)
		time.AfterFunc(10*time.Minute, first.release)
		require.GreaterOrEqual(t, take(t, c, lease.Lock, first.id).acquire(), 10*time.Minute, "a lock is renewed for as long as it takes")
	})
}

func TestClaimOfMemberThatIsNotListed(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testbroker.Cluster) {
		away := take(t, c, lease.Claim)
		next := take(t, c, lease.Claim)
		require.True(t, next.Ready(), "the other may be dead")
		require.Empty(t, away.lost)
	})
}

func TestMemberThatLeavesWhileItDrains(t *testing.T) {
	for _, killed := range []bool{false, true} {
		inBubble(t, func(t *testing.T, c *testbroker.Cluster) {
			leaving := take(t, c, lease.Claim)
			staying := take(t, c, lease.Claim, leaving.id)
			staying.release()
			busy := []lease.Lease{leaving.Lease}
			require.False(t, leaving.keeper.PrepareToLeave(t.Context(), busy, []string{staying.id, "java"}), "that one would not wait")
			require.True(t, leaving.keeper.PrepareToLeave(t.Context(), busy, []string{staying.id}))

			next := take(t, c, lease.Claim)
			require.False(t, next.Ready())
			if killed {
				time.AfterFunc(10*time.Second, leaving.group.Stop)
				requireAbout(t, 12*time.Second, next.acquire())
			} else {
				time.AfterFunc(10*time.Second, leaving.release)
				requireAbout(t, 10*time.Second, next.acquire())
			}
		})
	}
}
