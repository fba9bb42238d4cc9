// Package tickets is a ticket shop with PostgreSQL, tracing, tenants and batched mails. wire.go shows all the code
// that such a service needs beside its business.
package tickets

import (
	"context"
	"database/sql"
	"net/http"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// Order is the body of all events.
type Order struct{ ID string }

func orderID(o *Order) string { return o.ID }

// The events of the shop.
var (
	HoldEnded       = event.Type[Order]{Topic: "ticket-holds", Tag: "ended", Delay: rocketmq.DelayFor(15 * time.Minute)}
	PayRequested    = event.Type[Order]{Topic: "ticket-payments", Tag: "pay", ShardingKey: orderID}
	RefundRequested = event.Type[Order]{Topic: "ticket-payments", Tag: "refund", ShardingKey: orderID}
	Confirmed       = event.Type[Order]{Topic: "ticket-notices", Tag: "confirmed"}
	Cancelled       = event.Type[Order]{Topic: "ticket-notices", Tag: "cancelled"}
	Refunded        = event.Type[Order]{Topic: "ticket-notices", Tag: "refunded"}
)

// Tables creates the tables of the shop.
const Tables = `CREATE TABLE orders (id TEXT PRIMARY KEY, state TEXT);
	CREATE TABLE mails (order_id TEXT, kind TEXT, tenant TEXT, trace TEXT)`

// A Shop holds tickets for 15 minutes, takes payments and refunds, and writes a mail for each change.
type Shop struct {
	DB    *sql.DB
	Store *sqlmq.Store // set by Open
}

func (s *Shop) api() http.Handler {
	mux := http.NewServeMux()
	for action, e := range map[string]event.Type[Order]{"hold": HoldEnded, "pay": PayRequested, "refund": RefundRequested} {
		mux.HandleFunc("POST /"+action+"/{id}", func(w http.ResponseWriter, r *http.Request) {
			o := &Order{ID: r.PathValue("id")}
			err := s.Store.Transact(r.Context(), func(ctx context.Context, tx *sql.Tx) error {
				if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1, 'held') ON CONFLICT DO NOTHING", o.ID); err != nil {
					return err
				}
				return e.Add(ctx, s.Store, tx, o)
			})
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	return mux
}

func (s *Shop) expire(ctx context.Context, tx *sql.Tx, o *Order, _ *rocketmq.MessageView) error {
	return s.change(ctx, tx, o, "held", Cancelled)
}

func (s *Shop) pay(ctx context.Context, tx *sql.Tx, o *Order, _ *rocketmq.MessageView) error {
	return s.change(ctx, tx, o, "held", Confirmed)
}

func (s *Shop) refund(ctx context.Context, tx *sql.Tx, o *Order, _ *rocketmq.MessageView) error {
	return s.change(ctx, tx, o, Confirmed.Tag, Refunded)
}

// change moves an order to the state of a notice and adds that notice, unless the order has left the state from.
func (s *Shop) change(ctx context.Context, tx *sql.Tx, o *Order, from string, notice event.Type[Order]) error {
	result, err := tx.ExecContext(ctx, "UPDATE orders SET state = $1 WHERE id = $2 AND state = $3", notice.Tag, o.ID, from)
	if err != nil {
		return err
	}
	if n, err := result.RowsAffected(); n == 0 {
		return err
	}
	return notice.Add(ctx, s.Store, tx, o)
}

func (s *Shop) notify(ctx context.Context, tx *sql.Tx, events []event.Event[Order]) error {
	for _, e := range events {
		traceID := trace.SpanContextFromContext(e.Context).TraceID().String()
		_, err := tx.ExecContext(ctx, "INSERT INTO mails VALUES ($1, $2, $3, $4)", e.Value.ID, e.Message.Tag, e.Context.Value(tenantKey{}), traceID)
		if err != nil {
			return err
		}
	}
	return nil
}
