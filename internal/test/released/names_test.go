package released_test

//lint:file-ignore SA1019 programs that use these names must keep working

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestMain(m *testing.M) { leak.Main(m) }

// A program that uses the deprecated names of several packages still works.
func TestNamesOfTheFirstRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		cl := b.Client(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		earliest := consumer.StartFrom(rocketmq.Earliest())

		intercepted := 0
		count := producer.Middleware(func(next producer.SendFunc) producer.SendFunc {
			return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
				intercepted++
				return next(ctx, m)
			}
		})
		p, err := producer.New(cl, producer.WithMiddleware(count), producer.WithInflight(10, 1<<20))
		require.NoError(t, err)
		res, err := p.Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte("m")})
		require.NoError(t, err)
		require.Equal(t, rocketmq.SendOK, rocketmq.SendStatus(res.Status))
		require.Equal(t, 1, intercepted)

		for group, from := range map[string]consumer.LitePullOption{"a": consumer.FromTopic("T", selector.All()), "b": consumer.FromQueues(res.Queue)} {
			c, err := consumer.NewLitePull(cl, group, from, earliest, consumer.WithCache(consumer.DefaultCacheMessages, consumer.DefaultCacheBytes))
			require.NoError(t, err)
			msgs, err := c.Poll(ctx)
			require.NoError(t, err)
			require.Len(t, msgs, 1)
		}

		store, handled := consumer.MemoryOffsets(), make(chan struct{})
		subscribe := consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			close(handled)
			return nil
		}), []consumer.SubscribeOption{consumer.Cache(1, 1)}...)
		c, err := consumer.NewPush(cl, "G", subscribe, earliest, consumer.WithOffsetStore(store), consumer.WithModel(consumer.Broadcasting))
		require.NoError(t, err)
		b.Run(t, c)
		<-handled
		require.NoError(t, c.Close(ctx))
		saved, err := store.Load(ctx, "G", []rocketmq.Queue{res.Queue})
		require.NoError(t, err)
		require.EqualValues(t, 1, saved[res.Queue])

		_, err = consumer.NewPush(cl, "G", subscribe, consumer.WithOffsetStore(store))
		require.ErrorIs(t, err, testbroker.ErrInvalidOption)
		_, err = consumer.NewOrdered(cl, "G", subscribe, consumer.WithModel(consumer.Broadcasting))
		require.ErrorContains(t, err, "does not support broadcasting")
		_, err = selector.Random().Select(nil, nil, "")
		require.ErrorIs(t, err, selector.ErrNoQueue)
		_, err = txn.NewProducer(cl, "G", nil, txn.WithProducer(producer.WithTimeout(time.Second), producer.WithAttemptTimeout(time.Minute)), txn.WithProducer(producer.WithRetries(-1)), txn.WithProducer(producer.WithSelector(selector.Random())))
		require.ErrorContains(t, err, "WithAttemptTimeout")
		require.ErrorContains(t, err, "WithRetries")
	})
}
