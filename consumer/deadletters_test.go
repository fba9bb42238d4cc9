package consumer_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// withDeadLetter runs f in virtual time with a cluster that has one message of topic T in
// %DLQ%owner: once for that group as the reader, and once for another one.
func withDeadLetter(t *testing.T, f func(t *testing.T, c *testbroker.Cluster, group string)) {
	for _, group := range []string{"owner", "other"} {
		t.Run(group, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testbroker.New(t, testbroker.Topic("T", 1), testbroker.Virtual())
				p, err := producer.New(c.Client(t))
				require.NoError(t, err)
				_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
				require.NoError(t, err)
				owner, err := consumer.NewPush(c.Client(t), "owner", consumer.StartFrom(rocketmq.Earliest()),
					subscribeT(func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(nil) }))
				require.NoError(t, err)
				r := start(t, owner)
				require.NoError(t, c.WaitConsumed(t.Context(), "owner", "T", 1))
				require.NoError(t, r.stop())
				time.Sleep(time.Second) // the name server learns of the topic

				f(t, c, group)

				require.Len(t, c.DeadLetters("owner"), 1, "no copy was made")
				require.Empty(t, c.DeadLetters("other"))
				require.Empty(t, c.Messages("%RETRY%"+group))
			})
		})
	}
}

func TestFailedDeadLettersStayWithTheirHandler(t *testing.T) {
	slow.Test(t)
	const s = time.Second
	failed := errors.New("failed")
	for name, tc := range map[string]struct {
		ordered bool
		results []error // of the first calls; the next one succeeds
		pauses  []time.Duration
	}{
		"push":             {false, []error{failed, failed, failed, failed, failed, failed}, []time.Duration{s, 5 * s, 10 * s, 30 * s, 60 * s, 60 * s}},
		"push, RetryAfter": {false, []error{consumer.RetryAfter(7*s, nil)}, []time.Duration{7 * s}},
		"push gives up":    {false, []error{failed, consumer.DeadLetter(nil)}, []time.Duration{s}},
		"ordered":          {true, []error{failed, failed, failed}, []time.Duration{s, s, s}},
		"ordered gives up": {true, []error{failed, consumer.DeadLetter(nil)}, []time.Duration{s}},
	} {
		t.Run(name, func(t *testing.T) {
			withDeadLetter(t, func(t *testing.T, c *testbroker.Cluster, group string) {
				calls := make(chan time.Time, 100)
				sub := consumer.Subscribe("%DLQ%owner", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
					calls <- time.Now()
					if n := len(calls); n <= len(tc.results) {
						return tc.results[n-1]
					}
					return nil
				}))
				var reader handlerConsumer
				var err error
				from, limit := consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(3)
				if tc.ordered {
					reader, err = consumer.NewOrdered(c.Client(t), group, sub, subscribeT(ignore), from, limit)
				} else {
					reader, err = consumer.NewPush(c.Client(t), group, sub, subscribeT(ignore), from, limit)
				}
				require.NoError(t, err)
				r := start(t, reader)
				require.NoError(t, c.WaitConsumed(t.Context(), group, "%DLQ%owner", 1))
				require.NoError(t, r.stop())

				var pauses []time.Duration
				for last := <-calls; len(calls) > 0; {
					at := <-calls
					pauses, last = append(pauses, at.Sub(last)), at
				}
				require.Equal(t, tc.pauses, pauses)
			})
		})
	}
}

func TestFailingDeadLetterHoldsItsOffset(t *testing.T) {
	withDeadLetter(t, func(t *testing.T, c *testbroker.Cluster, group string) {
		failed := errors.New("failed")
		var stuck atomic.Pointer[rocketmq.StuckInfo]
		hook := onStuck(func(s rocketmq.StuckInfo) { stuck.Store(&s) })
		reader, err := consumer.NewPush(c.Client(t, rocketmq.WithHooks(hook)), group, consumer.StartFrom(rocketmq.Earliest()),
			consumer.WithStuckAfter(20*time.Second),
			consumer.Subscribe("%DLQ%owner", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return failed })))
		require.NoError(t, err)
		r := start(t, reader)
		time.Sleep(40 * time.Second)
		require.NoError(t, r.stop())
		require.EqualValues(t, 1, c.Lag(group, "%DLQ%owner"))
		require.NotNil(t, stuck.Load())
		require.Equal(t, rocketmq.StuckSuspended, stuck.Load().Reason)
		require.ErrorIs(t, stuck.Load().Err, failed)
	})
}

func TestSimpleReceivesDeadLettersWithoutALimit(t *testing.T) {
	withDeadLetter(t, func(t *testing.T, c *testbroker.Cluster, group string) {
		reader, err := consumer.NewSimple(c.Client(t), group, consumer.FromTopic("%DLQ%owner", selector.All()),
			consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(3))
		require.NoError(t, err)
		ctx := within(t, 20*time.Minute)
		for got := 0; got < 20; { // more than the broker's limit, too
			msgs, err := reader.Receive(ctx, 1, 10*time.Second)
			require.NoError(t, err)
			got += len(msgs)
		}
	})
}
