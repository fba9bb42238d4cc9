package interop

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/lite"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Over remoting, a member must not give up a name that its request is about to take from the new owner.
func TestOvertakenClaimsKeepOneMember(t *testing.T) {
	names := liteNames(40)
	// try lets b follow the names of a, while broker-a holds back the request that claim has caused.
	// a has no consumer, so that the test decides when it gets a route.
	try := func(name, action string, claim func(x *trial, a *lite.Set, setRoute func() error)) {
		plainVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			topic, rt := x.parent(true), bridge.Of(x.subscriber()).Runtime
			a := lite.New(lite.Config{
				Runtime: rt, Group: x.name, Topic: topic, Logger: slog.New(slog.DiscardHandler),
				Drop: func(string) {}, Polling: func() bool { return false }, OnLost: func(context.Context, string) {},
			})
			defer func() { a.Leave(); assert.NoError(t, a.Wait(x.ctx)) }()
			setRoute := func() error {
				route, err := rt.Route(x.ctx, topic)
				if err != nil {
					return err
				}
				return a.SetRoute(x.ctx, route, pop.Remoting)
			}
			x.ok(setRoute())
			x.ok(a.Follow(x.ctx, rocketmq.Position{}, names))

			held := d.cluster.On(testbroker.Op(wire.ReqLiteSubscriptionCtl)).Server("broker-a").Where(func(c *testbroker.Call) bool {
				changes, err := wire.DecodeLiteChanges(c.Body())
				return err == nil && changes[0].Action == action && len(changes[0].Names) > 0
			}).Times(1).Hold()
			var claiming sync.WaitGroup
			defer claiming.Wait()
			claiming.Go(func() { claim(x, a, setRoute) })
			x.ok(held.Wait(x.ctx, 1))
			time.Sleep(10 * time.Millisecond) // virtual time, in which a does all else
			b, err := x.streams(x.subscriber(), topic, &inbox{x: x})
			x.ok(err)
			x.ok(b.Follow(x.ctx, names...))
			synctest.Wait()
			held.Release()
			time.Sleep(time.Minute)
			require.ElementsMatch(t, names, slices.Concat(a.Names(), b.Following()))
		})
	}
	try("FollowFrom", wire.LiteRemove, func(x *trial, a *lite.Set, _ func() error) {
		assert.NoError(x, a.Follow(x.ctx, rocketmq.Earliest(), names))
	})
	try("Unfollow during FollowFrom", wire.LiteRemove, func(x *trial, a *lite.Set, _ func() error) {
		time.AfterFunc(time.Millisecond, func() { a.Unfollow(names) })
		assert.NoError(x, a.Follow(x.ctx, rocketmq.Earliest(), names))
	})
	try("late route after an outage", wire.LiteAdd, func(x *trial, _ *lite.Set, setRoute func() error) {
		x.d.cluster.Kill("broker-a")
		time.Sleep(10 * time.Second)
		assert.Error(x, setRoute(), "broker-a is down") // broker-b is now the home of all names
		x.d.cluster.Restart("broker-a")
	})
}

// A broker that returns changes the homes of names, here between the notices of the new home and the old one.
func TestChangeOfHomeBetweenNoticesKeepsOneMember(t *testing.T) {
	plainVariant.inBubble(t, "restart", nil, func(t *testing.T, d *deployment) {
		third, names := d.cluster.AddBroker(), liteNames(40)
		x := newTrial(t, d)
		topic := x.parent(true)
		a, err := x.streams(x.subscriber(), topic, &inbox{x: x})
		x.ok(err)
		b, err := x.streams(x.subscriber(), topic, &inbox{x: x})
		x.ok(err)
		d.cluster.Kill("broker-a")
		time.Sleep(10 * time.Second)
		x.ok(a.Follow(x.ctx, names...))
		held := d.cluster.On(testbroker.Op(wire.ReqNotifyUnsubscribeLite)).Server(third).Hold()
		x.ok(b.Follow(x.ctx, names...))
		d.cluster.Restart("broker-a")
		time.Sleep(10 * time.Second)
		held.Release()
		time.Sleep(time.Minute)
		require.ElementsMatch(t, names, slices.Concat(a.Following(), b.Following()))
	})
}
