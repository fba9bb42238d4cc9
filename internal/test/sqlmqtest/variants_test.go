package sqlmqtest

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// javaBatch returns messages that differ only in the property tenant, which "" leaves out. Each also has more.
func javaBatch(id string, more map[string]string, tenants ...string) (msgs []*rocketmq.MessageView) {
	for _, tenant := range tenants {
		properties := map[string]string{"tenant": tenant, "UNIQ_KEY": id}
		maps.Copy(properties, more)
		msgs = append(msgs, &rocketmq.MessageView{Topic: "orders", ID: id, Body: []byte("same"), Properties: rocketmq.NewProperties(properties)})
	}
	return msgs
}

// ofACopy has properties that a retry, a dead letter or a second attempt of a traced send gains.
var ofACopy = map[string]string{
	"RETRY_TOPIC": "orders", "REAL_TOPIC": "%RETRY%g", "DELAY": "3", "ORIGIN_MESSAGE_ID": "7", "DEAD_LETTER_REASON": "failed", "1ST_POP_TIME": "1",
	"TIMER_ROLL_LABEL": "x", "__CRC32#": "1", "_SYS_MSG_PRIORITY_": "2", "traceparent": "00-1-2-01", "sw8": "1-x",
}

func tenantOf(m *rocketmq.MessageView) string { return m.ID + m.Properties.Get("tenant") }

func TestMessagesOfABatchWithOneID(t *testing.T) {
	on(t, append([]target{bun}, all...), func(t *testing.T, e *env) {
		book := func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			return e.effect(ctx, tx, tenantOf(m))
		}
		handlers := map[string]consumer.Handler{
			"each": e.inbox("g").Each(book),
			"batch": e.inbox("g").Batch(func(ctx context.Context, tx *sql.Tx, msgs []*rocketmq.MessageView) (err error) {
				for i := 0; i < len(msgs) && err == nil; i++ {
					err = book(ctx, tx, msgs[i])
				}
				return err
			}),
		}
		if e.target == postgres {
			handlers["native"] = e.nativeInbox(e.native(), "g").Each(func(ctx context.Context, tx pgx.Tx, m *rocketmq.MessageView) error {
				return nativeEffect(ctx, tx, tenantOf(m))
			})
		}
		var want []string
		for name, h := range handlers {
			for i, tenants := range [][]string{{"a", "b", "c"}, {"", "a", "b"}, {"a", "", "b"}, {""}, {"a"}} {
				id := fmt.Sprint(name, i)
				for _, more := range []map[string]string{nil, nil, ofACopy} {
					require.NoError(t, h.Handle(e.ctx, javaBatch(id, more, tenants...)))
				}
				for _, tenant := range tenants {
					want = append(want, id+tenant)
				}
			}
		}
		require.ElementsMatch(t, want, e.effects())
	})
}

// Members get the messages of a batch, and copies of them, at the same time.
func TestMessagesWithOneIDInParallel(t *testing.T) {
	on(t, concurrent, func(t *testing.T, e *env) {
		h := e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			return e.effect(ctx, tx, tenantOf(m))
		})
		var want []string
		for i := range 10 {
			id := fmt.Sprint(i)
			var calls []<-chan error
			for _, m := range javaBatch(id, nil, "a", "b", "", "a", "b", "") {
				calls = append(calls, background(func() error { return h.Handle(e.ctx, []*rocketmq.MessageView{m}) }))
			}
			for _, call := range calls {
				require.NoError(t, receive(e, call))
			}
			want = append(want, id, id+"a", id+"b")
		}
		require.Equal(t, want, e.effects())
	})
}

// The row of a release does not show the properties of its message, and the release looks only for that row.
func TestRecordsOfReleasesMatchMessagesWithProperties(t *testing.T) {
	onReleased(t, func(t *testing.T, e *env) {
		seen := []*rocketmq.MessageView{{
			Topic: "orders", ID: "id", Tag: "paid", Keys: []string{"a", "b"}, Body: []byte("seen"),
			Properties: rocketmq.NewProperties(map[string]string{"tenant": "a"}),
		}}
		h := e.inbox("billing").Each(e.apply)
		for range 2 {
			require.NoError(t, h.Handle(e.ctx, seen))
		}
		require.Empty(t, e.effects())

		e.exec("CREATE TABLE released AS SELECT id FROM rocketmq_inbox")
		e.exec("DELETE FROM rocketmq_inbox")
		require.NoError(t, h.Handle(e.ctx, seen))
		require.Equal(t, 1, e.count("rocketmq_inbox JOIN released USING (id)"))
	})
}

// Properties that the consumer's own middleware adds do not make a copy look like another message.
func TestMiddlewareAddsAProperty(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		var calls atomic.Int64
		stamp := func(next consumer.Handler) consumer.Handler {
			return consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
				defer calls.Add(1)
				stamped, properties := *m, maps.Collect(m.Properties.All())
				properties["call"] = fmt.Sprint(calls.Load())
				stamped.Properties = rocketmq.NewProperties(properties)
				return next.Handle(ctx, []*rocketmq.MessageView{&stamped})
			})
		}
		e.send("paid")
		c, err := consumer.NewOrdered(e.client, "g", consumer.WithMiddleware(stamp), consumer.Subscribe("orders", selector.All(), e.inbox("g").Each(e.apply)))
		require.NoError(t, err)
		e.cluster.Run(t, c)
		e.until("the message is handled", func() bool { return calls.Load() == 1 })
		_, err = admin.New(e.client).ResetOffset(e.ctx, "g", "orders", rocketmq.Earliest())
		require.NoError(t, err)
		e.until("it has come again", func() bool { return calls.Load() > 1 })
		require.Equal(t, 1, e.count("effects"))
	})
}
