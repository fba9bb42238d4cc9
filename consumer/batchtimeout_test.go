package consumer_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestBatchOutOfTimeFailsOnlyTheSlowMessage(t *testing.T) {
	const slow = 13
	waits := map[string]func(context.Context){
		"obeys":   func(ctx context.Context) { <-ctx.Done() },
		"ignores": func(context.Context) { time.Sleep(5 * time.Second) },
	}
	kinds := map[string]struct {
		create constructor
		opts   []consumer.SubscribeOption
	}{
		"Push":      {parallelConsumer, nil},
		"BatchWait": {parallelConsumer, []consumer.SubscribeOption{consumer.BatchWait(time.Second)}},
		"Ordered":   {orderedConsumer, nil},
		"ByKey":     {orderedConsumer, []consumer.SubscribeOption{consumer.ByKey()}},
	}
	for waitName, wait := range waits {
		for name, kind := range kinds {
			t.Run(waitName+"/"+name, func(t *testing.T) {
				virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
					var got received
					h := consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
						if slices.ContainsFunc(msgs, func(m *rocketmq.MessageView) bool { return number(m) == slow }) {
							wait(ctx)
							return ctx.Err()
						}
						got.add(msgs...)
						return nil
					})
					sendKeyed(t, b, 30, modulo(1))
					start(t, kind.create(t, b.Client(t), earliest, consumer.WithMaxAttempts(1), consumer.WithHandlerTimeout(time.Second),
						consumer.Subscribe("T", selector.All(), h, append(kind.opts, consumer.Batch(30))...)))
					time.Sleep(time.Minute)
					require.Equal(t, 29, got.count())
					letters := b.DeadLetters("G")
					require.Len(t, letters, 1)
					require.Equal(t, slow, number(letters[0]))
				})
			})
		}
	}
}
