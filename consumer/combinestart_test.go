package consumer_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// startsWith is a part that calls a function, and then runs until it is stopped.
type startsWith func()

func (f startsWith) Run(ctx context.Context) error {
	f()
	<-ctx.Done()
	return nil
}

func (startsWith) Ready(context.Context) error { return nil }

// lateBroadcast takes some time to start.
type lateBroadcast struct {
	*consumer.Push
	delay time.Duration
}

func (b lateBroadcast) Run(ctx context.Context) error {
	time.Sleep(b.delay)
	return b.Push.Run(ctx)
}

func TestBroadcastHearsOfChangesAfterACacheIsFilled(t *testing.T) {
	for name, combine := range map[string]func(broadcast, filler consumer.Runner) *consumer.Combined{
		"Add": func(broadcast, filler consumer.Runner) *consumer.Combined { return consumer.Combine(filler, broadcast) },
		"AddInput": func(broadcast, filler consumer.Runner) *consumer.Combined {
			service := consumer.Combine(broadcast)
			service.AddInput(filler, nil)
			return service
		},
		"nested": func(broadcast, filler consumer.Runner) *consumer.Combined {
			return consumer.Combine(consumer.Combine(filler), struct{ *consumer.Combined }{consumer.Combine(broadcast)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				heard := make(chan struct{}, 1)
				c, err := consumer.NewPush(b.Client(t), "G", consumer.Broadcast(nil), subscribeT(func(context.Context, *rocketmq.MessageView) error {
					heard <- struct{}{}
					return nil
				}))
				require.NoError(t, err)
				p := newProducer(t, b.Client(t))
				service := combine(lateBroadcast{c, time.Hour}, startsWith(func() {
					_, _ = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("invalid")})
				}))
				ctx, stop := context.WithCancel(t.Context())
				ended := resultOf(ctx, service.Run)
				time.Sleep(2 * time.Hour)
				stop()
				require.NoError(t, <-ended)
				require.Len(t, heard, 1)
			})
		})
	}
}

// scriptedConsumer is healthy unless it has a problem.
type scriptedConsumer struct {
	scriptedRunner
	problem error
}

func (scriptedConsumer) Info() consumer.Info { return consumer.Info{Group: "G"} }
func (c scriptedConsumer) Problem() error    { return c.problem }

func TestPartsWaitForAGroupOnlyForSomeTime(t *testing.T) {
	for wait, problem := range map[time.Duration]error{10 * time.Second: nil, 3 * time.Minute: errors.New("a broker hangs")} {
		synctest.Test(t, func(t *testing.T) {
			started, began := make(chan struct{}), time.Now()
			service := consumer.Combine(startsWith(func() { close(started) }),
				scriptedConsumer{newScriptedRunner(), nil}, scriptedConsumer{newScriptedRunner(), problem})
			ctx, stop := context.WithCancel(t.Context())
			ended := resultOf(ctx, service.Run)
			synctest.Wait()
			require.ErrorContains(t, service.Health()[0].Problem, "waits")
			<-started
			require.Equal(t, wait, time.Since(began))
			stop()
			require.NoError(t, <-ended)
		})
	}
}

func TestOutageDelaysPartsOnlyForAGroupThatCouldMissMessages(t *testing.T) {
	for wait, start := range map[time.Duration]rocketmq.Position{10 * time.Second: {}, 3 * time.Minute: rocketmq.Latest()} {
		synctest.Test(t, func(t *testing.T) {
			cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
			cluster.On(testbroker.QueryOffset).Drop()
			started, began := make(chan struct{}), time.Now()
			service := consumer.Combine(startsWith(func() { close(started) }))
			service.Add(consumer.NewPush(cluster.Client(t), "G", consumer.StartFrom(start),
				consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil }))))
			ctx, stop := context.WithCancel(t.Context())
			ended := resultOf(ctx, service.Run)
			<-started
			require.Equal(t, wait, time.Since(began))
			stop()
			<-ended
		})
	}
}

func TestPartsDoNotStartAfterAConsumerHasFailed(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		service := consumer.Combine(startsWith(func() { t.Error("it has started") }))
		service.Add(consumer.NewPush(b.Client(t), "G", subscribeT(ignore)))
		b.Kill("namesrv-0")
		require.Error(t, service.Run(t.Context()))
	})
}
