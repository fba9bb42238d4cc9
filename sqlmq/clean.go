package sqlmq

import (
	"context"
	"sync/atomic"
	"time"
)

// cleaner removes the expired rows of a table. The calls that insert rows do that, so that every
// user of the table gets it, and it keeps up with any rate.
type cleaner struct {
	table    string
	inserted atomic.Int64 // since the last batch
	last     atomic.Int64 // Unix time of the last batch
	busy     atomic.Bool
}

// A batch is removed after this many new rows, or with the first one after this many seconds.
const (
	cleanAfterRows    = batchRows / 2
	cleanAfterSeconds = 60
)

// note counts new rows, and removes one batch of old ones if that is due. The caller's work is
// done, so failures are only logged.
func (c *cleaner) note(ctx context.Context, s *Store, rows int) {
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
	// Two statements, because a DELETE by time would lock gaps of the index in MySQL.
	ids, err := queryAll(limited, s, oneColumn, s.expand("SELECT id FROM {"+c.table+"} WHERE expires_ms < {now} ORDER BY expires_ms"+limitBatch))
	if err == nil {
		err = s.deleteKeys(limited, "{"+c.table+"}", "id", "expires_ms < {now}", ids)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("cannot remove expired rows", "table", c.table, "err", err)
	}
}
