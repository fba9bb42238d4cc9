package remoting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

var (
	// ErrUnavailable matches errors of a peer that is currently not serving requests, such as
	// [ErrGoAway].
	ErrUnavailable = errors.New("rocketmq: broker unavailable")

	// ErrTooLarge matches errors for data above a limit, such as [ErrFrameTooLarge].
	ErrTooLarge = errors.New("rocketmq: too large")

	// ErrConnection matches every [ConnError]: a connection could not be opened or was lost.
	ErrConnection = errors.New("connection failed")

	// ErrClosed is the cause when this side closed the connection, the pool or
	// the server.
	ErrClosed = errors.New("closed")

	// ErrTimeout says that the deadline of a call passed before the response arrived. It
	// matches context.DeadlineExceeded.
	ErrTimeout error = timeoutError{}

	// ErrGoAway says that the peer is shutting down (code 1500) and has not executed the
	// request. Repeat it on a new connection: [Pool.Get] dials one.
	ErrGoAway error = &kindError{"peer is shutting down (GO_AWAY), repeat the request on a new connection", ErrUnavailable}

	// ErrBusy says that the output buffer of the connection is full, or no turn is free, and the caller did not
	// want to wait ([Try]).
	ErrBusy = errors.New("the connection has no room for another request")

	// ErrFrameTooLarge says that a request exceeds the frame limit of the connection. It was
	// not sent, and the connection remains usable.
	ErrFrameTooLarge error = &kindError{"frame is larger than the limit", ErrTooLarge}

	// ErrIdle is the cause when a connection was closed after the idle timeout.
	ErrIdle = errors.New("idle for too long")

	// ErrStalled is the cause when the peer stopped reading.
	ErrStalled = errors.New("peer does not read")

	// ErrSilent is the cause when a call timed out and the peer had sent nothing for the time of
	// Config.Silence.
	ErrSilent = errors.New("peer has gone silent")

	// ErrOverflow is the cause when the queued replies exceeded Config.MaxOutput.
	ErrOverflow = errors.New("too much output queued, peer does not read")

	errShed            = errors.New("connections use too much memory, and this was one of the largest and slowest")
	errSlowFrame error = &kindError{"peer takes too long to send a frame", ErrIdle}
)

// kindError is an error that also matches a more general one.
type kindError struct {
	text string
	kind error
}

func (e *kindError) Error() string { return e.text }
func (e *kindError) Unwrap() error { return e.kind }

type timeoutError struct{}

func (timeoutError) Error() string   { return "deadline passed before the answer came" }
func (timeoutError) Unwrap() error   { return context.DeadlineExceeded }
func (timeoutError) Timeout() bool   { return true }
func (timeoutError) Temporary() bool { return true }

// ConnError says that a connection could not be opened or was lost. It matches
// [ErrConnection] and wraps the cause.
type ConnError struct {
	Addr string // the peer, host:port
	Op   string // dial, handshake, read, write, close
	Err  error  // the cause, never nil

	// RetryIn is set if the pool did not dial because an attempt had just failed. It dials the
	// address again after this time.
	RetryIn time.Duration

	hint string // what the user can do; may be empty
}

// Error implements error.
func (e *ConnError) Error() string {
	text := fmt.Sprintf("%s: %v", e.Op, e.reason())
	if e.Op == "read" && e.Err == io.EOF {
		text = "closed by the peer"
	}
	if e.hint != "" {
		text += " (" + e.hint + ")"
	}
	if e.RetryIn > 0 {
		text += fmt.Sprintf(" (next attempt in %v)", e.RetryIn.Round(time.Millisecond))
	}
	return fmt.Sprintf("connection to %s: %s", e.Addr, text)
}

// Orderly reports whether a connection ended normally: closed by the peer between two frames,
// or by this side.
func Orderly(cause error) bool { return errors.Is(cause, io.EOF) || errors.Is(cause, ErrClosed) }

// reason returns the cause without the operation and address, which package net repeats.
func (e *ConnError) reason() error {
	op, ok := e.Err.(*net.OpError)
	if !ok || op.Addr == nil || op.Addr.String() != e.Addr {
		return e.Err
	}
	if sys, ok := op.Err.(*os.SyscallError); ok {
		return sys.Err
	}
	return op.Err
}

// Reason returns the text of err for a message that already contains addr.
func Reason(err error, addr string) string {
	return strings.TrimPrefix(err.Error(), "connection to "+addr+": ")
}

// Unwrap returns the cause.
func (e *ConnError) Unwrap() error { return e.Err }

// Is makes every ConnError match [ErrConnection].
func (e *ConnError) Is(target error) bool { return target == ErrConnection }
