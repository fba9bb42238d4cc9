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

const (
	aheadRows  = 1 << 16         // the most that are listed
	aheadTime  = 3 * time.Second // the longest search; it must end within the lease
	aheadPages = 16              // one of these is a page of the first ready rows
)

// lookAhead has ready rows that are behind a backlog which cannot be sent. Reading past that is much
// faster than deferring it.
//
// The list is from one snapshot, and has the first rows of each of its lanes. It stays like that,
// because a topic is dropped from it as soon as one of its rows is not sent.
type lookAhead struct {
	rows  []*row
	pages int
	next  time.Time // of a search
}

func (f *forwarder) lookAhead() error {
	began := time.Now()
	if len(f.ahead.rows) > 0 || began.Before(f.ahead.next) {
		return nil
	}
	err := f.read(func(v *snapshot) (err error) {
		f.ahead.rows = nil
		for _, in := range f.spans.get() {
			for in.after < in.upTo && err == nil {
				if len(f.ahead.rows) >= aheadRows || time.Since(began) > aheadTime {
					return nil
				}
				in.after, err = f.listAhead(v, in)
			}
		}
		return err
	})
	f.ahead.next = time.Now().Add(2 * time.Since(began))
	return err
}

// listAhead lists those of the first scanRows ready rows of a span that can be sent, and returns where it has ended.
func (f *forwarder) listAhead(v *snapshot, in span) (end int64, err error) {
	var topic string
	var last int64
	wanted := map[string]bool{}
	if err := v.each("SELECT name, MAX(seq) FROM (SELECT {exact topic} AS name, seq FROM {outbox} {by outbox_state} WHERE {ready in span} LIMIT ?) t GROUP BY name LIMIT ?",
		[]any{in.after, in.upTo, scanRows, scanRows}, []any{&topic, &last}, func() {
			if end = max(end, last); !f.sender.troubled(topic) {
				wanted[topic] = true
			}
		}); err != nil || end == 0 {
		return in.upTo, err
	} else if len(wanted) == 0 {
		return end, nil
	}
	rows, err := v.ready([]span{in}, withKeys, scanRows)
	if err != nil {
		return end, err
	}
	rows = slices.DeleteFunc(rows, func(r *row) bool { return !wanted[r.topic] })
	held, err := v.heldLanes(rows)
	f.ahead.rows = append(f.ahead.rows, slices.DeleteFunc(rows, func(r *row) bool { return held[r.lane] != 0 })...)
	return end, err
}

// sendAhead sends a page of the list. After an error, the list must be dropped.
func (f *forwarder) sendAhead(ctx context.Context) error {
	var rows []*row
	n := min(len(f.ahead.rows), f.limit)
	if err := f.read(func(v *snapshot) (err error) {
		rows, err = v.rowsAt(seqsOf(f.ahead.rows[:n]), withMessage)
		return err
	}); err != nil {
		return err
	}
	dropped := map[string]bool{}
	for _, r := range rows {
		if r.state != stateReady {
			dropped[r.topic] = true
		}
	}
	isDropped := func(r *row) bool { return dropped[r.topic] }
	rows = slices.DeleteFunc(rows, isDropped)
	err := f.send(ctx, rows)
	for _, r := range rows {
		if !r.sent {
			dropped[r.topic] = true
		}
	}
	if f.ahead.rows = f.ahead.rows[n:]; len(dropped) > 0 {
		f.ahead.rows = slices.DeleteFunc(f.ahead.rows, isDropped)
	}
	return err
}
