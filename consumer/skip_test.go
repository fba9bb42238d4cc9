package consumer_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// askMember sends a request to the only member of group G through its broker.
func askMember(t *testing.T, b *testbroker.Cluster, code int32, fields map[string]string) ([]byte, error) {
	fields["consumerGroup"], fields["clientId"] = "G", b.Members("G")[0].ClientID
	res, err := admin.New(b.Client(t)).Do(t.Context(), b.Brokers()[0], admin.Request{Code: code, Fields: fields})
	return res.Body, err
}

func queueReports(t *testing.T, b *testbroker.Cluster) []wire.QueueReport {
	body, err := askMember(t, b, wire.ReqGetConsumerRunningInfo, map[string]string{"jstackEnable": "true"})
	require.NoError(t, err)
	info, err := wire.DecodeRunningInfo(body)
	require.NoError(t, err)
	reports, err := wire.DecodeQueueReports(info.Properties[wire.InfoQueueReports])
	require.NoError(t, err)
	return reports
}

func skip(t *testing.T, b *testbroker.Cluster, r wire.QueueReport) error {
	_, err := askMember(t, b, wire.ReqConsumeMessageDirectly, map[string]string{"msgId": r.OffsetID, "skipOffset": fmt.Sprint(r.Offset)})
	return err
}

// handlerKinds are all kinds of consumers with dead letters.
var handlerKinds = map[string]func(t *testing.T, cl *rocketmq.Client, f func(context.Context, *rocketmq.MessageView) error, o consumer.HandlerOption) handlerConsumer{
	"push": func(t *testing.T, cl *rocketmq.Client, f func(context.Context, *rocketmq.MessageView) error, o consumer.HandlerOption) handlerConsumer {
		return newPush(t, cl, earliest, subscribeT(f), o)
	},
	"pop": func(t *testing.T, cl *rocketmq.Client, f func(context.Context, *rocketmq.MessageView) error, o consumer.HandlerOption) handlerConsumer {
		return newPop(t, cl, subscribeT(f), o)
	},
	"ordered": func(t *testing.T, cl *rocketmq.Client, f func(context.Context, *rocketmq.MessageView) error, o consumer.HandlerOption) handlerConsumer {
		return newOrdered(t, cl, subscribeT(f), o)
	},
	"ordered by key": func(t *testing.T, cl *rocketmq.Client, f func(context.Context, *rocketmq.MessageView) error, o consumer.HandlerOption) handlerConsumer {
		return newOrdered(t, cl, subscribeT(f, consumer.ByKey()), o)
	},
	"ordered pop": func(t *testing.T, cl *rocketmq.Client, f func(context.Context, *rocketmq.MessageView) error, o consumer.HandlerOption) handlerConsumer {
		return newPop(t, cl, subscribeT(f), consumer.InOrder(), o)
	},
}

// A member names the message that keeps failing, and gives it up on request without repeating others.
func TestSkipFailingMessage(t *testing.T) {
	for _, kind := range []string{"ordered", "ordered by key", "ordered pop"} {
		t.Run(kind, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 6, modulo(2))
				var got received
				b.Run(t, handlerKinds[kind](t, b.Client(t), func(ctx context.Context, m *rocketmq.MessageView) error {
					if number(m) == 1 {
						return consumer.RetryAfter(time.Duration(m.Attempt)*4*time.Second, errRandom)
					}
					return got.handle(ctx, m)
				}, nil))
				time.Sleep(13 * time.Second)
				reports := queueReports(t, b)
				require.Len(t, reports, 1)
				r, m := reports[0], b.Messages("T")[1]
				require.InDelta(t, 13_000, r.For, 100)
				require.InDelta(t, 11_000, r.RetryIn, 100)
				require.Equal(t, wire.QueueReport{
					Topic: "T", Broker: "broker-a", Reason: string(rocketmq.StuckSuspended), For: r.For, Error: "retry after 12s: at random", Waiting: r.Waiting,
					OffsetID: m.OffsetID, Offset: 1, ID: m.ID, Key: "k1", Failures: 3, RetryIn: r.RetryIn,
				}, r)
				require.NoError(t, skip(t, b, r))
				require.Equal(t, "skipped by an operator: retry after 12s: at random", b.DeadLetters("G")[0].DeadLetterReason())
				require.ErrorContains(t, skip(t, b, r), "does not hold up")
				time.Sleep(time.Minute)
				got.requireOnceInOrder(t, 5)
				require.Empty(t, queueReports(t, b))
				require.Zero(t, b.Lag("G", "T"))
			})
		})
	}
}

func hangInPayment(ctx context.Context, released <-chan struct{}) error {
	select {
	case <-ctx.Done():
	case <-released:
	}
	return ctx.Err()
}

// A member shows where a handler hangs, and goes on without its message on request.
func TestSkipHangingMessage(t *testing.T) {
	for name, kind := range handlerKinds {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 6, modulo(2))
				var got received
				released := make(chan struct{})
				defer close(released)
				b.Run(t, kind(t, b.Client(t), func(ctx context.Context, m *rocketmq.MessageView) error {
					if number(m) == 1 {
						return hangInPayment(ctx, released)
					}
					return got.handle(ctx, m)
				}, nil))
				time.Sleep(20 * time.Second)
				reports := queueReports(t, b)
				require.Len(t, reports, 1)
				r := reports[0]
				require.Equal(t, []any{string(rocketmq.StuckHandler), int64(1)}, []any{r.Reason, r.Offset})
				require.InDelta(t, 20_000, r.BusyFor, 100)
				require.Contains(t, r.Stack, "hangInPayment")
				require.NotContains(t, r.Stack, "dispatcher")
				require.NoError(t, skip(t, b, r))
				require.NoError(t, b.WaitIdle(t.Context()))
				require.Len(t, got.bodies(), 5)
				require.Len(t, b.DeadLetters("G"), 1)
				require.Empty(t, queueReports(t, b))
			})
		})
	}
}

// A skip ends the context of the hanging call of a Pop member, and of no other.
func TestSkipCancelsPoppedCall(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 2, modulo(1))
		released, ended := make(chan struct{}), make(chan int, 2)
		defer close(released)
		b.Run(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			defer func() { ended <- number(m) }()
			return hangInPayment(ctx, released)
		})))
		time.Sleep(20 * time.Second)
		require.NoError(t, skip(t, b, queueReports(t, b)[0]))
		time.Sleep(time.Minute)
		require.Len(t, ended, 1)
		require.Zero(t, <-ended)
		require.Len(t, b.DeadLetters("G"), 1)
	})
}

// A Pop member does not ask for messages while its calls are taken, so it cannot know whether some wait.
func TestReportOfPopWhoseCallsOutliveTheirMessages(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		released := make(chan struct{})
		defer close(released)
		b.Run(t, newPop(t, b.Client(t), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			<-released
			return nil
		}, consumer.Concurrency(1))))
		time.Sleep(20 * time.Second)
		require.NoError(t, skip(t, b, queueReports(t, b)[0]))
		time.Sleep(time.Minute)
		reports := queueReports(t, b)
		require.Len(t, reports, 1)
		require.Equal(t, []any{string(rocketmq.StuckHandler), ""}, []any{reports[0].Reason, reports[0].OffsetID})
		require.InDelta(t, 80_000, reports[0].For, 100)
	})
}

// The broker keeps the second message to itself while the member has the first.
func TestPopInOrderIsStuckOnceAMessageWaitsAtTheBroker(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		released := make(chan struct{})
		defer close(released)
		c := newPop(t, b.Client(t), consumer.InOrder(), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			<-released
			return nil
		}))
		b.Run(t, c)
		stuckAfterTwoMinutes := func() bool {
			time.Sleep(2 * time.Minute)
			return slices.ContainsFunc(c.Health().Queues, func(q consumer.QueueHealth) bool { return q.Stuck == rocketmq.StuckHandler })
		}
		require.False(t, stuckAfterTwoMinutes(), "it may be a long job")
		sendKeyed(t, b, 1, modulo(1))
		require.True(t, stuckAfterTwoMinutes())
	}, knob.ApachePOP())
}

func TestReportOfPausedTopic(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		c := newPush(t, b.Client(t), subscribeT(ignore))
		b.Run(t, c)
		require.Empty(t, queueReports(t, b))
		require.NoError(t, c.Pause("T"))
		require.Equal(t, []wire.QueueReport{{Topic: "T", Broker: "broker-a", Reason: wire.ReasonPaused}}, queueReports(t, b))
	})
}

// Dead letters have the beginning of their last error as one line, unless that is turned off.
func TestDeadLetterReason(t *testing.T) {
	for name, kind := range handlerKinds {
		for _, on := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", on), func(t *testing.T) {
				virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
					sendKeyed(t, b, 1, modulo(1))
					b.Run(t, kind(t, b.Client(t), func(context.Context, *rocketmq.MessageView) error {
						return consumer.DeadLetter(fmt.Errorf("no\x01such\naccount %01000d", 0))
					}, consumer.WithDeadLetterReason(on)))
					require.NoError(t, b.WaitIdle(t.Context()))
					want := map[bool]string{true: fmt.Sprintf("dead letter: no such account %0227d", 0)}[on]
					m := b.DeadLetters("G")[0]
					require.Equal(t, want, m.DeadLetterReason())
					if on || name == "push" {
						require.Equal(t, 2, m.Attempt, "as if the broker had made it")
					}
					require.Empty(t, m.Message().Properties, "it is not forwarded")
				})
			})
		}
	}
}

// If the broker counts the attempts, a Push finds out which is the last, and the number stays the same.
func TestDeadLetterReasonWithLimitOfGroup(t *testing.T) {
	for _, tc := range []struct {
		attempts     int
		told, reason bool
	}{{3, true, true}, {1, true, true}, {17, false, true}, {3, false, false}, {20, false, true}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				require.NoError(t, admin.New(b.Client(t)).SetGroup(t.Context(), admin.GroupConfig{Name: "G", MaxRetries: new(tc.attempts - 1)}))
				if !tc.told {
					b.On(testbroker.Op(wire.ReqGetSubscriptiongroupConfig)).Reply(rocketmq.CodeNotSupported, "as 4.9 does")
				}
				sendKeyed(t, b, 1, modulo(1))
				var got received
				b.Run(t, newPush(t, b.Client(t), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					got.add(m)
					return consumer.RetryAfter(time.Second, errRandom)
				})))
				time.Sleep(time.Minute)
				require.Equal(t, tc.attempts, got.count())
				require.Equal(t, tc.reason, b.DeadLetters("G")[0].DeadLetterReason() != "")
			})
		})
	}
}

// A broker that refuses the copy with the reason still gets the dead letter.
func TestDeadLetterReasonRefused(t *testing.T) {
	for name, kind := range handlerKinds {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 1, modulo(1))
				b.On(testbroker.SendMessage).Reply(rocketmq.CodeNoPermission, "no")
				b.Run(t, kind(t, b.Client(t), func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(errRandom) }, nil))
				require.NoError(t, b.WaitIdle(t.Context()))
				require.Empty(t, b.DeadLetters("G")[0].DeadLetterReason())
			})
		})
	}
}
