package sqlmq

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// cleaner removes old rows of a table. The calls that insert rows do that, so that every
// user of the table gets it, and it keeps up with any rate.
type cleaner struct {
	inserted atomic.Int64 // since the last batch
	last     atomic.Int64 // Unix time of the last batch
	busy     atomic.Bool
	// from is the expiry of the last row that was removed. The index keeps the entries before it
	// while an old snapshot is open. It belongs to the call that has set busy.
	from int64
}

// A batch is removed after this many new rows, or with the first one after this many seconds.
const (
	cleanAfterRows    = pageRows / 2
	cleanAfterSeconds = 60
)

// note counts new rows, and calls remove if a batch is due. The caller's work is done, so failures are only logged.
func (c *cleaner) note(ctx context.Context, s *Store, rows int, remove func(context.Context) error) {
	now := time.Now().Unix()
	if c.inserted.Add(int64(rows)) < cleanAfterRows && now-c.last.Load() < cleanAfterSeconds || c.busy.Swap(true) {
		return
	}
	defer c.busy.Store(false)
	c.last.Store(now)
	if c.inserted.Add(-cleanAfterRows) < 0 {
		c.inserted.Store(0)
	}
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := remove(limited); err != nil && ctx.Err() == nil {
		s.log.Warn("cannot remove old rows", "err", err)
	}
}

// noteExpiring is note for rows whose expires_ms is a time.
func (c *cleaner) noteExpiring(ctx context.Context, s *Store, table string, rows int) {
	c.note(ctx, s, rows, func(ctx context.Context) error { return c.removeBatch(ctx, s, table, "{now}") })
}

// removeBatch removes rows whose expires_ms is below the value of an expression. It uses two statements, because
// a DELETE by time would lock gaps of the index in MySQL.
func (c *cleaner) removeBatch(ctx context.Context, s *Store, table, below string, args ...any) error {
	var ids []any
	var id any
	var last int64
	err := s.read(ctx, func(v *snapshot) error {
		ids = nil
		return v.each("SELECT id, expires_ms FROM {"+table+"} {by "+table+"_expiry} WHERE expires_ms >= ? AND expires_ms < "+below+" ORDER BY expires_ms LIMIT ?",
			slices.Concat([]any{c.from}, args, []any{pageRows}), []any{&id, &last}, func() { ids = append(ids, id) })
	})
	if err != nil || len(ids) == 0 {
		return s.failed("read "+s.prefix+table, err)
	}
	if _, err = s.write(ctx, s.deleteByKeys("{"+table+"}", "id", len(ids))+" AND expires_ms BETWEEN ? AND ?", append(ids, c.from, last)...); err == nil {
		c.from = last
	}
	return s.failed("delete from "+s.prefix+table, err)
}
