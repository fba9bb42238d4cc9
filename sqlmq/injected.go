package sqlmq

import (
	"context"
	"errors"

	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
)

// The errors of commits under testbroker.Explore.
var (
	errInjectedConflict    = errors.New("conflict with another transaction " + inject.Mark)
	errInjectedRefusal     = errors.New("commit refused " + inject.Mark)
	errInjectedUnconfirmed = errors.New("no response to the commit " + inject.Mark)
)

// begin begins a transaction of the user's. Under testbroker.Explore, its commit may fail.
func (a *adapter[T]) begin(ctx context.Context, first claim) (T, sqldriver.EndFunc, int64, error) {
	s := a.store
	if s.injector == nil {
		return a.driver.Begin(ctx, s.isolation, first.statement, first.args...)
	}
	faultOf := s.injector.InjectTransaction(ctx)
	tx, end, rows, err := a.driver.Begin(ctx, s.isolation, first.statement, first.args...)
	if err != nil {
		faultOf(false)
		return tx, nil, rows, err
	}
	return tx, func(ctx context.Context, commit bool) error {
		switch faultOf(commit) {
		case inject.Conflict:
			return errors.Join(errInjectedConflict, end(ctx, false))
		case inject.Refused:
			return errors.Join(errInjectedRefusal, end(ctx, false))
		case inject.Unconfirmed:
			return errors.Join(errInjectedUnconfirmed, end(ctx, true))
		}
		return end(ctx, commit)
	}, rows, nil
}
