package event

import (
	"context"
	"fmt"
	"reflect"

	"github.com/gorocketmq/rocketmq"
)

// Store is an outbox with timers whose transactions have the type Tx: a *sqlmq.Store, or the *pgxmq.Store for pgx.
type Store[Tx any] interface {
	Add(ctx context.Context, tx Tx, msgs ...*rocketmq.Message) error
	Schedule(ctx context.Context, tx Tx, key string, when rocketmq.Delay, m *rocketmq.Message) error
	Cancel(ctx context.Context, tx Tx, topic, tag, key string) (inTime bool, err error)
}

// Add adds an event to the outbox with the store's Add. tx is a transaction that the store takes, such as
// a *sql.Tx or a pgx.Tx. Any other value is refused as [rocketmq.ErrInvalidOption].
func (e Type[T]) Add[Tx any](ctx context.Context, store Store[Tx], tx any, v *T) error {
	own, err := transactionOf(store, tx)
	if err != nil {
		return err
	}
	m, err := e.Message(v)
	if err != nil {
		return err
	}
	return store.Add(ctx, own, m)
}

// Schedule sets or replaces the timer of this type with a key, with the store's Schedule. The type must have no Delay.
// tx is as for [Type.Add].
func (e Type[T]) Schedule[Tx any](ctx context.Context, store Store[Tx], tx any, key string, when rocketmq.Delay, v *T) error {
	own, err := transactionOf(store, tx)
	if err != nil {
		return err
	}
	m, err := e.Message(v)
	if err != nil {
		return err
	}
	return store.Schedule(ctx, own, key, when, m)
}

// Cancel cancels the timer of this type with a key, with the store's Cancel. tx is as for [Type.Add].
func (e Type[T]) Cancel[Tx any](ctx context.Context, store Store[Tx], tx any, key string) (inTime bool, err error) {
	own, err := transactionOf(store, tx)
	if err != nil {
		return false, err
	}
	if err := e.checkSendable(); err != nil {
		return false, fmt.Errorf("%w: %s: %w", rocketmq.ErrInvalidMessage, nameOf(e.Topic, e.Tag), err)
	}
	return store.Cancel(ctx, own, e.Topic, messageTag(e.Tag), key)
}

// transactionOf converts tx to the type that a store takes. A parameter of type Tx would not do: Go cannot
// infer Tx from a store that takes an interface, such as sqlmq.Execer, and a *sql.Tx beside it.
func transactionOf[Tx any](store Store[Tx], tx any) (Tx, error) {
	own, ok := tx.(Tx)
	switch {
	case isNil(store) || isNil(tx):
		return own, fmt.Errorf("%w: event: the store or the transaction is nil", rocketmq.ErrInvalidOption)
	case !ok:
		return own, fmt.Errorf("%w: event: a %T takes a %v as its transaction, not %T; pass a transaction, and the store for its driver",
			rocketmq.ErrInvalidOption, store, reflect.TypeFor[Tx](), tx)
	}
	return own, nil
}
