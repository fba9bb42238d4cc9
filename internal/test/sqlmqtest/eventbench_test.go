package sqlmqtest

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

type benchEvent struct{ Text string }

var benchType = event.Type[benchEvent]{Topic: "orders", Tag: "placed"}

// eventSpeed compares the ways to handle events with one INSERT each.
func eventSpeed(t *testing.T) {
	e := speedEnv(t)
	p, err := producer.New(e.client)
	require.NoError(t, err)
	m, err := benchType.Message(&benchEvent{payload})
	require.NoError(t, err)
	for range backlog / 100 {
		_, err := p.SendBatch(e.ctx, slices.Repeat([]*rocketmq.Message{m}, 100))
		require.NoError(t, err)
	}
	e.settle()

	insert := func(ctx context.Context, tx *sql.Tx, _ *benchEvent, m *rocketmq.MessageView) error {
		return e.effect(ctx, tx, m.ID)
	}
	plain := plainHandler(e, "")
	withoutInbox := benchType.Handle(func(ctx context.Context, _ *benchEvent, m *rocketmq.MessageView) error {
		return plain.Handle(ctx, []*rocketmq.MessageView{m})
	})
	in := e.inbox(sqlmq.PerGroup)
	once := benchType.HandleOnce(in, insert)
	byHand := in.Batch(func(ctx context.Context, tx *sql.Tx, msgs []*rocketmq.MessageView) error {
		for _, m := range msgs {
			v := new(benchEvent)
			if err := json.Unmarshal(m.Body, v); err != nil {
				return consumer.Undecodable(err)
			}
			if err := insert(ctx, tx, v, m); err != nil {
				return err
			}
		}
		return nil
	})
	rate := func(h consumer.Handler, batch int) func() float64 {
		return func() float64 {
			e.exec("TRUNCATE rocketmq_inbox, effects")
			return e.handlerRate(fmt.Sprint("group", databases.Add(1)), h, consumer.Batch(batch))
		}
	}
	compare(*rounds, "events/s", variant{"event", "", rate(handlerOf(withoutInbox), 1)},
		variant{"once", "event", rate(handlerOf(once), 1)},
		variant{"once, 32", "event", rate(handlerOf(once, event.OneTransaction()), 32)},
		variant{"by hand, 32", "event", rate(byHand, 32)})
}
