package admin_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// receiveAll returns what a consumer receives in two minutes.
func (e *env) receiveAll(c *consumer.Simple, ack bool) (got []*consumer.Received) {
	ctx, cancel := context.WithTimeout(e.ctx, 2*time.Minute)
	defer cancel()
	for ctx.Err() == nil {
		msgs, _ := c.Receive(ctx, 1, 10*time.Second)
		if got = append(got, msgs...); ack {
			require.NoError(e.t, c.AckAll(e.ctx, msgs...))
		}
	}
	return got
}

// poppedDeadLetter makes the group billing give up on a message.
func (e *env) poppedDeadLetter(maxRetries, maxAttempts int) *consumer.Simple {
	require.NoError(e.t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "billing", MaxRetries: &maxRetries}))
	c := must(consumer.NewSimple(e.client(), "billing", consumer.FromTopic("orders", selector.All()),
		consumer.StartFrom(rocketmq.Latest()), consumer.WithMaxAttempts(maxAttempts)))
	e.receiveAll(c, false)
	e.sendEvery(0, 1)
	require.NotEmpty(e.t, e.receiveAll(c, false))
	return c
}

func TestResendPopped(t *testing.T) {
	slow.Test(t)
	for name, limit := range map[string]struct{ retries, attempts int }{
		"consumer gave up": {16, 2}, "broker gave up": {1, 16}, "never retried": {0, 16},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				c := e.poppedDeadLetter(limit.retries, limit.attempts)
				groups := must(e.a.Groups(e.ctx))
				_, err := e.a.Resend(e.ctx, "billing")
				require.NoError(t, err)
				got := e.receiveAll(c, true)
				require.Len(t, got, 1)
				require.Equal(t, "orders", got[0].Topic)
				require.Equal(t, 1, got[0].Attempt)

				letter := must(all(e.a.DeadLetters(e.ctx, "billing", admin.Range{})))[0]
				require.Equal(t, "orders", letter.Topic)
				require.True(t, letter.Resent)
				require.Equal(t, admin.StatePassed, must(e.a.History(e.ctx, "orders", letter.OffsetID)).Groups[0].State)
				require.Equal(t, groups, must(e.a.Groups(e.ctx)))
			})
		})
	}
}

func TestResendPoppedWhereSendsToNewRetryTopicsAreRefused(t *testing.T) {
	slow.Test(t)
	const v2 = "%RETRY%shop%billing+shop%orders"
	for name, c := range map[string]struct {
		settings, reader string
		want             error
	}{
		"defaults":           {"enableRetryTopicV2=true", "shop%billing", nil},
		"settings denied":    {"", "shop%billing", nil},
		"old name not read":  {"enableRetryTopicV2=true\nretrieveMessageFromPopRetryTopicV1=false", "shop%billing", rocketmq.ErrUnsupported},
		"old name is shared": {"enableRetryTopicV2=true", "shop%billing_shop%orders", rocketmq.ErrUnsupported},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T, e *env) {
				member := e.poppedDeadLetter(16, 2)
				a := e.intercepted(func(f *wire.Frame) *answer {
					switch {
					case f.Code == wire.ReqGetBrokerConfig && c.settings == "":
						return &answer{Code: wire.RespNoPermission}
					case f.Code == wire.ReqGetBrokerConfig:
						return &answer{Body: []byte(c.settings)}
					case f.Code == wire.ReqGetTopicConfig && f.Text("topic") == v2:
						return &answer{Body: []byte(`{"topicName":"` + v2 + `"}`)}
					case f.Code == wire.ReqSendMessageV2 && f.Text("b") == v2:
						return &answer{Code: wire.RespInvalidParameter}
					case f.Code == wire.ReqQueryTopicConsumeByWho:
						return &answer{Body: []byte(`{"groupList":["` + c.reader + `"]}`)}
					}
					return nil
				})
				resent, err := a.Resend(e.ctx, "billing")
				require.ErrorIs(t, err, c.want)
				require.Len(t, e.receiveAll(member, true), len(resent))
			})
		})
	}
}

func TestResendPoppedToPushConsumer(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		require.NoError(t, e.poppedDeadLetter(16, 2).Close(e.ctx))
		got := make(chan string, 10)
		e.consume("billing", selector.All(), func(m *rocketmq.MessageView) error { got <- m.Topic; return nil })
		require.NoError(t, errOf(e.a.Resend(e.ctx, "billing")))
		time.Sleep(time.Minute)
		require.Len(t, got, 1)
		require.Equal(t, "orders", <-got)
	})
}

func TestDeleteGroupWithPopRetries(t *testing.T) {
	slow.Test(t)
	const retries = "%RETRY%billing_shop%orders"
	for _, shared := range []bool{false, true} {
		virtual(t, func(t *testing.T, e *env) {
			require.NoError(t, e.poppedDeadLetter(16, 2).Close(e.ctx))
			require.NoError(t, errOf(e.a.Route(e.ctx, retries)))
			if shared {
				require.NoError(t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "billing_shop%orders"}))
			}
			require.NoError(t, e.a.DeleteGroup(e.ctx, "billing"))
			require.Equal(t, shared, errOf(e.a.Route(e.ctx, retries)) == nil)
		})
	}
}

// Apache's brokers take the name of a POP retry topic for that of a group, so it is avoided where possible.
func TestResendToOfflinePopConsumer(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(0, 1)
		member := func(handle func(context.Context, *rocketmq.MessageView) error) *consumer.Pop {
			c, err := consumer.NewPop(e.client(), "billing", consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(2),
				consumer.Subscribe("orders", selector.All(), consumer.Each(handle)))
			run(t, c, err)
			time.Sleep(time.Minute)
			return c
		}
		require.NoError(t, member(func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }).Close(e.ctx))

		require.Len(t, must(withoutPopGroups(e).Resend(e.ctx, "billing")), 1)
		got := make(chan string, 10)
		member(func(_ context.Context, m *rocketmq.MessageView) error { got <- m.Topic; return nil })
		require.Len(t, got, 1)
		require.Equal(t, "orders", <-got)
	})
}

// withoutPopGroups returns a client whose brokers refuse sends to the POP retry topic, like Apache's if they create no groups.
func withoutPopGroups(e *env) *admin.Client {
	return e.intercepted(func(f *wire.Frame) *answer {
		if f.Code == wire.ReqSendMessageV2 && f.Text("b") == "%RETRY%shop%billing_shop%orders" {
			return &answer{Code: wire.RespSubscriptionGroupNotExist}
		}
		return nil
	})
}

func TestResendPoppedNamesTheMissingGroup(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.poppedDeadLetter(16, 2)
		require.ErrorContains(t, errOf(withoutPopGroups(e).Resend(e.ctx, "billing")), "create a group shop%billing_shop%orders")
	})
}

// Apache's brokers create the group billing_orders when a letter is resent. It looks unused.
func TestDeleteGroupKeepsPopRetriesOfAnother(t *testing.T) {
	slow.Test(t)
	for _, retries := range []int{16, 0} { // without retries, the group has no offset in that topic
		virtual(t, func(t *testing.T, e *env) {
			c := e.poppedDeadLetter(retries, 2)
			require.NoError(t, errOf(e.a.Resend(e.ctx, "billing")))
			require.NoError(t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "billing_shop%orders"}))
			require.NoError(t, e.a.DeleteGroup(e.ctx, "billing_shop%orders"))
			require.ErrorIs(t, errOf(e.a.Group(e.ctx, "billing_shop%orders")), rocketmq.ErrNotFound)
			require.Len(t, e.receiveAll(c, true), 1)
		})
	}
}

// The name of a group may look like that of a POP retry topic by chance.
func TestDeleteGroupNamedAfterGroupAndTopic(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		const name = "billing_shop%orders"
		e.sendEvery(0, 1)
		e.consume("billing", selector.All(), accept)
		c, _ := e.consume(name, selector.All(), func(*rocketmq.MessageView) error { return errors.New("no") })
		time.Sleep(time.Minute)
		require.NoError(t, c.Close(e.ctx))
		require.NoError(t, errOf(e.a.Route(e.ctx, wire.RetryTopic(name))))
		require.NoError(t, e.a.DeleteGroup(e.ctx, name))
		require.ErrorIs(t, errOf(e.a.Route(e.ctx, wire.RetryTopic(name))), rocketmq.ErrTopicNotFound)
	})
}

// At Apache's brokers, reading a POP retry topic takes a permission for the group named like it.
func TestResendPoppedWithoutReadingTheCopy(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		c := e.poppedDeadLetter(16, 2)
		a := e.intercepted(func(f *wire.Frame) *answer {
			if (f.Code == wire.ReqViewMessageByID || f.Code == wire.ReqQueryMessage) && f.Text("topic") == "%RETRY%shop%billing_shop%orders" {
				return &answer{Code: wire.RespNoPermission}
			}
			return nil
		})
		for _, want := range []int{1, 0} {
			resent, err := a.Resend(e.ctx, "billing")
			require.NoError(t, err)
			require.Len(t, resent, want)
		}
		require.Len(t, e.receiveAll(c, true), 1)
	})
}

func TestDeleteGroupWithoutPermission(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		const retries = "%RETRY%billing_shop%orders"
		require.NoError(t, e.poppedDeadLetter(16, 2).Close(e.ctx))
		deleteWithout := func(topic string) error {
			return e.intercepted(func(f *wire.Frame) *answer {
				if f.Code == wire.ReqDeleteTopicInBroker && f.Text("topic") == topic {
					return &answer{Code: wire.RespNoPermission}
				}
				return nil
			}).DeleteGroup(e.ctx, "billing")
		}
		require.ErrorIs(t, deleteWithout("%DLQ%shop%billing"), rocketmq.ErrNoPermission)
		require.NoError(t, errOf(e.a.Route(e.ctx, retries)))

		err := deleteWithout("%RETRY%shop%billing_shop%orders")
		require.ErrorIs(t, err, rocketmq.ErrNoPermission)
		require.ErrorContains(t, err, "these topics of the group are deleted: %DLQ%billing")
		require.NoError(t, e.a.DeleteGroup(e.ctx, "billing"))
	})
}

func TestDeleteGroupLogsTheRetryTopicItKeeps(t *testing.T) {
	for request, refusal := range map[int32]int32{
		wire.ReqQueryTopicConsumeByWho: wire.RespNoPermission,
		wire.ReqGetRouteInfoByTopic:    wire.RespTopicNotExist,
	} {
		virtual(t, func(t *testing.T, e *env) {
			require.NoError(t, e.poppedDeadLetter(16, 2).Close(e.ctx))
			var log logtest.Log
			a := e.intercepted(func(f *wire.Frame) *answer {
				if f.Code == request && f.Text("topic") == "%RETRY%shop%billing_shop%orders" {
					return &answer{Code: refusal}
				}
				return nil
			}, rocketmq.WithLogger(log.Logger(slog.LevelInfo)))
			require.NoError(t, a.DeleteGroup(e.ctx, "billing"))
			require.Regexp(t, `ERROR msg="keeping a retry topic.* topic=%RETRY%billing_shop%orders`, log.String())
		})
	}
}
