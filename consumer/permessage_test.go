package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type testKey string

type nextFunc = func(context.Context) error

func viewsWithIDs(ids ...string) (msgs []*rocketmq.MessageView) {
	for i, id := range ids {
		msgs = append(msgs, &rocketmq.MessageView{ID: id, Offset: int64(i)})
	}
	return msgs
}

// withID puts the id of each message into its context.
func withID(key testKey) consumer.Middleware {
	return consumer.PerMessage(func(ctx context.Context, m *rocketmq.MessageView, next nextFunc) error {
		return next(context.WithValue(ctx, key, m.ID))
	})
}

func outcomesOf(err error, n int) (all []rocketmq.ConsumeOutcome) {
	for i := range n {
		outcome, _ := consumer.OutcomeOf(consumer.ErrorOf(err, i))
		all = append(all, outcome)
	}
	return all
}

func TestEachMessageHasItsContext(t *testing.T) {
	between := func(next consumer.Handler) consumer.Handler {
		return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
			slices.Reverse(msgs)
			return next.Handle(context.WithValue(ctx, testKey("call"), "replaced"), msgs)
		})
	}
	var seen []string
	h := withID("outer")(between(withID("inner")(consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		seen = append(seen, fmt.Sprint(m.ID, ctx.Value(testKey("outer")), ctx.Value(testKey("inner")), " ", ctx.Value(testKey("call"))))
		return nil
	}))))
	ctx := context.WithValue(t.Context(), testKey("call"), "original")
	require.NoError(t, h.Handle(ctx, viewsWithIDs("a", "b", "c")))
	require.NoError(t, h.Handle(ctx, viewsWithIDs("d")))
	require.Equal(t, []string{"ccc replaced", "bbb replaced", "aaa replaced", "ddd replaced"}, seen)
}

func TestContextOfEndsWithEitherContext(t *testing.T) {
	limitFirst := consumer.PerMessage(func(ctx context.Context, m *rocketmq.MessageView, next nextFunc) error {
		ctx, cancel := context.WithTimeoutCause(ctx, map[string]time.Duration{"a": 0, "b": time.Hour}[m.ID], errNo)
		defer cancel()
		return next(ctx)
	})
	h := limitFirst(consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		require.ErrorIs(t, context.Cause(consumer.ContextOf(ctx, msgs[0])), errNo)
		ctx, cancel := context.WithCancel(ctx)
		second := consumer.ContextOf(ctx, msgs[1])
		require.NoError(t, second.Err())
		cancel()
		<-second.Done()
		return nil
	}))
	require.NoError(t, h.Handle(t.Context(), viewsWithIDs("a", "b")))
}

func TestResultsOfMiddlewareInABatch(t *testing.T) {
	const done, retry, dead, untried = rocketmq.ConsumeDone, rocketmq.ConsumeRetry, rocketmq.ConsumeDeadLetter, rocketmq.ConsumeUntried
	atB := func(f func(context.Context, nextFunc) error) func(context.Context, *rocketmq.MessageView, nextFunc) error {
		return func(ctx context.Context, m *rocketmq.MessageView, next nextFunc) error {
			if m.ID == "b" {
				return f(ctx, next)
			}
			return next(ctx)
		}
	}
	for name, c := range map[string]struct {
		middleware func(context.Context, *rocketmq.MessageView, nextFunc) error
		fails      string
		handled    string
		want       []rocketmq.ConsumeOutcome
	}{
		"skips":   {atB(func(context.Context, nextFunc) error { return nil }), "", "ac", []rocketmq.ConsumeOutcome{done, done, done}},
		"refuses": {atB(func(context.Context, nextFunc) error { return consumer.DeadLetter(errNo) }), "", "a", []rocketmq.ConsumeOutcome{done, dead, untried}},
		"panics":  {atB(func(context.Context, nextFunc) error { panic("boom") }), "", "a", []rocketmq.ConsumeOutcome{done, retry, untried}},
		"repeats": {
			atB(func(ctx context.Context, next nextFunc) error { return errors.Join(next(ctx), next(ctx)) }),
			"b", "ab", []rocketmq.ConsumeOutcome{done, retry, untried},
		},
		"swallows all errors": {
			func(ctx context.Context, _ *rocketmq.MessageView, next nextFunc) error {
				_ = next(ctx)
				return nil
			},
			"b", "ab", []rocketmq.ConsumeOutcome{done, done, untried},
		},
		"gives up at any error": {
			func(ctx context.Context, _ *rocketmq.MessageView, next nextFunc) error {
				if err := next(ctx); err != nil {
					return consumer.DeadLetter(err)
				}
				return nil
			},
			"b", "ab", []rocketmq.ConsumeOutcome{done, dead, untried},
		},
	} {
		t.Run(name, func(t *testing.T) {
			handled := ""
			h := consumer.PerMessage(c.middleware)(consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				handled += m.ID
				if m.ID == c.fails {
					return errNo
				}
				return nil
			}))
			require.Equal(t, c.want, outcomesOf(h.Handle(t.Context(), viewsWithIDs("a", "b", "c")), 3))
			require.Equal(t, c.handled, handled)
		})
	}
}

func TestErrorOfMessageWithoutEntry(t *testing.T) {
	err := consumer.BatchError{consumer.DeadLetter(errNo)}
	require.Equal(t, []rocketmq.ConsumeOutcome{rocketmq.ConsumeDeadLetter, rocketmq.ConsumeRetry}, outcomesOf(err, 2))
}

func TestHandlerKnowsItsConsumer(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		infos := make(chan consumer.Info, 1)
		c := start(t, newOrdered(t, b.Client(t), consumer.WithHandlerTimeout(time.Minute), subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
			infos <- consumer.InfoOf(ctx)
			return nil
		})))
		require.NoError(t, c.Subscribe("U", selector.All(), consumer.Each(ignore)))
		sendKeyed(t, b, 1, modulo(1))
		require.Equal(t, consumer.Info{Group: "G", Topics: []string{"T", "U"}, Ordered: true}, <-infos)
	})
	require.Zero(t, consumer.InfoOf(t.Context()))
}

func TestInfoHasNoNamespace(t *testing.T) {
	client := testbroker.New(t).Client(t, rocketmq.WithNamespace("ns"))
	c, err := consumer.NewPush(client, "ns%G", consumer.Broadcast(nil), consumer.Subscribe("ns%T", selector.All(), consumer.Each(ignore)))
	require.NoError(t, err)
	require.Equal(t, consumer.Info{Group: "G", Topics: []string{"T"}, Broadcast: true}, c.Info())
}

func TestLedgerWaitsAtUndecodableBody(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var deployed atomic.Bool
		booked := make(chan int, 10)
		c := start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			switch {
			case number(m) == 0 && !deployed.Load():
				return consumer.Undecodable(errNo)
			case number(m) == 2:
				return consumer.DeadLetter(consumer.Undecodable(errNo))
			}
			booked <- number(m)
			return nil
		})))
		sendKeyed(t, b, 3, modulo(1))
		time.Sleep(10*time.Minute + time.Second/2) // between two attempts
		require.Empty(t, booked)
		assert.Equal(t, consumer.StateSuspended, c.Health().Queues[1].State)
		assert.Contains(t, c.Health().Queues[1].String(), errNo.Error())
		deployed.Store(true)
		require.Equal(t, []int{0, 1}, []int{<-booked, <-booked})
		time.Sleep(time.Minute)
		require.Len(t, b.DeadLetters("G"), 1)
	})
}

func TestUndecodableBodyUsesUpItsAttempts(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var calls atomic.Int32
		start(t, newPush(t, b.Client(t), consumer.RetryUndecodable(), consumer.WithMaxAttempts(3), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			calls.Add(1)
			assert.Empty(t, m.DecodeFailure())
			return consumer.Undecodable(errNo)
		})))
		sendKeyed(t, b, 1, modulo(1))
		time.Sleep(10 * time.Minute)
		require.EqualValues(t, 3, calls.Load())
		require.Equal(t, errNo.Error(), b.DeadLetters("G")[0].DecodeFailure())
	})
}
