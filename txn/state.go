package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// State is the outcome of a local transaction, LocalTransactionState of Apache's client.
type State uint8

// The outcomes of a local transaction.
const (
	Unknown  State = iota // not known yet; the broker will send a check
	Commit                // committed: deliver the message
	Rollback              // not committed, and never will be: discard the message
)

// String returns "unknown", "commit" or "rollback".
func (s State) String() string {
	switch s {
	case Unknown:
		return "unknown"
	case Commit:
		return "commit"
	case Rollback:
		return "rollback"
	}
	return "invalid"
}

// flag returns the state as it is sent to brokers.
func (s State) flag() int32 {
	switch s {
	case Commit:
		return wire.SysTranCommit
	case Rollback:
		return wire.SysTranRollback
	}
	return 0
}

// Errors of [Producer.Send] for transactions whose message was stored.
var (
	// ErrRolledBack means that the local transaction was rolled back. The message is not
	// delivered.
	ErrRolledBack = errors.New("txn: rolled back")
	// ErrUnknown means that it is not known whether the local transaction has
	// committed. The broker will ask the [Checker], and deliver or discard the message
	// accordingly.
	ErrUnknown = errors.New("txn: the outcome is unknown, a check will decide")
	// ErrLost means that the local transaction has committed, but the message will not be
	// delivered: either a check had rolled it back before, in which case the error also
	// matches ErrDecided, or the broker has lost it. The application must make up for the
	// missing message.
	ErrLost = errors.New("txn: committed, but the message is lost")
	// ErrDecided means that a check had already decided the other way. It comes with
	// ErrLost, or with ErrRolledBack if the message was delivered although the
	// transaction was rolled back.
	ErrDecided = errors.New("txn: a check has already decided the other way")
)

var errInvalidState = errors.New("txn: the local transaction returned an invalid State, which counts as Unknown")

// outcome returns what a state and an error of the application mean together. A
// database that did not answer in time may still have committed.
func outcome(s State, err error) (State, error) {
	switch {
	case s > Rollback:
		return Unknown, join(err, errInvalidState)
	case s == Commit && err != nil, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return Unknown, err
	}
	return s, err
}

// Result describes a message that was sent in a transaction.
type Result struct {
	MessageID     string // assigned by the producer; consumers see it as MessageView.ID
	TransactionID string // Tx.ID; checkers see it as MessageView.TransactionID
	OffsetID      string // assigned by the broker to the message before it is committed
	// Queue is where the message goes when it is committed.
	Queue rocketmq.Queue
	// State is the outcome of the transaction.
	State State
	// Unconfirmed is why the broker has not confirmed State, nil if it has. The broker
	// then sends a check, and delivers a committed message after that. With
	// WithBackgroundCommit it is also set if Send has not waited for the confirmation.
	Unconfirmed error
}

// LogValue implements [slog.LogValuer].
func (r Result) LogValue() slog.Value {
	attrs := []slog.Attr{
		slog.String("id", r.MessageID),
		slog.Any("queue", r.Queue),
		slog.String("state", r.State.String()),
	}
	if r.Unconfirmed != nil {
		attrs = append(attrs, slog.Any("unconfirmed", r.Unconfirmed))
	}
	return slog.GroupValue(attrs...)
}

// halfNotFound is part of the remark of a broker that does not have a half message.
const halfNotFound = "Find prepared transaction message failed"

// rejection returns an error if the answer of a broker means that it will never carry
// out the decision s.
func rejection(s State, answer error) error {
	var be *rocketmq.BrokerError
	if !errors.As(answer, &be) {
		return nil
	}
	switch code := int32(be.Code); {
	case code == wire.RespTransactionShouldCommit && s == Rollback, code == wire.RespTransactionShouldRollback && s == Commit:
		return because(ErrDecided, answer)
	case code == wire.RespSystemError && strings.Contains(be.Remark, halfNotFound):
		return answer
	}
	return nil
}

// because wraps err together with its reason, if there is one.
func because(err, reason error) error {
	if reason == nil {
		return err
	}
	return fmt.Errorf("%w: %w", err, reason)
}

// join is errors.Join, but returns a single error as it is.
func join(a, b error) error {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return errors.Join(a, b)
}
