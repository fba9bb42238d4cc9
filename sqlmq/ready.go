package sqlmq

import (
	"context"
	"slices"
	"time"
)

func (f *forwarder) firstReady(v *snapshot, c columns, limit int) ([]*row, error) {
	rows, err := v.ready(f.spans.get(), c, limit)
	if len(rows) > 0 {
		f.spans.seen.Store(rows[len(rows)-1].seq)
	}
	return rows, err
}

// sendReady sends the first ready rows. Those that cannot be sent now leave that state, so that they
// are not in the way of others.
func (f *forwarder) sendReady(ctx context.Context) (progress, error) {
	if f.ahead.pages++; len(f.ahead.rows) > 0 && f.ahead.pages%aheadPages != 0 {
		return more, f.sendAhead(ctx)
	}
	var rows, free []*row
	var held map[int64]stateSet
	if err := f.read(func(v *snapshot) (err error) {
		if rows, err = f.firstReady(v, withMessage, f.limit); err == nil {
			held, err = v.heldLanes(rows)
		}
		return err
	}); err != nil || len(rows) == 0 {
		f.ahead.rows = nil
		return idle, err
	}
	for _, r := range rows {
		switch {
		case held[r.lane] == 0 || r.failures > 0: // a row that has been tried was the first of its lane
			free = append(free, r)
		case held[r.lane].has(stateParked):
			f.pending.waiting = append(f.pending.waiting, r)
		default:
			f.pending.postpone(r)
		}
	}
	if err := f.send(ctx, free); err != nil {
		return idle, err
	}
	f.worked = time.Now()
	full := len(rows) == f.limit
	unsent := slices.DeleteFunc(rows, func(r *row) bool { return r.sent })
	switch {
	case full && 2*len(unsent) > f.limit && (len(free) < len(unsent) || f.sender.troubled(unsent[0].topic)):
		return more, f.lookAhead()
	case full || len(unsent) > 0:
		return more, nil
	}
	return idle, nil
}
