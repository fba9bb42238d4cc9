package producer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

type transactionProducer struct {
	*holder
	p        *defaultProducer
	listener primitive.TransactionListener
	started  func() (*transactionGroup, error) // join, once
}

// NewTransactionProducer returns a producer that is not started yet. After Start it answers the checks of its group.
//
//revive:disable-next-line:unexported-return the official signature
func NewTransactionProducer(listener primitive.TransactionListener, opts ...Option) (*transactionProducer, error) {
	p, err := NewDefaultProducer(opts...)
	if err != nil {
		return nil, err
	}
	t := &transactionProducer{holder: &p.holder, p: p, listener: listener}
	t.started = sync.OnceValues(t.join)
	return t, nil
}

// A transactionGroup is what the transaction producers of one group and client share.
type transactionGroup struct {
	*txn.Producer
	first  *transactionProducer
	newest atomic.Pointer[transactionProducer]
	chosen sync.Map // rocketmq.Queue by the *rocketmq.Verbatim of a message that is being sent
	inTurn selector.QueueSelector
}

var transactionGroups engine.Registry[clientGroup, *transactionGroup]

func (t *transactionProducer) join() (*transactionGroup, error) {
	if err := t.p.Start(); err != nil {
		return nil, err
	}
	g, err := transactionGroups.Acquire(t.p.group(), t.newGroup)
	if err != nil {
		return nil, err
	}
	mayShare := replaced.Before(replaced.ExclusiveProducers) && g.first.p.user.NS == t.p.user.NS
	if g.first != t && !mayShare {
		ctx, cancel := context.WithTimeout(context.Background(), engine.ShutdownWait)
		defer cancel()
		engine.Unfinished(g.leave(ctx))
		t.p.shutdown(nil)
		return nil, mqerrors.ErrProducerCreated
	}
	g.newest.Store(t)
	return g, nil
}

func (t *transactionProducer) newGroup() (g *transactionGroup, err error) {
	p := t.p
	g = &transactionGroup{first: t, inTurn: selector.RoundRobin()}
	opts := append(p.common, sdk.WithMaxBody(engine.MaxBody), sdk.WithMiddleware(g.sendHalf), sdk.WithSelector(selector.QueueFunc(g.queue)))
	g.Producer, err = txn.NewProducer(p.user.Client, p.opts.Group, g.check, txn.WithUnprefixedGroup(), txn.WithCheckConcurrency(1), txn.WithProducer(opts...))
	return g, err
}

// check asks the listener of the first producer, as the official client does, and after its Shutdown the newest.
func (g *transactionGroup) check(ctx context.Context, half *rocketmq.MessageView) (txn.State, error) {
	if g.first.p.running.Load() {
		return g.first.check(ctx, half)
	}
	return cmp.Or(g.newest.Load(), g.first).check(ctx, half)
}

func (g *transactionGroup) leave(ctx context.Context) error {
	if transactionGroups.Release(g.first.p.group()) {
		return g.Close(ctx)
	}
	return nil
}

func (t *transactionProducer) Start() error {
	if _, err := t.started(); err != nil || t.p.running.Load() {
		return err
	}
	return mqerrors.ErrNotRunning
}

// shutdownWait leaves time for the checks of commits that Apache's proxy has dropped.
const shutdownWait = time.Minute

// Shutdown only returns an error if the messages of committed transactions may never come.
func (t *transactionProducer) Shutdown() (unconfirmed error) {
	t.p.shutdown(func() error {
		g, err := t.started()
		if err != nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), shutdownWait)
		defer cancel()
		err = g.leave(ctx)
		if errors.Is(err, txn.ErrUnknown) {
			unconfirmed = err
		}
		return err
	})
	return unconfirmed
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
	by  *defaultProducer
	msg *primitive.Message
	res *primitive.SendResult
}

type transactionKey struct{}

// sendHalf is the engine's middleware, so that interceptors wrap the half message and not the local transaction.
func (g *transactionGroup) sendHalf(next sdk.SendFunc) sdk.SendFunc {
	return func(ctx context.Context, _ *rocketmq.Message) (stored rocketmq.SendResult, err error) {
		tx := ctx.Value(transactionKey{}).(*transaction)
		err = tx.by.through(ctx, primitive.SendSync, []*primitive.Message{tx.msg}, tx.res, func(ctx context.Context, msgs []*primitive.Message, res *primitive.SendResult) error {
			if len(msgs) > 1 {
				return errSingleOnly
			}
			out, err := translate(msgs, msgs[0], true)
			if err != nil {
				return err
			}
			if !out.Delay.IsZero() {
				engine.Once(slog.LevelError, "the delay of a message in a transaction is left out, so it is delivered at the commit; with the official client, brokers hold it back", "topic", out.Topic)
				out.Delay = rocketmq.Delay{}
			}
			if !tx.by.anyQueue(msgs[0]) {
				q, err := tx.by.queueOf(ctx, msgs[0])
				if err != nil {
					return err
				}
				g.chosen.Store(out.Verbatim, q)
				defer g.chosen.Delete(out.Verbatim)
			}
			if stored, err = next(ctx, out); errors.Is(err, rocketmq.ErrNotDurable) {
				_ = tx.by.report(res, nil, stored)
				return err
			}
			return tx.by.report(res, err, stored)
		})
		return stored, err
	}
}

// queue is the engine's selector. It follows what sendHalf has chosen.
func (g *transactionGroup) queue(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	q, ok := g.chosen.Load(m.Verbatim)
	if !ok {
		return g.inTurn.Select(m, queues, avoid)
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
	ctx = context.WithValue(cmp.Or(ctx, context.Background()), transactionKey{}, &transaction{t.p, msg, result.SendResult})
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
	case errors.Is(err, mqerrors.ErrRequestTimeout):
		return nil, mqerrors.ErrRequestTimeout
	case errors.Is(err, rocketmq.ErrClosed):
		return nil, mqerrors.ErrNotRunning
	}
	return nil, err
}
