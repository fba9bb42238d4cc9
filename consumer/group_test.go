package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
)

func TestMembersShareQueues(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 8)
		var got received
		sub := subscribeT(got.handle)
		first := start(t, newPush(t, b.client(), sub))
		require.Equal(t, 8, assigned(first))
		second := start(t, newPush(t, b.client(), sub))
		synctest.Wait()
		synctest.Sleep(2 * time.Second) // much earlier than the next periodic rebalance
		require.Equal(t, 4, assigned(first), "a new member gets its share at once")
		require.Equal(t, 4, assigned(second))
		for i := range 80 {
			b.put("T", i%8, fmt.Sprint(i))
		}
		synctest.Wait()
		require.Len(t, got.bodies(), 80)
		require.NoError(t, second.stop())
		synctest.Sleep(2 * time.Second)
		require.Equal(t, 8, assigned(first))
		for i := range 80 {
			b.put("T", i%8, fmt.Sprint(100+i))
		}
		synctest.Wait()
		for body, n := range got.bodies() {
			require.Equal(t, 1, n, "message %s", body)
		}
		require.Len(t, got.bodies(), 160)
		require.NoError(t, first.stop())
	})
}

// When a queue moves to another member, running handlers have a second to finish, and
// their work is committed. Then their contexts end.
func TestRevokedQueue(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		b.put("T", 1, "quick")
		b.put("T", 1, "slow")
		causes := make(chan error, 1)
		c := start(t, newPush(t, b.client(), earliest,
			subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				if string(m.Body) == "quick" {
					time.Sleep(500 * time.Millisecond)
					return nil
				}
				<-ctx.Done()
				causes <- context.Cause(ctx)
				return context.Cause(ctx)
			})))
		synctest.Wait()
		began := time.Now()
		other := b.client(rocketmq.WithInstanceName("zzz")) // sorts after the first member and gets queue 1
		second := start(t, newPush(t, other, subscribeT(ignore)))
		require.ErrorIs(t, <-causes, rocketmq.ErrRevoked)
		require.GreaterOrEqual(t, time.Since(began), time.Second)
		synctest.Sleep(2 * time.Second)
		require.Equal(t, 1, assigned(c))
		require.Empty(t, b.sendBacks)
		require.GreaterOrEqual(t, b.stored("T", 1), int64(1), "the handler that finished in time counts")
		require.NoError(t, c.stop())
		require.NoError(t, second.stop())
	})
}

func TestUnlistedMember(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		c := start(t, newPush(t, b.client(), subscribeT(ignore)))
		var hide atomic.Int32
		hide.Store(1)
		b.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
			if hide.Load() == 0 {
				return false
			}
			hide.Add(1)
			l := wire.ConsumerList{IDs: []string{"somebody else"}}
			r.Reply(wire.RespSuccess, "", nil, l.AppendJSON(nil))
			return true
		})
		beats := func() int {
			b.mu.Lock()
			defer b.mu.Unlock()
			return len(b.beats)
		}
		before := beats()
		b.notify("G")
		synctest.Wait()
		require.Greater(t, beats(), before, "the member sends a heartbeat")
		synctest.Sleep(10 * time.Second)
		require.Zero(t, assigned(c), "other members have them by now")
		hide.Store(0)
		synctest.Sleep(2 * time.Second)
		require.Equal(t, 4, assigned(c))
		require.NoError(t, c.stop())
	})
}

// A broker that has not noticed that a connection is dead lists its client twice.
func TestMemberListedTwice(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		cl := b.client()
		b.on(wire.ReqGetConsumerListByGroup, func(r *remoting.Request) bool {
			l := wire.ConsumerList{IDs: []string{cl.ID(), cl.ID()}}
			r.Reply(wire.RespSuccess, "", nil, l.AppendJSON(nil))
			return true
		})
		c := start(t, newPush(t, cl, subscribeT(ignore)))
		require.Equal(t, 4, assigned(c))
		require.NoError(t, c.stop())
	})
}

type badStrategy struct{ out []rocketmq.Queue }

func (badStrategy) Name() string                                         { return "bad" }
func (s badStrategy) Allocate(rebalance.Input) ([]rocketmq.Queue, error) { return s.out, s.err() }
func (s badStrategy) err() error {
	if s.out == nil {
		return errors.New("no idea")
	}
	return nil
}

func TestFaultyStrategyAtStart(t *testing.T) {
	q := rocketmq.Queue{Topic: "T", Broker: "b"}
	for _, out := range [][]rocketmq.Queue{nil, {q, q}, {{Topic: "T", Broker: "b", ID: 9}}} {
		bubble(t, func(t *testing.T, b *fake) {
			b.topic("T", 2)
			p := newPush(t, b.client(), consumer.WithStrategy(badStrategy{out}), subscribeT(ignore))
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			result := make(chan error, 1)
			go func() { result <- p.Run(ctx) }()
			require.ErrorIs(t, p.Ready(context.Background()), rocketmq.ErrClosed, "never ready without a valid assignment")
			require.NoError(t, <-result)
			require.Empty(t, b.pulls)
		})
	}
}

func TestConfigStrategy(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		c := start(t, newPush(t, b.client(), consumer.WithStrategy(rebalance.Config(rocketmq.Queue{Topic: "T", Broker: "b", ID: 2})),
			subscribeT(ignore)))
		require.Equal(t, 1, assigned(c))
		require.Equal(t, 2, c.Health().Queues[0].Queue.ID)
		require.NoError(t, c.stop())
	})
}

// The retry topic is created later. It is read from its beginning, and its messages
// reach the handlers of their original topics.
func TestRetriesReachOriginalHandlers(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("A", 1)
		b.topic("B", 1)
		var a, bb received
		c := start(t, newPush(t, b.client(),
			consumer.Subscribe("A", selector.Tags("x"), a.handler()), consumer.Subscribe("B", selector.All(), bb.handler())))
		b.topic("%RETRY%G", 1)
		for i, topic := range []string{"A", "A", "B", "A", "gone"} {
			b.put("%RETRY%G", 0, topic+fmt.Sprint(i), withProps("RETRY_TOPIC", topic, "UNIQ_KEY", "u"), func(r *wire.Record) { r.ReconsumeTimes = 3 })
		}
		synctest.Sleep(21 * time.Second)
		require.Equal(t, map[string]int{"A0": 1, "A1": 1, "A3": 1}, a.bodies())
		require.Equal(t, map[string]int{"B2": 1}, bb.bodies())
		require.Len(t, b.sends, 1)
		require.Equal(t, "gone4", b.sends[0].body, "left to other members")
		m := bb.msgs[0]
		require.Equal(t, "B", m.Topic)
		require.Equal(t, 4, m.Attempt)
		require.Equal(t, "%RETRY%G", m.Queue.Topic)
		require.NoError(t, c.stop())
		require.EqualValues(t, 5, b.stored("%RETRY%G", 0))
	})
}

func TestOneConsumerOfAGroupPerClient(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		cl := b.client()
		sub := subscribeT(ignore)
		taken := func() {
			t.Helper()
			_, err := consumer.NewPush(cl, "G", sub)
			require.ErrorContains(t, err, `group "G": this client already has a consumer`)
			_, err = consumer.NewOrdered(cl, "G", sub)
			require.ErrorContains(t, err, "already has a consumer")
			_, err = consumer.NewLitePull(cl, "G", fromT)
			require.ErrorContains(t, err, "already has a consumer")
			_, err = consumer.NewSimple(cl, "G", fromT)
			require.ErrorContains(t, err, "already has a consumer")
			_, err = consumer.NewLitePull(cl, "G", consumer.FromQueues())
			require.NoError(t, err, "it does not join the group")
		}
		c := start(t, newPush(t, cl, sub))
		taken()
		require.NoError(t, c.stop())
		unused := newPush(t, cl, sub)
		taken()
		require.NoError(t, unused.Close(context.Background()))
		p := newPush(t, cl, sub)
		c = start(t, p)
		require.NoError(t, p.Close(context.Background()))
		again := start(t, newPush(t, cl, sub)) // although Run of p may not have returned yet
		require.NoError(t, <-c.result)
		taken()
		require.NoError(t, again.stop())
		l := newLite(t, cl, fromT)
		taken()
		require.NoError(t, l.Close(context.Background()))
		s := newSimple(t, cl, fromT)
		taken()
		require.NoError(t, s.Close(context.Background()))
		require.NoError(t, newLite(t, cl, fromT).Close(context.Background()))
	})
}

func TestNamespace(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("NS%T", 1)
		b.put("NS%T", 0, "m")
		var got received
		c := start(t, newPush(t, b.client(rocketmq.WithNamespace("NS")), earliest, subscribeT(got.handle)))
		synctest.Wait()
		require.Equal(t, "T", got.msgs[0].Topic)
		require.Equal(t, "T", got.msgs[0].Queue.Topic)
		hb := b.beats[0].Consumers[0]
		require.Equal(t, "NS%G", hb.Group)
		require.Equal(t, "%RETRY%NS%G", hb.Subscriptions[1].Topic)
		require.NoError(t, c.stop())
		require.EqualValues(t, 1, b.stored("NS%T", 0))
	})
}

// One of two brokers accepts connections but does not respond. Queues of the other
// broker are consumed without delay.
func TestOneBrokerDoesNotRespond(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		const silentBroker = "hole:10911"
		ln, err := b.net.Listen(silentBroker)
		require.NoError(t, err)
		silent := remoting.NewServer(remoting.ServerConfig{Handler: func(r *remoting.Request) { r.Drop() }})
		require.NoError(t, silent.Serve(ln))
		defer func() { _ = silent.Close(context.Background()) }()
		b.topic("T", 2)
		b.setRoute("T", routeTo(2, "b="+fakeBroker, "silent="+silentBroker))
		b.put("T", 0, "a")
		b.put("T", 1, "b")
		var got received
		c := launch(t, newPush(t, b.client(), earliest, subscribeT(got.handle)))
		synctest.Sleep(time.Second)
		require.Len(t, got.bodies(), 2)
		time.Sleep(20 * time.Second)
		b.put("T", 0, "c")
		synctest.Wait()
		require.Len(t, got.bodies(), 3)
		began := time.Now()
		_ = c.stop() // the member cannot unregister from the silent broker
		require.Less(t, time.Since(began), 7*time.Second)
	})
}
