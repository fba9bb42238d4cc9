package admin_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func takes(d time.Duration, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return consumer.Subscribe("orders", selector.All(), consumer.Each(func(ctx context.Context, _ *rocketmq.MessageView) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return ctx.Err()
	}), opts...)
}

// notable returns the queues of all groups that rmq doctor would mention.
func notable(e *env) (queues []admin.QueueDiagnosis) {
	for _, d := range must(e.a.Diagnoses(e.ctx, admin.DiagnoseOptions{StuckAfter: 30 * time.Second})) {
		queues = append(queues, slices.DeleteFunc(d.Queues, func(q admin.QueueDiagnosis) bool {
			return !q.Stuck && q.Reason != admin.StuckUnknown && q.Reason != admin.StuckHot
		})...)
	}
	return queues
}

// Members whose calls take longer than StuckAfter, or whose queues wait for a handler, work off an even backlog without a word.
func TestDiagnoseSlowMembers(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		call     time.Duration
		handlers int
	}{"long calls": {45 * time.Second, 20}, "one handler": {5 * time.Second, 1}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				e.sendEvery(0, 100)
				from, work := consumer.StartFrom(rocketmq.Earliest()), takes(tc.call, consumer.Concurrency(tc.handlers))
				push, err := consumer.NewPush(e.client(), "push", work, from)
				run(t, push, err)
				ordered, err := consumer.NewOrdered(e.client(), "ordered", work, from)
				run(t, ordered, err)
				time.Sleep(tc.call)
				for range 100 {
					time.Sleep(13 * time.Second)
					require.Empty(t, notable(e))
				}
				require.Zero(t, must(e.a.Lag(e.ctx, "ordered")).Total())
			})
		})
	}
}

// Retries share the handlers of their topic. Neither is stuck while it waits for calls of the other that succeed.
func TestDiagnoseSharedHandlers(t *testing.T) {
	for name, failing := range map[string]int{"a retry waits": 1, "the topic waits": 100} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				e.sendEvery(0, 100)
				calls := 0
				c, err := consumer.NewPush(e.client(), "G", consumer.StartFrom(rocketmq.Earliest()),
					consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
						if calls++; calls <= failing {
							return errors.New("no such account")
						}
						time.Sleep(5 * time.Second)
						return nil
					}), consumer.Concurrency(1)))
				run(t, c, err)
				for range 10 {
					time.Sleep(23 * time.Second)
					require.Empty(t, notable(e))
					e.sendEvery(0, 1)
				}
			})
		})
	}
}

// Queues that wait for a handler that hangs are stuck, although calls have succeeded before.
func TestDiagnoseNoFreeHandler(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 100)
		c, err := consumer.NewPush(e.client(), "G", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				if m.Offset > 0 {
					return awaitPayment(e.ctx)
				}
				time.Sleep(time.Second)
				return nil
			}), consumer.Concurrency(1)))
		run(t, c, err)
		time.Sleep(55 * time.Second)
		reasons := map[rocketmq.StuckReason]int{}
		for _, q := range notable(e) {
			reasons[q.Reason]++
		}
		require.Equal(t, map[rocketmq.StuckReason]int{rocketmq.StuckHandler: 1, rocketmq.StuckNoFreeHandler: 3}, reasons)
	})
}

// Calls that become slow after quick ones are not taken for one long call.
func TestDiagnoseCallsThatSlowDown(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 100)
		c, err := consumer.NewOrdered(e.client(), "G", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				if m.Offset >= 3 {
					time.Sleep(5 * time.Second)
				}
				return nil
			})))
		run(t, c, err)
		for range 3 {
			time.Sleep(41 * time.Second)
			require.Empty(t, notable(e))
		}
	})
}

// A key that gets more than one handler can do is named, until its messages are spread over several keys.
func TestDiagnoseHotKey(t *testing.T) {
	slow.Test(t)
	derived := consumer.ByKeyFunc(func(m *rocketmq.MessageView) string { return string(m.Body) })
	for name, tc := range map[string]struct {
		order consumer.SubscribeOption
		want  string
	}{"by queue": {consumer.Concurrency(20), "whale"}, "by key": {consumer.ByKey(), "whale"}, "by derived key": {derived, "of whale"}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				c, err := consumer.NewOrdered(e.client(), "G", takes(time.Second, tc.order))
				run(t, c, err)
				p := must(producer.New(e.client()))
				send := func(key string) rocketmq.Queue {
					return must(p.Send(e.ctx, &rocketmq.Message{Topic: "orders", ShardingKey: key, Body: []byte("of " + key)})).Queue
				}
				var hot rocketmq.Queue
				for i := range 360 {
					hot, _, _ = send("whale"), send("whale"), send(fmt.Sprint("minnow-", i))
					time.Sleep(time.Second)
				}
				time.Sleep(time.Second / 2) // Calls end at whole seconds, and between two calls a member has nothing to report.
				found := notable(e)
				require.Len(t, found, 1)
				q := found[0]
				require.Equal(t, []any{hot, admin.StuckHot, tc.want, false}, []any{q.Queue, q.Reason, q.HotKey, q.Stuck})
				require.Nil(t, q.Message)
				for i := range 600 {
					send(fmt.Sprint("whale-", i))
					time.Sleep(time.Second)
				}
				require.Empty(t, notable(e))
			})
		})
	}
}

// A consumer that starts at an offset beyond the end says what it may have missed.
func TestConsumerWarnsBeyondEnd(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		q := e.sendEvery(0, 4)[0].Queue
		require.NoError(t, must(consumer.NewPull(e.client(), "G")).Commit(e.ctx, q, 5000))
		var log logtest.Log
		c, err := consumer.NewPush(e.Client(t, rocketmq.WithNamespace("shop"), rocketmq.WithLogger(log.Logger(slog.LevelInfo))), "G", takes(0))
		run(t, c, err)
		synctest.Sleep(time.Second)
		require.Contains(t, log.String(), "the queue ends before the offset of the group")
	})
}

// An offset beyond the end is reported only if the master confirms it.
func TestDiagnoseBeyondEnd(t *testing.T) {
	slow.Test(t)
	virtual(t, func(t *testing.T, e *env) {
		q := e.sendEvery(0, 40)[0].Queue
		pull := must(consumer.NewPull(e.client(), "G"))
		for _, each := range must(e.a.Route(e.ctx, "orders")).Readable {
			require.NoError(t, pull.Commit(e.ctx, each, 10))
		}
		require.NoError(t, pull.Commit(e.ctx, q, 5000))
		time.Sleep(time.Minute)
		found := notable(e)
		require.Len(t, found, 1)
		require.Equal(t, admin.StuckBeyondEnd, found[0].Reason)
		require.Equal(t, "the group is at offset 5000, but the queue ends at 10", found[0].Summary())

		endsAt := func(a *answer) *admin.Client {
			return e.intercepted(func(req *wire.Frame) *answer {
				if req.Code != wire.ReqGetMaxOffset {
					return nil
				}
				return a
			})
		}
		require.Empty(t, waiting(e, endsAt(&answer{Ext: wire.ExtFields{"offset": "5000"}})), "the queue has grown meanwhile")
		require.ErrorAs(t, errOf(endsAt(&answer{Code: wire.RespSystemError}).Lag(e.ctx, "G")), new(*admin.PartialError))
		require.Empty(t, waiting(e, e.static(10, 20_000)))

		e.Freeze(q.Broker)
		d := must(e.a.Diagnose(e.ctx, "G", admin.DiagnoseOptions{}))
		require.Equal(t, []string{q.Broker}, d.Lag.Stale)
		require.False(t, slices.ContainsFunc(d.Queues, func(q admin.QueueDiagnosis) bool { return q.Stuck }))
	}, testbroker.Replicas(1))
}
