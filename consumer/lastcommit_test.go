package consumer_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestLastCommitHasTheTimeOfClose(t *testing.T) {
	slow.Test(t)
	type closer interface{ Close(context.Context) error }
	handling := func(start func(*rocketmq.Client, consumer.HandlerOption) (testbroker.Runner, error)) func(*testing.T, *rocketmq.Client, func()) closer {
		return func(t *testing.T, cl *rocketmq.Client, outage func()) closer {
			done := make(chan struct{})
			c, err := start(cl, consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
				time.Sleep(time.Second)
				outage()
				close(done)
				return nil
			})))
			require.NoError(t, err)
			go func() { _ = c.Run(t.Context()) }()
			<-done
			return c.(closer)
		}
	}
	consumers := map[string]func(t *testing.T, cl *rocketmq.Client, outage func()) closer{
		"Push": handling(func(cl *rocketmq.Client, o consumer.HandlerOption) (testbroker.Runner, error) {
			return consumer.NewPush(cl, "G", o, earliest)
		}),
		"Ordered": handling(func(cl *rocketmq.Client, o consumer.HandlerOption) (testbroker.Runner, error) {
			return consumer.NewOrdered(cl, "G", o, earliest)
		}),
		"LitePull": func(t *testing.T, cl *rocketmq.Client, outage func()) closer {
			c, err := consumer.NewLitePull(cl, "G", consumer.FromTopic("T", selector.All()), earliest)
			require.NoError(t, err)
			_, err = c.Poll(t.Context())
			require.NoError(t, err)
			outage()
			_, err = c.Poll(within(t, time.Millisecond))
			require.ErrorIs(t, err, context.DeadlineExceeded)
			return c
		},
	}
	for name, consume := range consumers {
		closes := func(t *testing.T, b *testbroker.Cluster, outage, repair func()) {
			q := sendOne(t, newProducer(t, b.Client(t)), []byte("m")).Queue
			c := consume(t, b.Client(t), outage)
			repaired := make(chan struct{})
			time.AfterFunc(12*time.Second, func() { repair(); close(repaired) })
			err := c.Close(within(t, 25*time.Second))
			<-repaired
			require.NoError(t, err)
			offset, _ := b.Offset("G", q)
			require.EqualValues(t, 1, offset)
		}
		simulate(t, name+"/frozen broker", func(t *testing.T, b *testbroker.Cluster) {
			closes(t, b, func() { b.Freeze("broker-a") }, func() { b.Thaw("broker-a") })
		})
		simulate(t, name+"/no deadline of the caller", func(t *testing.T, b *testbroker.Cluster) {
			sendOne(t, newProducer(t, b.Client(t)), []byte("m"))
			cl := b.Client(t)
			consume(t, cl, func() { b.Freeze("broker-a") })
			began := time.Now()
			require.Error(t, cl.Close(within(t, 0)))
			require.Equal(t, 10*time.Second, time.Since(began).Truncate(time.Second))
			b.Thaw("broker-a")
		})
		simulate(t, name+"/a broker that stays away", func(t *testing.T, b *testbroker.Cluster) {
			sendOne(t, newProducer(t, b.Client(t)), []byte("m"))
			require.Error(t, consume(t, b.Client(t), func() { b.Freeze("broker-a") }).Close(within(t, 2*time.Minute)))
			b.Thaw("broker-a")
		})
		simulate(t, name+"/no majority", func(t *testing.T, b *testbroker.Cluster) {
			down := []string{b.Leader("broker-a")}
			for _, m := range b.Replicas("broker-a") {
				if len(down) == 1 && m.Server != down[0] {
					down = append(down, m.Server)
				}
			}
			closes(t, b, func() { b.Kill(down[1]); b.Kill(down[0]) }, func() { b.Restart(down[0]); b.Restart(down[1]) })
		}, testbroker.Elected(3))
	}
}

func TestBrokerThatHangsDoesNotKeepTheQueuesOfOthers(t *testing.T) {
	simulate(t, "Ordered", func(t *testing.T, b *testbroker.Cluster) {
		_, err := newProducer(t, b.Client(t)).Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")}, producer.To(rocketmq.Queue{Broker: "broker-b"}))
		require.NoError(t, err)
		frozen := make(chan struct{})
		c, err := consumer.NewOrdered(b.Client(t), "G", earliest, consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(time.Second)
			b.Freeze("broker-b")
			close(frozen)
			return nil
		})))
		require.NoError(t, err)
		go func() { _ = c.Run(t.Context()) }()
		<-frozen
		unlocked := b.On(testbroker.UnlockQueues).Server("broker-a").Observe(func(*testbroker.Call) {})
		left := b.On(testbroker.UnregisterClient).Server("broker-a").Observe(func(*testbroker.Call) {})
		closed := make(chan error)
		go func() { closed <- c.Close(within(t, 2*time.Minute)) }()
		require.NoError(t, unlocked.Wait(within(t, time.Second), 1))
		require.NoError(t, left.Wait(within(t, 4*time.Second), 1))
		require.Error(t, <-closed)
		b.Thaw("broker-b")
	}, testbroker.Brokers(2))
}
