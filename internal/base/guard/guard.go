// Package guard runs the application's code, so that a mistake there fails one call and nothing else. It knows three
// mistakes: a panic, runtime.Goexit as in t.Fatal, and an error whose methods panic, such as a nil pointer of an error type.
//
// The type argument is the error for these. It is rocketmq.PanicError, which this package cannot import, or [Panic].
package guard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Exited is the value of the failure for runtime.Goexit.
const Exited = "the function ended its goroutine with runtime.Goexit, as t.Fatal does"

// Panic is a failure that is only logged.
type Panic struct {
	Value any
	Stack []byte
}

// Error implements error.
func (p *Panic) Error() string { return fmt.Sprintf("panic: %v", p.Value) }

// Log logs the result of a function that returns no error of its own, unless it is nil.
func Log(log *slog.Logger, err error, msg string, args ...any) {
	if p, ok := errors.AsType[*Panic](err); ok {
		log.Error(msg, append(args, "panic", fmt.Sprint(p.Value), "stack", string(p.Stack))...)
	}
}

// Failure is a type with the fields of [Panic].
type Failure interface {
	~struct {
		Value any
		Stack []byte
	}
}

// Pointer is a pointer to a [Failure].
type Pointer[F Failure] interface {
	*F
	error
}

// Call runs f on a goroutine of its own, and returns its error or a *F.
func Call[F Failure, P Pointer[F]](f func() error) (err error) {
	g := run.NewGroup(context.Background())
	g.Go(func(context.Context) {
		returned := false
		defer func() {
			if !returned {
				err = P(&F{Value: Exited, Stack: debug.Stack()})
			}
		}()
		err = Inline[F, P](f)
		returned = true
	})
	g.Stop()
	return err
}

// Inline is [Call] on the calling goroutine, for code that runs for each message. It cannot stop runtime.Goexit, so the
// caller has to finish its work in deferred functions.
func Inline[F Failure, P Pointer[F]](f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = P(&F{Value: safeValue(v), Stack: debug.Stack()})
		}
	}()
	if err = f(); err != nil {
		inspect(err)
	}
	return err
}

// safeValue replaces the value of a panic by its text if it is an error that would panic again.
func safeValue(v any) (safe any) {
	defer func() {
		if recover() != nil {
			safe = fmt.Sprintf("%T: %[1]v", v)
		}
	}()
	if err, ok := v.(error); ok {
		inspect(err)
	}
	return v
}

// maxWrapping is the depth beyond which an error must be wrapping itself.
const maxWrapping = 10_000

var errUnmatched = errors.New("no error matches this one")

type unmatched struct{ error }

// inspect calls the methods of an error that loggers and package errors will call later, outside of any guard.
func inspect(err error) {
	checkDepth(err, 0)
	_ = errors.Is(err, errUnmatched)
	_ = errors.As(err, new(*unmatched))
	_ = err.Error()
}

func checkDepth(err error, depth int) {
	if depth > maxWrapping {
		panic(fmt.Sprintf("an error of type %T wraps itself", err))
	}
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		checkDepth(e.Unwrap(), depth+1)
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			checkDepth(inner, depth+1)
		}
	}
}
