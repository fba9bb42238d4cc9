package sqlmq

import (
	"context"
	"slices"
	"strings"
	"time"
)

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
		s := &search{held: []int64{2}, partly: map[string]bool{}, lanes: map[int64]bool{}}
		for topic := range f.sender.topics {
			if f.sender.troubled(topic) {
				s.partly[topic] = f.sender.partlyTroubled(topic)
			}
		}
		for _, in := range f.spans.get() {
			for in.after < in.upTo && err == nil {
				if len(f.ahead.rows) >= aheadRows || time.Since(began) > aheadTime {
					return nil
				}
				in.after, err = f.listAhead(v, s, in)
			}
		}
		return err
	})
	f.ahead.next = time.Now().Add(2 * time.Since(began))
	return err
}

// search keeps the decisions of one look ahead, which must be the same for all rows of a lane.
type search struct {
	partly map[string]bool // has the troubled topics; true if some of their brokers work
	lanes  map[int64]bool  // of those; true if it leads to one that works
	held   []int64         // some lanes that cannot be sent; 2 is none, and keeps the list from being empty
}

// route adds the lanes of rows to a search.
func (f *forwarder) route(v *snapshot, s *search, rows []*row) error {
	var firsts []int64
	for _, r := range rows {
		if _, known := s.lanes[r.lane]; !known && r.lane != 0 && s.partly[r.topic] {
			s.lanes[r.lane], firsts = false, append(firsts, r.seq)
		}
	}
	for seqs := range slices.Chunk(firsts, f.limit) {
		rows, err := v.rowsAt(seqs, withMessage)
		if err != nil {
			return err
		}
		for _, r := range rows {
			s.lanes[r.lane] = r.loaded() && !f.sender.topics[r.topic][f.sender.brokerOf(r)].troubled()
		}
	}
	return nil
}

// listAhead lists those of the first scanRows ready rows of a span that can be sent, and returns where it has ended.
func (f *forwarder) listAhead(v *snapshot, s *search, in span) (end int64, err error) {
	var topic string
	var last int64
	wanted, unwanted := map[string]bool{}, []any(nil)
	if err := v.each("SELECT name, MAX(seq) FROM (SELECT {exact topic} AS name, seq FROM {outbox} {by outbox_state} WHERE {ready in span} LIMIT ?) t GROUP BY name LIMIT ?",
		[]any{in.after, in.upTo, scanRows, scanRows}, []any{&topic, &last}, func() {
			partly, troubled := s.partly[topic]
			if end = max(end, last); partly || !troubled {
				wanted[topic] = true
			} else if len(unwanted) < 8 {
				unwanted = append(unwanted, topic)
			}
		}); err != nil || end == 0 {
		return in.upTo, err
	} else if len(wanted) == 0 {
		return end, nil
	}
	// The first conditions only save the transfer of rows.
	rows, err := v.rows(withKeys, "{by outbox_state} WHERE "+strings.Repeat("{exact topic} <> ? AND ", len(unwanted))+"NOT (lane + 0 {in list}) AND {ready in span} LIMIT ?",
		append(unwanted, s.held, in.after, end, scanRows)...)
	if err == nil {
		err = f.route(v, s, rows)
	}
	if err != nil {
		return end, err
	}
	rows = slices.DeleteFunc(rows, func(r *row) bool {
		return !wanted[r.topic] || s.partly[r.topic] && !s.lanes[r.lane] && (r.lane != 0 || f.sender.topics[r.topic][""].troubled())
	})
	held, err := v.heldLanes(rows)
	for lane, states := range held {
		if states != 0 && len(s.held) < 32 {
			s.held = append(s.held, lane)
		}
	}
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
