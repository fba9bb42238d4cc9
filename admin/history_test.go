package admin_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// story lists the events for a group, or those for no group.
func story(h admin.History, group string) string {
	var steps []string
	for _, e := range h.Events {
		if e.Group == group {
			steps = append(steps, strings.TrimSuffix(fmt.Sprint(e.Kind, " ", e.Attempt), " 0"))
		}
	}
	return strings.Join(steps, ", ")
}

// traced returns a copy whose clients record traces.
func (e env) traced() *env {
	e.clientOptions = []rocketmq.Option{rocketmq.WithTrace("")}
	return &e
}

func TestHistory(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		var fixed atomic.Bool
		_, member := e.traced().consume("billing", selector.All(), func(*rocketmq.MessageView) error {
			if fixed.Load() {
				return nil
			}
			return errors.New("card\x01declined")
		}, consumer.WithMaxAttempts(2))
		e.consume("mail", selector.All(), accept)
		must(e.a.ResetOffset(e.ctx, "offline", "orders", rocketmq.Earliest()))

		id := must(e.a.Send(e.ctx, &rocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: rocketmq.DelayFor(3 * time.Second)})).MessageID
		after := func(seconds time.Duration, states string) admin.History {
			t.Helper()
			time.Sleep(seconds * time.Second)
			h := must(e.a.History(e.ctx, "", id))
			require.Equal(t, states, fmt.Sprint(h.Groups))
			return h
		}
		h := after(1, "[{billing waiting} {mail waiting} {offline waiting}]")
		require.Equal(t, "sent, delayed", story(h, ""))
		require.False(t, h.Traced)
		after(9, "[{billing retrying} {mail passed} {offline waiting}]")
		after(15, "[{billing dead} {mail passed} {offline waiting}]")

		letter := must(all(e.a.DeadLetters(e.ctx, "billing", admin.Range{})))[0]
		require.Equal(t, "orders", letter.Topic)
		require.False(t, letter.Resent)
		fixed.Store(true)
		require.Len(t, must(e.a.Resend(e.ctx, "billing", id, letter.OffsetID)), 1)
		h = after(10, "[{billing consumed} {mail passed} {offline waiting}]")
		require.True(t, must(all(e.a.DeadLetters(e.ctx, "billing", admin.Range{})))[0].Resent)
		require.Empty(t, must(e.a.Resend(e.ctx, "billing")), "it was resent by id")

		require.Equal(t, "sent, delayed, stored", story(h, ""))
		require.Equal(t, "delivered 1, failed 1, retry scheduled 1, retried 2, delivered 2, failed 2, dead-lettered 2, resent 1, delivered 1, succeeded 1", story(h, "billing"))
		failed := h.Events[slices.IndexFunc(h.Events, func(e admin.Event) bool { return e.Kind == admin.EventFailed })]
		require.Equal(t, "card?declined", failed.Detail)
		require.Equal(t, member, failed.By)
		require.True(t, h.Traced)
		require.Equal(t, h.Events, must(e.a.History(e.ctx, "", letter.OffsetID)).Events)
	})
}

func TestHistoryOfRecalledMessage(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.consume("billing", selector.All(), accept)
		p := must(producer.New(e.cl))
		sent := must(p.Send(e.ctx, &rocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: rocketmq.DelayFor(time.Minute)}))
		must(p.Recall(e.ctx, "orders", sent.RecallHandle))
		time.Sleep(2 * time.Minute)
		h := must(e.a.History(e.ctx, "orders", sent.MessageID))
		require.Equal(t, "sent, delayed, recalled", story(h, ""))
		require.Empty(t, h.Groups)
	})
}

func TestHistoryWithBroadcasting(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.consume("cache", selector.All(), accept, consumer.Broadcast(consumer.MemoryOffsets()))
		e.traced().consume("traced", selector.All(), accept, consumer.Broadcast(consumer.MemoryOffsets()))
		id := e.sendEvery(time.Minute, 1)[0].MessageID
		require.Equal(t, "[{cache unknown} {traced consumed}]", fmt.Sprint(must(e.a.History(e.ctx, "orders", id)).Groups))
	})
}

// A group that has moved on has skipped a message if its last attempt failed, or its filter excludes it.
func TestHistoryTellsSkippedFromConsumed(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		stuck, err := consumer.NewOrdered(e.traced().client(), "stuck", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("orders", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") })))
		run(t, stuck, err)
		e.consume("filtered", selector.Tags("other"), accept)
		e.consume("tagged", selector.Tags("paid", "other"), accept)
		e.traced().consume("traced", selector.All(), accept)
		id := must(e.a.Send(e.ctx, &rocketmq.Message{Topic: "orders", Tag: "paid", Body: []byte("x")})).MessageID
		time.Sleep(time.Minute)
		require.Equal(t, "[{filtered skipped} {stuck retrying} {tagged passed} {traced consumed}]", fmt.Sprint(must(e.a.History(e.ctx, "orders", id)).Groups))
		must(e.a.ResetOffset(e.ctx, "stuck", "orders", rocketmq.StrictLatest()))
		time.Sleep(time.Minute)
		require.Contains(t, must(e.a.History(e.ctx, "orders", id)).Groups, admin.GroupState{Group: "stuck", State: admin.StateSkipped})
	})
}

// The broker knows only one filter of a group. If its members have several, that proves nothing.
func TestHistoryOfGroupWithDifferentFilters(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.consume("mixed", selector.Tags("a"), accept)
		e.consume("mixed", selector.Tags("b"), accept)
		e.consume("same", selector.Tags("c"), accept)
		e.consume("same", selector.Tags("c"), accept)
		for _, tag := range []string{"a", "b"} {
			id := must(e.a.Send(e.ctx, &rocketmq.Message{Topic: "orders", Tag: tag, Body: []byte("x")})).MessageID
			time.Sleep(time.Minute)
			// Its queue belongs to the member that wants it, or waits for that one.
			require.Regexp(t, `^\[{mixed (passed|waiting)} {same skipped}]$`, fmt.Sprint(must(e.a.History(e.ctx, "orders", id)).Groups), tag)
		}
	})
}

// A user who may not search the dead letters cannot tell a dead message from one that was consumed.
func TestHistoryWithoutRightsForDeadLetters(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.consume("billing", selector.All(), func(*rocketmq.MessageView) error { return errors.New("declined") }, consumer.WithMaxAttempts(2))
		id := e.sendEvery(0, 1)[0].MessageID
		time.Sleep(time.Minute)
		denying := func(topic func(string) bool) *admin.Client {
			return e.intercepted(func(req *wire.Frame) *answer {
				var h wire.QueryMessageRequest
				if req.Code == wire.ReqQueryMessage && h.DecodeExt(req) == nil && topic(h.Topic) {
					return &answer{Code: wire.RespNoPermission, Remark: "User:ann has no permission to access Topic:" + h.Topic}
				}
				return nil
			})
		}
		restricted := denying(wire.IsDLQTopic)
		require.Equal(t, "[{billing dead}]", fmt.Sprint(must(e.a.History(e.ctx, "orders", id)).Groups))
		require.Equal(t, "[{billing unknown}]", fmt.Sprint(must(restricted.History(e.ctx, "orders", id)).Groups))

		restricted = denying(wire.IsRetryTopic)
		require.Equal(t, "[{billing unknown}]", fmt.Sprint(must(restricted.History(e.ctx, "orders", id)).Groups), "it may have been resent")
		require.True(t, must(all(restricted.DeadLetters(e.ctx, "billing", admin.Range{})))[0].ResentUnknown)
		require.False(t, must(all(e.a.DeadLetters(e.ctx, "billing", admin.Range{})))[0].ResentUnknown)
	})
}
