package admin

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq"
)

// PartialError means that a call succeeded on some brokers and failed on others. The call
// returns the results of the former together with it. It matches the errors of all brokers
// that failed.
type PartialError struct {
	Op        string           // what was done, such as "creating topic orders"
	Succeeded []string         // names of brokers, sorted
	Failed    map[string]error // by name of broker
}

// Error returns one line for each broker that failed.
func (e *PartialError) Error() string { return errors.Join(e.Unwrap()...).Error() }

// Unwrap returns the errors of the brokers that failed.
func (e *PartialError) Unwrap() []error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(e.Failed)) {
		errs = append(errs, fmt.Errorf("%s at broker %s: %w", e.Op, name, e.Failed[name]))
	}
	return errs
}

// ErrTooMany means that a search has more results than it can return. The call returns the
// newest ones together with it.
var ErrTooMany = errors.New("rocketmq: too many messages match; search a shorter time")

// notFoundError makes an error match rocketmq.ErrNotFound without changing its text.
type notFoundError struct{ error }

func (e notFoundError) Unwrap() []error { return []error{e.error, rocketmq.ErrNotFound} }

func notFound(format string, args ...any) error { return notFoundError{fmt.Errorf(format, args...)} }

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, fmt.Errorf(format, args...))
}

// flatten turns a PartialError into an ordinary error. It is for calls that have no partial result.
func flatten(err error) error {
	if partial, ok := errors.AsType[*PartialError](err); ok {
		return errors.Join(partial.Unwrap()...)
	}
	return err
}
