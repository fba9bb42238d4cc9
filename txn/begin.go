package txn

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// begun is the state of a transaction from Begin.
type begun struct {
	p    *Producer
	half send.Half

	state atomic.Uint32 // the State of the first call that ends it
	told  run.Once
}

// Begin stores m at a broker without delivering it, as the gRPC clients of RocketMQ 5 do. End the
// transaction with [Tx.Commit] or [Tx.Rollback]; otherwise the broker asks the [Checker]. The errors
// are those of producer.Producer.Send.
//
// Prefer [Producer.Send] if the transaction fits into one function. Unlike there, the Checker may be
// asked while the transaction is open, so set [WithImmunity], and [Producer.Close] does not wait for it.
func (p *Producer) Begin(ctx context.Context, m *rocketmq.Message) (*Tx, error) {
	leave, err := p.pipe.Join()
	if err != nil {
		return nil, err
	}
	defer leave()
	half, err := p.store(ctx, m)
	if err != nil {
		return nil, err
	}
	return &Tx{ID: half.MessageID, Queue: half.Queue, begun: &begun{p: p, half: half}}, nil
}

// Commit delivers the message of a transaction from [Producer.Begin], and waits until the broker has
// confirmed that, at most for the timeout of a send, also with [WithBackgroundCommit]. The errors are:
//
//   - [ErrUnknown]: the broker has not confirmed it, and will ask the [Checker]. Behind Apache's proxy that
//     is always so, except over gRPC.
//   - [ErrLost]: the message will not be delivered.
//   - [ErrDecided]: Rollback was called before.
//
// Further calls return the result of the first, and do not tell the broker again.
func (t Tx) Commit(ctx context.Context) error { return t.begun.end(ctx, Commit) }

// Rollback discards the message of a transaction from [Producer.Begin]. It is like [Tx.Commit]; the
// error is [ErrDecided] if the message has been committed.
func (t Tx) Rollback(ctx context.Context) error { return t.begun.end(ctx, Rollback) }

var errNotBegun = errors.New("txn: the transaction is not from Begin; its function returns the outcome")

// endedError is [ErrDecided] with a text that does not blame a check.
type endedError struct{}

func (endedError) Error() string {
	return "txn: an earlier call has ended the transaction the other way"
}
func (endedError) Is(target error) bool { return target == ErrDecided }

func (b *begun) end(ctx context.Context, s State) error {
	if b == nil {
		return errNotBegun
	}
	if b.state.CompareAndSwap(uint32(Unknown), uint32(s)); State(b.state.Load()) != s {
		return endedError{}
	}
	return b.told.Do(ctx, func() error {
		b.p.commits.await(ctx, &b.half, s)
		unconfirmed, rejected := b.p.sendOutcome(ctx, b.half.Decision(s.flag()), s)
		return outcomeError(s, unconfirmed, rejected)
	})
}
