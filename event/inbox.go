package event

import (
	"context"
	"reflect"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// Inbox is an inbox whose transactions have the type Tx: a *sqlmq.Inbox, or the *pgxmq.Inbox for pgx.
type Inbox[Tx any] interface {
	Each(f func(ctx context.Context, tx Tx, m *rocketmq.MessageView) error) consumer.Handler
	Batch(f func(ctx context.Context, tx Tx, msgs []*rocketmq.MessageView) error) consumer.Handler
}

// HandleOnce is like [Type.Handle], but calls f in a transaction of the inbox, so that duplicates have no effect.
func (e Type[T]) HandleOnce[Tx any](in Inbox[Tx], f func(ctx context.Context, tx Tx, v *T, m *rocketmq.MessageView) error) Route {
	if isNil(in) || f == nil {
		return e.Route(nil)
	}
	// Each attempt decodes again, because the previous one may have changed the value.
	one := func(ctx context.Context, tx Tx, m *rocketmq.MessageView) error {
		v, err := e.decode(m)
		if err != nil {
			return err
		}
		return f(ctx, tx, v, m)
	}
	r := e.Route(in.Each(one))
	r.inbox = newInboxRoute(in, func(ctx context.Context, tx Tx, msgs []*rocketmq.MessageView) error {
		return one(ctx, tx, msgs[0])
	})
	return r
}

func isNil(in any) bool {
	v := reflect.ValueOf(in)
	return in == nil || v.Kind() == reflect.Pointer && v.IsNil()
}

// OneTransaction returns a route that changes how a [Router] runs the routes that share an inbox: the events
// of a call ([consumer.Batch]) get one transaction, and run in their order. That saves commits, which usually limit a database.
//
// If an event fails, the transaction rolls back, and each event runs again in a transaction of its own, with the outcome that it has alone.
// So what a handler does outside of the database can happen twice without a failure of its own.
//
// Events still get their own transactions where they would affect each other: at REPEATABLE READ, the default of MySQL and MariaDB,
// and after a handler has changed a setting of PostgreSQL with SET LOCAL. docs/reference/DATABASE.md has the details.
//
// A transaction holds its locks until all of its events have run. If events lock common rows, and the consumer does not keep
// their order by that row, calls wait for each other and can deadlock. The inbox repeats such transactions, but that is slow.
func OneTransaction() Route { return Route{oneTransaction: true} }

// txFunc handles messages in a transaction of any type.
type txFunc func(ctx context.Context, tx any, msgs []*rocketmq.MessageView) error

// inboxRoute is what [OneTransaction] needs of a route with an inbox.
type inboxRoute struct {
	inbox any
	batch func(f txFunc) consumer.Handler // is Inbox.Batch
	run   txFunc                          // gets one message, unless the route takes batches
}

func newInboxRoute[Tx any](in Inbox[Tx], run func(context.Context, Tx, []*rocketmq.MessageView) error) *inboxRoute {
	return &inboxRoute{
		inbox: in,
		batch: func(f txFunc) consumer.Handler {
			return in.Batch(func(ctx context.Context, tx Tx, msgs []*rocketmq.MessageView) error { return f(ctx, tx, msgs) })
		},
		run: func(ctx context.Context, tx any, msgs []*rocketmq.MessageView) error { return run(ctx, tx.(Tx), msgs) },
	}
}
