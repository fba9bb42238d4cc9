package sqlmq

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Inbox makes handlers that take effect once for each message. It records the key of a message in
// the transaction of the handler, and skips messages whose key it has. If two members hold the
// same message, the second waits for the outcome of the first. It is safe for concurrent use.
//
// Keys are separate for each group and topic. The default key is the id of the message, which
// redeliveries, retries of a send, the [Relay] and resent dead letters all keep, together with its
// tag, keys, body and the sender's properties, apart from those of tracing. The id alone is not unique: Apache's
// brokers up to 5.3.3 give one id to all messages of a batch from a Java client, and ids repeat after a month.
//
// While the database cannot be used, messages wait in the consumer and lose no attempt. That covers
// a full disk, and every failure before the handler is called, such as [ErrSchema]. If the database fails
// during the call, the message gets a second try at once, unless its context has ended. Middleware must
// return or wrap the inbox's error, or the attempt counts.
//
// A key stays while a broker may have its message; see [WithRetention]. Handlers remove old keys in small batches as they add new ones.
type Inbox struct {
	store *Store
	name  string // or PerGroup
	inboxConfig
	waiting atomic.Bool // messages were postponed since the last commit
}

// InboxOption configures an [Inbox].
type InboxOption func(*inboxConfig)

type inboxConfig struct {
	key    func(m *rocketmq.MessageView) string
	keySet bool
}

// WithKey replaces the default key by one that is derived from the message, such as the number of
// a payment. That also covers a sender that sends the same event in two messages. Keys may have any
// length and any bytes, and are compared exactly. A message whose key is empty fails
// with [consumer.Undecodable].
func WithKey(key func(m *rocketmq.MessageView) string) InboxOption {
	return func(c *inboxConfig) { c.key, c.keySet = key, true }
}

// NewInbox returns an inbox for all consumer groups if name is [PerGroup], and otherwise for one. It does no I/O.
// All invalid arguments are reported together as [rocketmq.ErrInvalidOption].
//
// Any other name is for a member of a broadcasting group, or for a group that continues with the keys of another. Two groups that
// read one topic cannot share a name. The tables remember the first, and the messages of the second wait with an error that says how
// to hand the name over. If both use the same Inbox, the constructor of the second consumer fails.
func NewInbox(s *Store, name string, opts ...InboxOption) (*Inbox, error) {
	in := &Inbox{store: s, name: name}
	apply(&in.inboxConfig, opts)
	var bad faults
	if s == nil {
		bad = append(bad, errNoStore)
	}
	if err := wire.ValidateGroup(name); err != nil && name != PerGroup {
		bad = append(bad, err)
	}
	if in.keySet && in.key == nil {
		bad.add("WithKey: the function is nil")
	}
	if err := bad.err(); err != nil {
		return nil, err
	}
	return in, nil
}

// Each is like [consumer.Each], but calls f as [Store.Transact] does, and only for messages that
// have not taken effect. Every error of f rolls the transaction back and fails the message;
// [consumer.RetryAfter] and [consumer.DeadLetter] work as usual.
func (in *Inbox) Each(f func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error) consumer.Handler {
	if in == nil {
		return nil // reported by Subscribe
	}
	return in.store.std.Each(in, f)
}

// Each is [Inbox.Each].
func (a *adapter[T]) Each(in *Inbox, f func(ctx context.Context, tx T, m *rocketmq.MessageView) error) consumer.Handler {
	if f == nil {
		return nil // reported by Subscribe
	}
	return inboxHandler{in, a.each(in, f)}
}

func (a *adapter[T]) each(in *Inbox, f func(context.Context, T, *rocketmq.MessageView) error) consumer.Handler {
	return consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		name, err := a.admit(ctx, in, m)
		if err != nil {
			return in.postpone(name, err)
		}
		r, err := in.recordOf(ctx, name, m)
		if err != nil {
			return err
		}
		call := func(ctx context.Context, tx T) error { return f(ctx, tx, m) }
		why, err := a.single(ctx, r, call)
		// The second transaction tells an outage from a message that breaks its connection.
		if why == interrupted && ctx.Err() == nil {
			why, err = a.single(ctx, r, call)
		}
		switch {
		case err == nil:
			a.committed(ctx, in, r)
		case err == errClaimed:
		case why == unavailable:
			return in.postpone(name, err)
		default:
			return rolledBack{err}
		}
		return nil
	})
}

// postpone logs why the inbox cannot call its handler, and returns the error that lets the message wait.
func (in *Inbox) postpone(name string, err error) error {
	if errors.Is(err, rocketmq.ErrInvalidOption) {
		in.store.log.Error("the inbox cannot serve this consumer, messages wait", "err", err)
	} else {
		in.waiting.Store(true)
		in.store.log.Warn("the inbox cannot use the database, messages wait", "group", name, "err", err)
	}
	return rolledBack{&dispatch.Postponed{Err: err}}
}

// single handles one message in one transaction. It returns errClaimed for a duplicate.
func (a *adapter[T]) single(ctx context.Context, r record, f func(context.Context, T) error) (cause, error) {
	why, err := a.handle(ctx, a.store.claimAll(r), nil, f)
	if err != errClaimed || r.variant == nil {
		return why, err
	}
	return a.handle(ctx, claim{}, func(ctx context.Context, tx T) error { return a.claimOne(ctx, tx, r) }, f)
}

// handle is transact for a consumer. more is nil, or makes further claims before f is called.
func (a *adapter[T]) handle(ctx context.Context, first claim, more, f func(context.Context, T) error) (cause, error) {
	dispatch.MayPostpone(ctx, true) // some drivers outlast their context while the database hangs
	defer dispatch.MayPostpone(ctx, false)
	called := false
	why, err := a.transact(ctx, first, func(ctx context.Context, tx T) error {
		if called = false; more != nil {
			if err := more(ctx, tx); err != nil {
				return err
			}
		}
		called = true
		dispatch.MayPostpone(ctx, false)
		return f(ctx, tx)
	})
	if err != nil && why != misused && (more != nil && !called || a.store.dialect.diskFull(err)) {
		why = unavailable
	}
	return why, err
}

// committed follows a transaction that has written records.
func (a *adapter[T]) committed(ctx context.Context, in *Inbox, records ...record) {
	if in.waiting.Load() && in.waiting.Swap(false) {
		a.store.log.Info("the inbox can use the database again", "group", in.groupOf(ctx))
	}
	if a.enclosing(ctx) == nil { // the cleaner needs a connection of its own
		a.store.cleanAfter(ctx, records)
	}
}

// Typed is like [Inbox.Each], but decodes the body from JSON first, as [consumer.Typed] does.
func Typed[T any](in *Inbox, f func(ctx context.Context, tx *sql.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	return in.Each(sqldriver.Typed(f))
}

// TypedWith is like [Typed] for another format; see [consumer.TypedWith].
func TypedWith[T any](in *Inbox, unmarshal func(body []byte, v any) error, f func(ctx context.Context, tx *sql.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	return in.Each(sqldriver.TypedWith(unmarshal, f))
}

// Batch is like [Inbox.Each], but passes all messages of a call that have not taken effect to f,
// in one transaction. Set their number with [consumer.Batch].
//
// A transaction cannot succeed in part. So after a panic or any error, also [consumer.Acked] or a
// [consumer.BatchError] with a failure, it is rolled back, and f is called for each message alone,
// up to the first that fails. The error of that call decides what happens to the message.
func (in *Inbox) Batch(f func(ctx context.Context, tx *sql.Tx, msgs []*rocketmq.MessageView) error) consumer.Handler {
	return in.store.std.Batch(in, f)
}

// Batch is [Inbox.Batch].
func (a *adapter[T]) Batch(in *Inbox, f func(ctx context.Context, tx T, msgs []*rocketmq.MessageView) error) consumer.Handler {
	if f == nil {
		return nil // reported by Subscribe
	}
	call := func(ctx context.Context, tx T, msgs []*rocketmq.MessageView) error {
		err := f(ctx, tx, msgs)
		if results, ok := err.(consumer.BatchError); ok && len(results) == len(msgs) && errors.Join(results...) == nil {
			return nil
		}
		return err
	}
	alone := a.each(in, func(ctx context.Context, tx T, m *rocketmq.MessageView) error {
		return call(ctx, tx, []*rocketmq.MessageView{m})
	})
	return batchHandler[T]{inboxHandler{in, a.batch(in, call, alone)}, a, call, alone}
}

type batchFunc[T any] = func(context.Context, T, []*rocketmq.MessageView) error

// batch returns a handler that calls f in one transaction, and passes the messages to fallback if that fails.
func (a *adapter[T]) batch(in *Inbox, f batchFunc[T], fallback consumer.Handler) consumer.Handler {
	return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		if len(msgs) > 1 {
			why := rejected
			err := guard.Inline[rocketmq.PanicError](func() (err error) {
				why, err = a.together(ctx, in, msgs, f)
				return err
			})
			switch {
			case err == nil:
				return nil
			case why == unavailable:
			case consumer.ContextOf(ctx, msgs[0]).Err() != nil:
				return rolledBack{err} // with no time left, the first message would be postponed for ever
			default:
				in.store.log.Warn("batch failed, handling its messages one by one", "group", in.groupOf(ctx), "messages", len(msgs), "err", err)
			}
		}
		return fallback.Handle(ctx, msgs)
	})
}

// together handles msgs in one transaction.
func (a *adapter[T]) together(ctx context.Context, in *Inbox, msgs []*rocketmq.MessageView, f batchFunc[T]) (why cause, err error) {
	records := make([]record, len(msgs))
	for i, m := range msgs {
		name, err := a.admit(ctx, in, m)
		if err != nil {
			return unavailable, err // Each message reports it.
		}
		if records[i], err = in.recordOf(ctx, name, m); err != nil {
			return rejected, err
		}
	}
	// Duplicates are rare, so first try to write the records with few statements.
	const page = pageRows / 2 // A record has up to two rows.
	n := min(len(records), page)
	why, err = a.handle(ctx, a.store.claimAll(records[:n]...), func(ctx context.Context, tx T) error {
		for chunk := range slices.Chunk(records[n:], page) {
			if err := a.insert(ctx, tx, a.store.claimAll(chunk...)); err != nil {
				return err
			}
		}
		return nil
	}, func(ctx context.Context, tx T) error { return f(ctx, tx, slices.Clone(msgs)) })
	if err == errClaimed {
		why, err = a.withoutDuplicates(ctx, records, msgs, f)
	}
	if err == nil {
		a.committed(ctx, in, records...)
	}
	return why, err
}

// withoutDuplicates writes the records one by one, and calls f with the messages whose record is new.
func (a *adapter[T]) withoutDuplicates(ctx context.Context, records []record, msgs []*rocketmq.MessageView, f batchFunc[T]) (cause, error) {
	var fresh []*rocketmq.MessageView
	return a.handle(ctx, claim{}, func(ctx context.Context, tx T) error {
		fresh = nil
		for i, r := range records {
			if err := a.claimOne(ctx, tx, r); err == nil {
				fresh = append(fresh, msgs[i])
			} else if err != errClaimed {
				return err
			}
		}
		return nil
	}, func(ctx context.Context, tx T) error {
		if len(fresh) == 0 {
			return nil
		}
		return f(ctx, tx, fresh)
	})
}

// rolledBack is the failure of one message. Consumers follow the outermost Acked or BatchError, so
// one inside of err cannot report the message as done.
type rolledBack struct{ err error }

func (e rolledBack) Error() string { return e.err.Error() }
func (e rolledBack) Unwrap() error { return consumer.Acked(0, e.err) }
