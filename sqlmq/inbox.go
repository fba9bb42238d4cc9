package sqlmq

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Inbox makes handlers that take effect once for each message. It records the key of a message in
// the transaction of the handler, and skips messages whose key it has. If two members hold the
// same message, the second waits for the outcome of the first. It is safe for concurrent use.
//
// Keys are separate for each group and topic. The default key is the id of the message, which
// redeliveries, retries of a send, the [Relay] and resent dead letters all keep, together with its
// tag, keys and body. The id alone is not unique: Apache's brokers up to 5.3.3 give one id to all
// messages of a batch from a Java client, and ids repeat after a month.
//
// While the database cannot be used, messages wait in the consumer and lose no attempt. That covers
// a full disk, and every failure before the handler is called, such as [ErrSchema]. If the database fails
// during the call, the message gets a second try at once, unless its context has ended. Middleware must
// return or wrap the inbox's error, or the attempt counts.
//
// Handlers remove expired keys in small batches as they add new ones; see [WithRetention].
type Inbox struct {
	store *Store
	name  string // or PerGroup
	inboxConfig
	warned  atomic.Bool // of another inbox with its name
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
// Any other name is usually the name of the group. Members of a broadcasting group each need a name of their own if they share the
// tables. A group that replaces another can get a new Inbox with the old name. Two groups that read one topic cannot share a named inbox:
// the constructor of the second fails. If your own handler hides the inbox from the constructor, its messages wait instead.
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
	return in.store.std.Each(in, f)
}

// Each is [Inbox.Each]. in must belong to the adapter's store; otherwise the handler is nil.
func (a *Adapter[T]) Each(in *Inbox, f func(ctx context.Context, tx T, m *rocketmq.MessageView) error) consumer.Handler {
	if f == nil || in == nil || in.store != a.store {
		return nil // reported by Subscribe
	}
	return inboxHandler{in, a.each(in, f)}
}

func (a *Adapter[T]) each(in *Inbox, f func(context.Context, T, *rocketmq.MessageView) error) consumer.Handler {
	return consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		name, err := in.nameFor(consumer.InfoOf(ctx), topicRead(m))
		if err != nil {
			err = faults{err}.err()
			a.store.log.Error("the inbox cannot serve this consumer, messages wait", "err", err)
			return rolledBack{&dispatch.Postponed{Err: err}}
		}
		key, err := in.keyOf(name, m)
		if err != nil {
			return err
		}
		call := func(ctx context.Context, tx T) error { return f(ctx, tx, m) }
		why, err := a.handle(ctx, in.claim(key), nil, call)
		// The second transaction tells an outage from a message that breaks its connection.
		if why == interrupted && ctx.Err() == nil {
			why, err = a.handle(ctx, in.claim(key), nil, call)
		}
		switch {
		case err == nil:
			a.committed(ctx, in, 1)
		case err == errClaimed:
		case why == unavailable:
			in.waiting.Store(true)
			a.store.log.Warn("the inbox cannot use the database, messages wait", "group", name, "err", err)
			return rolledBack{&dispatch.Postponed{Err: err}}
		default:
			return rolledBack{err}
		}
		return nil
	})
}

// handle is transact for a consumer. more is nil, or makes further claims before f is called.
func (a *Adapter[T]) handle(ctx context.Context, first claim, more, f func(context.Context, T) error) (cause, error) {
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

// committed follows a transaction that has recorded n keys.
func (a *Adapter[T]) committed(ctx context.Context, in *Inbox, n int) {
	if in.waiting.Load() && in.waiting.Swap(false) {
		a.store.log.Info("the inbox can use the database again", "group", in.groupOf(ctx))
	}
	if a.enclosing(ctx) == nil { // the cleaner needs a connection of its own
		a.store.inbox.note(ctx, a.store, n)
	}
}

// Typed is like [Inbox.Each], but decodes the body from JSON first, as [consumer.Typed] does.
func Typed[T any](in *Inbox, f func(ctx context.Context, tx *sql.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	return typed(in, consumer.Typed[T], f)
}

// TypedWith is like [Typed] for another format; see [consumer.TypedWith].
func TypedWith[T any](in *Inbox, unmarshal func(body []byte, v any) error, f func(ctx context.Context, tx *sql.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	if unmarshal == nil {
		return nil
	}
	return typed(in, func(f valueFunc[T]) consumer.Handler { return consumer.TypedWith(unmarshal, f) }, f)
}

type valueFunc[T any] = func(context.Context, *T, *rocketmq.MessageView) error

func typed[T any](in *Inbox, decoding func(valueFunc[T]) consumer.Handler, f func(context.Context, *sql.Tx, *T, *rocketmq.MessageView) error) consumer.Handler {
	if in == nil || f == nil {
		return nil
	}
	// Each attempt decodes again, because the previous one may have changed the value.
	return in.Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
		return decoding(func(ctx context.Context, v *T, m *rocketmq.MessageView) error {
			return f(ctx, tx, v, m)
		}).Handle(ctx, []*rocketmq.MessageView{m})
	})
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

// Batch is [Inbox.Batch]. in must belong to the adapter's store; otherwise the handler is nil.
func (a *Adapter[T]) Batch(in *Inbox, f func(ctx context.Context, tx T, msgs []*rocketmq.MessageView) error) consumer.Handler {
	if f == nil || in == nil || in.store != a.store {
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
	return inboxHandler{in, consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		if len(msgs) > 1 {
			why := rejected
			err := guard.Inline[rocketmq.PanicError](func() (err error) {
				why, err = a.together(ctx, in, msgs, call)
				return err
			})
			switch {
			case err == nil:
				a.committed(ctx, in, len(msgs))
				return nil
			case why == unavailable:
			case consumer.ContextOf(ctx, msgs[0]).Err() != nil:
				return rolledBack{err} // with no time left, the first message would be postponed for ever
			default:
				in.store.log.Warn("batch failed, handling its messages one by one", "group", in.groupOf(ctx), "messages", len(msgs), "err", err)
			}
		}
		return alone.Handle(ctx, msgs)
	})}
}

// together handles msgs in one transaction.
func (a *Adapter[T]) together(ctx context.Context, in *Inbox, msgs []*rocketmq.MessageView, f func(context.Context, T, []*rocketmq.MessageView) error) (why cause, err error) {
	keys := make([][]byte, len(msgs))
	info := consumer.InfoOf(ctx)
	for i, m := range msgs {
		name, err := in.nameFor(info, topicRead(m))
		if err != nil {
			return unavailable, err // Each message reports it.
		}
		if keys[i], err = in.keyOf(name, m); err != nil {
			return rejected, err
		}
	}
	// Duplicates are rare, so first try to record the keys with few statements.
	n := min(len(keys), pageRows)
	why, err = a.handle(ctx, in.claim(keys[:n]...), func(ctx context.Context, tx T) error {
		for chunk := range slices.Chunk(keys[n:], pageRows) {
			if err := a.insert(ctx, tx, in.claim(chunk...)); err != nil {
				return err
			}
		}
		return nil
	}, func(ctx context.Context, tx T) error { return f(ctx, tx, slices.Clone(msgs)) })
	if err != errClaimed {
		return why, err
	}
	var fresh []*rocketmq.MessageView
	return a.handle(ctx, claim{}, func(ctx context.Context, tx T) error {
		fresh = nil
		for i, key := range keys {
			if err := a.insert(ctx, tx, in.claim(key)); err == nil {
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

func (in *Inbox) claim(keys ...[]byte) claim {
	s := in.store
	c := claim{s.insertKey, make([]any, 0, 2*len(keys)), len(keys)}
	if len(keys) > 1 {
		c.statement = s.insertKeys(len(keys))
	}
	for _, key := range keys {
		c.args = append(c.args, key, s.retention.Milliseconds())
	}
	return c
}

func (s *Store) insertKeys(n int) string {
	return s.dialect.withParameters(s.expand("INSERT INTO {inbox} (id, expires_ms) VALUES (?, {now} + ? {durably})" +
		strings.Repeat(", (?, {now} + ?)", n-1) + " {unless duplicate}"))
}

var errNoKey = errors.New("sqlmq: the key of the message is empty")

// keyOf returns the primary key of a message. It is stored data, so its computation must not change.
func (in *Inbox) keyOf(name string, m *rocketmq.MessageView) ([]byte, error) {
	if in.key != nil {
		key := in.key(m)
		if key == "" {
			return nil, consumer.Undecodable(errNoKey)
		}
		return digest(nil, "key", name, m.Topic, key), nil
	}
	id := m.ID
	if id == "" {
		return nil, consumer.Undecodable(errNoKey)
	}
	if id == m.OffsetID { // the sender has set no id, and each retry has an offset id of its own
		if origin := m.Properties.Get(wire.PropOriginMessageID); origin != "" {
			id = origin
		}
	}
	return digest(m.Body, "id", name, m.Topic, id, m.Tag, strings.Join(m.Keys, " ")), nil
}

// digest hashes fields and a body. Hashes have one length, and no collation or encoding applies to them.
func digest(body []byte, fields ...string) []byte {
	b := make([]byte, 0, 256)
	for _, f := range fields {
		b = append(binary.AppendUvarint(b, uint64(len(f))), f...)
	}
	h := sha256.New()
	h.Write(b)
	h.Write(body)
	return h.Sum(nil)
}

// rolledBack is the failure of one message. Consumers follow the outermost Acked or BatchError, so
// one inside of err cannot report the message as done.
type rolledBack struct{ err error }

func (e rolledBack) Error() string { return e.err.Error() }
func (e rolledBack) Unwrap() error { return consumer.Acked(0, e.err) }
