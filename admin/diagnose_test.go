package admin_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// waiting returns the queues of group G that have a reason.
func waiting(e *env, a *admin.Client) (queues []admin.QueueDiagnosis) {
	d, err := a.Diagnose(e.ctx, "G", admin.DiagnoseOptions{Stacks: true})
	require.NoError(e.t, err)
	for _, q := range d.Queues {
		if q.Reason != "" {
			queues = append(queues, q)
		}
	}
	return queues
}

func awaitPayment(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// blockedMember runs an ordered member for which message 0 fails and message 1 hangs.
func blockedMember(e *env) {
	c, err := consumer.NewOrdered(e.client(), "G", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			switch string(m.Body) {
			case "0":
				return errors.New("no such account")
			case "1":
				return awaitPayment(ctx)
			}
			return nil
		})))
	run(e.t, c, err)
}

// Diagnose names a failing and a hanging message, and SkipMessage removes exactly those.
func TestDiagnoseAndSkip(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		sent := e.sendEvery(0, 8)
		blockedMember(e)
		time.Sleep(10 * time.Second)
		stuck := waiting(e, e.a)
		require.Len(t, stuck, 2)
		if stuck[0].Queue != sent[0].Queue {
			stuck[0], stuck[1] = stuck[1], stuck[0]
		}
		require.Equal(t, "no such account", stuck[0].Error)
		require.Greater(t, stuck[0].Message.Failures, 2)
		require.Contains(t, stuck[1].Message.Stack, "awaitPayment")
		require.Equal(t, stuck[0].Behind, must(e.a.Diagnoses(e.ctx, admin.DiagnoseOptions{}))[0].Lag.Behind())
		for i, q := range stuck {
			require.True(t, q.Stuck)
			require.InDelta(t, 10, q.For.Seconds(), 1.5)
			require.ErrorIs(t, errOf(e.a.SkipMessage(e.ctx, "G", q.Queue, 1)), rocketmq.ErrNotFound)
			r := must(e.a.SkipMessage(e.ctx, "G", q.Queue, q.Message.Offset))
			require.Equal(t, []any{sent[i].MessageID, q.Owner, i == 1}, []any{r.ID, r.Owner, r.Note != ""})
			require.ErrorIs(t, errOf(e.a.SkipMessage(e.ctx, "G", q.Queue, q.Message.Offset)), rocketmq.ErrNotFound)
		}
		time.Sleep(10 * time.Second)
		require.Empty(t, waiting(e, e.a))
		require.Zero(t, must(e.a.Lag(e.ctx, "G")).Total())
		require.Len(t, e.DeadLetters("shop%G"), 2)
	})
}

// A member that cannot be asked is not taken for healthy, and nothing is skipped behind its back.
func TestDiagnoseSilentMember(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 1)
		must(e.a.ResetOffset(e.ctx, "G", "orders", rocketmq.Earliest()))
		blockedMember(e)
		time.Sleep(10 * time.Second)
		e.On(testbroker.Op(wire.ReqGetConsumerRunningInfo)).Drop()
		unknown := waiting(e, e.a)
		require.Len(t, unknown, 1)
		require.Equal(t, admin.StuckUnknown, unknown[0].Reason)
		require.ErrorContains(t, errOf(e.a.SkipMessage(e.ctx, "G", unknown[0].Queue, 0)), "cannot be asked")
	})
}

// A broker that drops the field makes the member call its handler, which is no skip.
func TestSkipThroughOldBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		q := e.sendEvery(0, 1)[0].Queue
		blockedMember(e)
		time.Sleep(10 * time.Second)
		old := e.intercepted(func(req *wire.Frame) *answer {
			if req.Code != wire.ReqConsumeMessageDirectly {
				return nil
			}
			return &answer{Body: (&wire.ConsumeDirectlyResult{Result: wire.ResultLater}).AppendJSON(nil)}
		})
		require.ErrorIs(t, errOf(old.SkipMessage(e.ctx, "G", q, 0)), rocketmq.ErrUnsupported)
	})
}

func TestSkipForOfflineGroup(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		first := e.sendEvery(time.Second, 8)[0]
		must(e.a.ResetOffset(e.ctx, "G", "orders", rocketmq.Earliest()))
		require.Equal(t, admin.StuckNoMember, waiting(e, e.a)[0].Reason)
		require.ErrorIs(t, errOf(e.a.SkipMessage(e.ctx, "G", first.Queue, 1)), rocketmq.ErrNotFound)
		require.ErrorIs(t, errOf(e.a.SkipMessage(e.ctx, "G", rocketmq.Queue{Topic: "orders"}, 0)), rocketmq.ErrInvalidOption)
		require.Equal(t, first.MessageID, must(e.a.SkipMessage(e.ctx, "G", first.Queue, 0)).ID)
		require.EqualValues(t, 7, must(e.a.Lag(e.ctx, "G")).Total())
		require.Equal(t, "0", bodies(e.DeadLetters("shop%G")))
	})
}

// A LitePull that is not polled may be slow. Its next message is never blamed, but can be skipped.
func TestDiagnoseLitePull(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		c := must(consumer.NewLitePull(e.client(), "G", consumer.FromTopic("orders", selector.All())))
		defer c.Close(e.ctx)
		require.NoError(t, c.Ready(e.ctx))
		first := e.sendEvery(0, 1)[0]
		time.Sleep(10 * time.Second)
		require.Equal(t, admin.StuckUnknown, waiting(e, e.a)[0].Reason)
		time.Sleep(15 * time.Minute)
		stuck := waiting(e, e.a)
		require.Len(t, stuck, 1)
		require.Equal(t, admin.StuckNoProgress, stuck[0].Reason)
		require.Nil(t, stuck[0].Message)
		must(e.a.SkipMessage(e.ctx, "G", first.Queue, 0))
		time.Sleep(time.Minute)
		require.Empty(t, waiting(e, e.a))
	})
}

// Members that work through a backlog are not stuck, whatever their kind.
func TestDiagnoseBusyMembers(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 200)
		time.Sleep(time.Minute)
		slowly := consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(time.Second)
			return nil
		}), consumer.Concurrency(4))
		from := consumer.StartFrom(rocketmq.Earliest())
		push, err := consumer.NewPush(e.client(), "push", slowly, from)
		run(t, push, err)
		ordered, err := consumer.NewOrdered(e.client(), "ordered", slowly, from)
		run(t, ordered, err)
		pop, err := consumer.NewPop(e.client(), "pop", slowly, from)
		run(t, pop, err)
		for range 4 {
			time.Sleep(7300 * time.Millisecond)
			all := must(e.a.Diagnoses(e.ctx, admin.DiagnoseOptions{StuckAfter: 30 * time.Second}))
			require.Len(t, all, 3)
			for _, d := range all {
				require.NotZero(t, d.Lag.Total(), d.Lag.Group)
				for _, q := range d.Queues {
					require.False(t, q.Stuck || q.Reason == admin.StuckUnknown, "%s: %+v", d.Lag.Group, q)
				}
			}
		}
	})
}

func TestSkipWithoutRetryQueues(t *testing.T) {
	for _, online := range []bool{false, true} {
		virtual(t, func(t *testing.T, e *env) {
			q := e.sendEvery(0, 1)[0].Queue
			must(e.a.ResetOffset(e.ctx, "G", "orders", rocketmq.Earliest()))
			if online {
				blockedMember(e)
				time.Sleep(10 * time.Second)
			}
			a := e.intercepted(func(req *wire.Frame) *answer {
				if req.Code != wire.ReqGetAllSubscriptiongroupConfig {
					return nil
				}
				return &answer{Body: []byte(`{"subscriptionGroupTable":{"shop%G":{"groupName":"shop%G","retryQueueNums":0}}}`)}
			})
			for _, mover := range []admin.Mover{a.DryRun(), a} {
				_, err := mover.SkipMessage(e.ctx, "G", q, 0)
				require.ErrorIs(t, err, rocketmq.ErrUnsupported)
				require.ErrorContains(t, err, "retryQueueNums=0")
			}
			require.EqualValues(t, 1, must(e.a.Lag(e.ctx, "G")).Total())
		})
	}
}

// Only the age of its messages tells for how long these queues have stood still.
func TestDiagnoseWithoutAges(t *testing.T) {
	for _, reason := range []rocketmq.StuckReason{admin.StuckPaused, admin.StuckNoOwner, rocketmq.StuckLock} {
		t.Run(string(reason), func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				c, _ := e.consume("G", selector.All(), accept)
				require.NoError(t, c.Pause("orders"))
				time.Sleep(time.Minute)
				e.sendEvery(0, 1)
				time.Sleep(time.Minute)
				var ageless atomic.Bool
				a := e.intercepted(func(req *wire.Frame) *answer {
					switch {
					case req.Code == wire.ReqQueryConsumeTimeSpan && ageless.Load():
						return &answer{Code: wire.RespSystemError}
					case req.Code == wire.ReqGetConsumerRunningInfo && reason != admin.StuckPaused:
						info := wire.RunningInfo{Properties: map[string]string{wire.InfoOrderly: strconv.FormatBool(reason == rocketmq.StuckLock)}}
						info.Subscriptions = append(info.Subscriptions, wire.Subscription{Topic: "shop%orders"})
						return &answer{Body: info.AppendJSON(nil)}
					}
					return nil
				})
				require.Equal(t, reason, waiting(e, a)[0].Reason)
				ageless.Store(true)
				all := must(a.Diagnoses(e.ctx, admin.DiagnoseOptions{}))
				i := slices.IndexFunc(all[0].Queues, func(q admin.QueueDiagnosis) bool { return q.Lag > 0 })
				require.Equal(t, admin.StuckUnknown, all[0].Queues[i].Reason)
				require.Contains(t, all[0].Queues[i].Error, "age of the messages")
			})
		})
	}
}

// javaMember answers for an ordered Java member that stands still with one message in its cache.
func javaMember(q rocketmq.Queue, offset int64) *answer {
	info := wire.RunningInfo{
		Properties: map[string]string{wire.InfoOrderly: "true"},
		Queues: map[wire.MessageQueue]wire.ProcessQueueInfo{
			{Topic: "shop%orders", Broker: q.Broker, QueueID: int32(q.ID)}: {Locked: true, CachedCount: 1, CachedMinOffset: offset},
		},
	}
	return &answer{Body: info.AppendJSON(nil)}
}

// After a skip, a Java member may stay before the message, or hang with the next one in its cache.
// Neither message is at fault.
func TestJavaMemberThatDoesNotFollowASkip(t *testing.T) {
	for offset, want := range []string{"moved to offset 1, but the owner is still at 0", "a call from before a skip"} {
		virtual(t, func(t *testing.T, e *env) {
			q := e.sendEvery(0, 8)[0].Queue
			c, _ := e.consume("G", selector.All(), func(*rocketmq.MessageView) error { return nil })
			require.NoError(t, c.Pause("orders"))
			time.Sleep(time.Minute)
			must(e.a.ResetOffset(e.ctx, "G", "orders", rocketmq.AtOffset(1), q))
			java := e.intercepted(func(req *wire.Frame) *answer {
				if req.Code == wire.ReqGetConsumerRunningInfo {
					return javaMember(q, int64(offset))
				}
				return nil
			})
			all := waiting(e, java)
			got := all[slices.IndexFunc(all, func(d admin.QueueDiagnosis) bool { return d.Queue == q })]
			require.True(t, got.Stuck)
			require.Contains(t, got.Error, want)
			require.Nil(t, got.Message)
			require.ErrorIs(t, errOf(java.SkipMessage(e.ctx, "G", q, 0)), rocketmq.ErrNotFound)
			require.Empty(t, e.DeadLetters("shop%G"))
		})
	}
}

// A skip that cannot store its dead letter does not make the members repeat anything.
func TestFailedSkipResetsNothing(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		c := must(consumer.NewLitePull(e.client(), "G", consumer.FromTopic("orders", selector.All())))
		defer c.Close(e.ctx)
		require.NoError(t, c.Ready(e.ctx))
		q := e.sendEvery(0, 1)[0].Queue
		time.Sleep(10 * time.Second)
		refusing := e.intercepted(func(req *wire.Frame) *answer {
			var h wire.ResetOffsetRequest
			if req.Code == wire.ReqInvokeBrokerToResetOffset && h.DecodeExt(req) == nil && h.Offset <= 1 {
				t.Errorf("reset to offset %d", h.Offset)
			}
			if req.Code == wire.ReqConsumerSendMsgBack {
				return &answer{Code: wire.RespSystemError}
			}
			return nil
		})
		require.ErrorContains(t, errOf(refusing.SkipMessage(e.ctx, "G", q, 0)), "storing the dead letter")
		require.Len(t, waiting(e, e.a), 1)
	})
}

// A broker that leaves resets to the members would reset all of them instead of refusing.
func TestRefusedResetIsNotSent(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		q := e.sendEvery(0, 1)[0].Queue
		blockedMember(e)
		time.Sleep(10 * time.Second)
		must(e.a.ResetOffset(e.ctx, "other", "orders", rocketmq.Earliest()))
		old := e.intercepted(func(req *wire.Frame) *answer {
			switch req.Code {
			case wire.ReqGetBrokerConfig:
				return &answer{Body: []byte("useServerSideResetOffset=false\n")}
			case wire.ReqInvokeBrokerToResetOffset:
				t.Error("the reset was sent")
			}
			return nil
		})
		for _, mover := range []admin.Mover{old.DryRun(), old} {
			require.ErrorIs(t, errOf(mover.ResetOffset(e.ctx, "G", "orders", rocketmq.Latest(), q)), rocketmq.ErrUnsupported)
			require.ErrorIs(t, errOf(mover.CloneOffset(e.ctx, "other", "G", "orders")), rocketmq.ErrUnsupported)
		}
	})
}

// A Pop member has one state for a topic, but only the queues of a failing broker are stuck.
func TestDiagnosePopWithFailingBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		c, err := consumer.NewPop(e.client(), "G", consumer.InOrder(), consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
		run(t, c, err)
		e.sendEvery(0, 4)
		time.Sleep(10 * time.Second)
		e.On(testbroker.Op(wire.ReqPopMessage)).Server("broker-b").Reply(rocketmq.CodeSystemError, "broken")
		time.Sleep(2 * time.Minute)
		stuck := waiting(e, e.a)
		require.Len(t, stuck, 2)
		for _, q := range stuck {
			require.Equal(t, []any{"broker-b", rocketmq.StuckBroker}, []any{q.Queue.Broker, q.Reason})
		}
	})
}

func TestDiagnoseBusyPopWithFailingBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		done := make(chan struct{})
		defer close(done)
		c, err := consumer.NewPop(e.client(), "G", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { <-done; return nil })))
		run(t, c, err)
		time.Sleep(10 * time.Second)
		e.On(testbroker.Op(wire.ReqPopMessage)).Server("broker-b").Reply(rocketmq.CodeSystemError, "broken")
		time.Sleep(time.Minute)
		e.sendEvery(0, 4)
		time.Sleep(2 * time.Minute)
		reasons := map[string]rocketmq.StuckReason{}
		for _, q := range waiting(e, e.a) {
			reasons[q.Queue.Broker] = q.Reason
		}
		require.Equal(t, map[string]rocketmq.StuckReason{"broker-a": rocketmq.StuckHandler, "broker-b": rocketmq.StuckBroker}, reasons)
	})
}

// A member whose only worker hangs in a resent dead letter does not blame the broker that answers.
func TestDiagnoseOccupiedPopWithFailingBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		done := make(chan struct{})
		defer close(done)
		failed := false
		c, err := consumer.NewPop(e.client(), "G", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
				if !failed {
					failed = true
					return consumer.DeadLetter(errors.New("declined"))
				}
				<-done
				return nil
			}), consumer.Concurrency(1)))
		run(t, c, err)
		e.sendEvery(10*time.Second, 1)
		e.On(testbroker.Op(wire.ReqPopMessage)).Server("broker-b").Reply(rocketmq.CodeSystemError, "broken")
		time.Sleep(time.Minute)
		require.Len(t, must(e.a.Resend(e.ctx, "G")), 1)
		time.Sleep(time.Minute)
		e.sendEvery(0, 4)
		time.Sleep(2 * time.Minute)
		reasons := map[string]rocketmq.StuckReason{}
		for _, q := range waiting(e, e.a) {
			if q.Queue.Topic == "orders" {
				reasons[q.Queue.Broker] = q.Reason
			} else {
				reasons[q.Queue.Topic] = q.Reason
			}
		}
		require.Equal(t, map[string]rocketmq.StuckReason{"%RETRY%G": rocketmq.StuckHandler, "broker-b": rocketmq.StuckBroker}, reasons)
	})
}
