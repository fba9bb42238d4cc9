package producer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

type transactionProducer struct {
	*holder
	p        *defaultProducer
	listener primitive.TransactionListener
	started  func() (*txn.Producer, error)
	chosen   sync.Map // rocketmq.Queue by the *rocketmq.Verbatim of a message that is being sent
	inTurn   selector.QueueSelector
}

// NewTransactionProducer returns a producer that is not started yet. After Start it answers the checks of its group.
//
//revive:disable-next-line:unexported-return the official signature
func NewTransactionProducer(listener primitive.TransactionListener, opts ...Option) (*transactionProducer, error) {
	p, err := NewDefaultProducer(opts...)
	if err != nil {
		return nil, err
	}
	t := &transactionProducer{holder: &p.holder, p: p, listener: listener, inTurn: selector.RoundRobin()}
	t.started = sync.OnceValues(func() (*txn.Producer, error) {
		if err := p.Start(); err != nil {
			return nil, err
		}
		if _, taken := checkers.LoadOrStore(t.group(), t); taken {
			p.shutdown(nil)
			return nil, mqerrors.ErrProducerCreated
		}
		return txn.NewProducer(p.user.Client, p.opts.Group, t.check, txn.WithUnprefixedGroup(), txn.WithCheckConcurrency(1),
			txn.WithProducer(append(p.common, sdk.WithMaxBody(engine.MaxBody),
				sdk.WithMiddleware(t.sendHalf), sdk.WithSelector(selector.QueueFunc(t.queue)))...))
	})
	return t, nil
}

// checkers has the running *transactionProducer of each group of a client. A second one would get the
// checks of the first, and its listener would know nothing of them.
var checkers sync.Map

type clientGroup struct {
	client *rocketmq.Client
	group  string
}

func (t *transactionProducer) group() clientGroup {
	return clientGroup{t.p.user.Client, t.p.opts.Group}
}

func (t *transactionProducer) Start() error {
	if _, err := t.started(); err != nil || t.p.running.Load() {
		return err
	}
	return mqerrors.ErrNotRunning
}

func (t *transactionProducer) Shutdown() error {
	t.p.shutdown(func(ctx context.Context) error {
		if inner, err := t.started(); err == nil {
			return inner.Close(ctx)
		}
		return nil
	})
	checkers.CompareAndDelete(t.group(), t)
	return nil
}

func stateOf(s primitive.LocalTransactionState) txn.State {
	switch s {
	case primitive.CommitMessageState:
		return txn.Commit
	case primitive.RollbackMessageState:
		return txn.Rollback
	}
	return txn.Unknown
}

func (t *transactionProducer) check(_ context.Context, half *rocketmq.MessageView) (state txn.State, _ error) {
	// A client with a namespace has removed its own, and passes on no checks about others.
	if u := t.p.user; u.NS.Wrap(half.Topic) != half.Topic && (!u.GivenClient() || strings.Contains(half.Topic, "%")) {
		return txn.Unknown, fmt.Errorf("topic %s is not in namespace %s; services in different namespaces need different producer groups", half.Topic, u.NS)
	}
	primitive.WithRecover(func() { state = stateOf(t.listener.CheckLocalTransaction(t.p.user.NS.Incoming(half)[0])) })
	return state, nil
}

// transaction is what SendMessageInTransaction passes to sendHalf in the context.
type transaction struct {
	msg *primitive.Message
	res *primitive.SendResult
}

type transactionKey struct{}

// sendHalf is the engine's middleware, so that interceptors wrap the half message and not the local transaction.
func (t *transactionProducer) sendHalf(next sdk.SendFunc) sdk.SendFunc {
	return func(ctx context.Context, _ *rocketmq.Message) (stored rocketmq.SendResult, err error) {
		tx := ctx.Value(transactionKey{}).(*transaction)
		err = t.p.through(ctx, primitive.SendSync, []*primitive.Message{tx.msg}, tx.res, func(ctx context.Context, msgs []*primitive.Message, res *primitive.SendResult) error {
			out, err := translate(msgs, msgs[0])
			if err != nil {
				return err
			}
			if !out.Delay.IsZero() {
				engine.NoEffect("the delay of a message in a transaction", "brokers deliver it at the commit")
				out.Delay = rocketmq.Delay{}
			}
			if !t.p.anyQueue(msgs[0]) {
				q, err := t.p.queueOf(ctx, msgs[0])
				if err != nil {
					return err
				}
				t.chosen.Store(out.Verbatim, q)
				defer t.chosen.Delete(out.Verbatim)
			}
			if stored, err = next(ctx, out); errors.Is(err, rocketmq.ErrNotDurable) {
				_ = t.p.report(res, nil, stored)
				return err
			}
			return t.p.report(res, err, stored)
		})
		return stored, err
	}
}

// queue is the engine's selector. It follows what sendHalf has chosen.
func (t *transactionProducer) queue(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	q, ok := t.chosen.Load(m.Verbatim)
	if !ok {
		return t.inTurn.Select(m, queues, avoid)
	}
	if i := slices.Index(queues, q.(rocketmq.Queue)); i >= 0 {
		return i, nil
	}
	return 0, fmt.Errorf("%w: queue %s has left the route", rocketmq.ErrNoQueue, q)
}

func (t *transactionProducer) SendMessageInTransaction(ctx context.Context, msg *primitive.Message) (*primitive.TransactionSendResult, error) {
	if err := t.p.accept([]*primitive.Message{msg}); err != nil {
		return nil, err
	}
	inner, err := t.started()
	if err != nil {
		return nil, err
	}
	if msg.TransactionId != "" { // it was in a transaction before, whose id the new one must not have
		msg.RemoveProperty(primitive.PropertyUniqueClientMessageIdKeyIndex)
	}
	msg.WithProperty(primitive.PropertyTransactionPrepared, "true")
	msg.WithProperty(primitive.PropertyProducerGroup, t.p.opts.Group)
	result := &primitive.TransactionSendResult{SendResult: primitive.NewSendResult(), State: primitive.RollbackMessageState}
	ctx = context.WithValue(cmp.Or(ctx, context.Background()), transactionKey{}, &transaction{msg, result.SendResult})
	_, err = inner.Send(ctx, &rocketmq.Message{Topic: msg.Topic, Body: msg.Body}, func(_ context.Context, tx txn.Tx) (txn.State, error) {
		msg.TransactionId = tx.ID
		msg.WithProperty(primitive.PropertyTransactionID, tx.ID)
		result.State = t.listener.ExecuteLocalTransaction(msg)
		return stateOf(result.State), nil
	})
	switch {
	case errors.Is(err, txn.ErrLost), errors.Is(err, txn.ErrDecided):
		return result, err
	case err == nil, errors.Is(err, txn.ErrRolledBack), errors.Is(err, txn.ErrUnknown), errors.Is(err, rocketmq.ErrNotDurable):
		return result, nil
	case errors.Is(err, rocketmq.ErrClosed):
		return nil, mqerrors.ErrNotRunning
	}
	return nil, err
}
