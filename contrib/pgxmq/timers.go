package pgxmq

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/gorocketmq/rocketmq"
)

// Schedule is [sqlmq.Store.Schedule]. tx may also be a transaction of your own. The store needs [sqlmq.WithTimers].
func (s *Store) Schedule(ctx context.Context, tx pgx.Tx, key string, when rocketmq.Delay, m *rocketmq.Message) error {
	return s.native.Schedule(ctx, tx, key, when, m)
}

// Cancel is [sqlmq.Store.Cancel]. tx may also be a transaction of your own.
func (s *Store) Cancel(ctx context.Context, tx pgx.Tx, topic, tag, key string) (inTime bool, err error) {
	return s.native.Cancel(ctx, tx, topic, tag, key)
}
