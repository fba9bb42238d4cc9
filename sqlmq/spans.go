package sqlmq

// While an old snapshot is open, PostgreSQL's indexes keep the entries of deleted rows, and a scan from
// the beginning visits them all. So a relay remembers which numbers can still have a row.
//
// The invariant: a number leaves the spans only if it has no row after every transaction that may have
// drawn it has ended. Such a transaction has a lock on the table before it draws a number.

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// span is a range of the numbers of rows.
type span struct{ after, upTo int64 }

var everything = span{0, math.MaxInt64}

const (
	maxSpans = 3 // each costs a query
	// recheckSpans is how often the whole table is read, in case rows were restored with their numbers.
	recheckSpans = time.Minute

	outboxSequence = "CAST(pg_get_serial_sequence('{outbox}', 'seq') AS regclass)"
)

// spans has the ranges of the outbox that can have rows. The last one has no end.
type spans struct {
	current atomic.Pointer[[]span] // nil: everything
	seen    atomic.Int64           // a number that was drawn, for a user who may not read the sequence

	// These belong to the goroutine that calls census.
	identity  string   // of the server, the table and the sequence
	drawn     int64    // numbers up to this one are settled when writers have ended
	writers   []string // transactions
	settled   int64
	rechecked time.Time
}

func (p *spans) get() []span {
	if list := p.current.Load(); list != nil {
		return *list
	}
	return []span{everything}
}

// forget is for failures of the database, after which another server may have taken over.
func (p *spans) forget() { p.current.Store(nil) }

// census counts the rows of the outbox, and narrows the spans to them. It skips the count if empty returns true.
func (p *spans) census(ctx context.Context, d Dialect, read readFunc, empty func([]span) (bool, error)) (topicCounts, error) {
	if d == PostgreSQL {
		if err := read(ctx, p.settle); err != nil {
			p.forget()
			return nil, err
		}
	}
	before, list := p.current.Load(), slices.Clone(p.get())
	if time.Since(p.rechecked) > recheckSpans {
		list, p.rechecked = []span{everything}, time.Now()
	}
	if last := &list[len(list)-1]; last.after < p.settled {
		last.upTo = p.settled
		list = append(list, span{p.settled, everything.upTo})
	}
	counts := topicCounts{}
	if skip, err := empty(list); err != nil {
		return nil, err
	} else if skip {
		p.current.CompareAndSwap(before, new(list[len(list)-1:]))
		return counts, nil
	}
	var narrowed []span
	for _, in := range list {
		used, err := counts.add(ctx, read, in)
		switch {
		case err != nil:
			return nil, err
		case in.upTo == everything.upTo:
			narrowed = append(narrowed, in)
		case used.after < used.upTo:
			narrowed = append(narrowed, used)
		}
	}
	p.current.CompareAndSwap(before, new(joinClosest(narrowed)))
	return counts, nil
}

// joinClosest joins neighbours while there are too many, or their gap is not worth a query.
func joinClosest(list []span) []span {
	for len(list) > 1 {
		gap := func(i int) int64 { return list[i].after - list[i-1].upTo }
		best := 1
		for i := 2; i < len(list); i++ {
			if gap(i) < gap(best) {
				best = i
			}
		}
		if len(list) <= maxSpans && gap(best) > pageRows {
			break
		}
		list[best-1].upTo = list[best].upTo
		list = slices.Delete(list, best, best+1)
	}
	return list
}

// settle advances settled if the writers of the last call have ended.
func (p *spans) settle(v *snapshot) error {
	var identity string
	var last *int64
	drawn := p.seen.Load()
	if err := v.one("SELECT concat_ws(' ', date_part('epoch', pg_postmaster_start_time()), pg_relation_filenode('{outbox}'), pg_relation_filenode(s)), "+
		"CASE WHEN has_sequence_privilege(s, 'SELECT,USAGE') THEN COALESCE(pg_sequence_last_value(s), 0) END FROM "+outboxSequence+" s", nil, &identity, &last); err != nil {
		return err
	}
	if p.identity != "" && identity != p.identity || last != nil && *last < p.drawn { // numbers may be drawn again
		p.forget()
		p.seen.Store(0)
		p.drawn, p.settled, p.writers, drawn = 0, 0, nil, 0
	}
	if p.identity = identity; last != nil {
		drawn = *last
	}
	if drawn <= p.settled {
		return nil
	}
	var writers []string
	var id string
	var prepared, open bool // PREPARE TRANSACTION changes the id
	if err := v.each("SELECT virtualtransaction, pid IS NULL FROM pg_locks WHERE relation = CAST('{outbox}' AS regclass) AND mode = 'RowExclusiveLock'",
		nil, []any{&id, &prepared}, func() {
			writers, open = append(writers, id), open || prepared || slices.Contains(p.writers, id)
		}); err != nil || open {
		return err
	}
	p.settled, p.drawn, p.writers = p.drawn, max(drawn, p.drawn), writers
	return nil
}
