package sqlmq

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// A Selection names messages of the outbox, or timers. One with an empty argument, and the zero value, are
// refused as [rocketmq.ErrInvalidOption]. Names are compared exactly.
//
// Only [AllParked] has an index; with the others, a call reads all rows of the table, in short
// statements. It leaves out messages that are added or scheduled after it has begun.
type Selection struct {
	id, topic, key string
	timerKey       string
	lane           int64
	parked         bool // only those
	valid          bool
}

// ByID selects the message with an id.
func ByID(id string) Selection { return Selection{id: id, valid: id != ""} }

// ByShardingKey selects the messages of a topic with a sharding key, or with that lite topic.
func ByShardingKey(topic, shardingKey string) Selection {
	lane := laneOf(&rocketmq.Message{Topic: topic, ShardingKey: shardingKey})
	return Selection{topic: topic, key: shardingKey, lane: lane, valid: topic != "" && lane != 0}
}

// ByTopic selects the messages of a topic.
func ByTopic(topic string) Selection { return Selection{topic: topic, valid: topic != ""} }

// ByTimerKey selects the timers of a topic that were scheduled with a key, whatever their tags. It is refused for
// the messages of the outbox, which do not have that key.
func ByTimerKey(topic, key string) Selection {
	return Selection{topic: topic, timerKey: key, valid: topic != "" && key != ""}
}

// AllParked selects the parked messages of all topics.
func AllParked() Selection { return Selection{parked: true, valid: true} }

// condition describes the selection.
func (sel Selection) condition() string {
	switch {
	case sel.id != "":
		return fmt.Sprintf("has the id %q", sel.id)
	case sel.timerKey != "":
		return fmt.Sprintf("has the topic %q and the key %q", sel.topic, sel.timerKey)
	case sel.key != "":
		return fmt.Sprintf("has the topic %q and the sharding key %q", sel.topic, sel.key)
	case sel.topic != "":
		return fmt.Sprintf("has the topic %q", sel.topic)
	}
	return "is parked"
}

func (sel Selection) excludes(r *row) bool {
	return sel.id != "" && r.id != sel.id || sel.topic != "" && r.topic != sel.topic || sel.lane != 0 && r.lane != sel.lane
}

// The rows of a span, for [snapshot.rows].
const (
	inSpan         = "{by primary key} WHERE seq > ? AND seq <= ? ORDER BY seq"
	sendableInSpan = "{by primary key} WHERE seq > ? AND seq <= ? AND state IN ({ready}, {deferred}) ORDER BY seq"
	parkedInSpan   = "{by outbox_state} WHERE {parked in span}"
)

// upToNewest ends a span that has no end yet at the newest row.
func (v *snapshot) upToNewest(in span) (_ span, err error) {
	if in == everything {
		_, err = v.first("SELECT seq FROM {outbox} {by primary key} ORDER BY seq DESC", nil, &in.upTo)
	}
	return in, err
}

var errEmptySelection = invalid("the selection has an empty id, topic or key")

type direction bool

const oldestFirst, newestFirst direction = false, true

// walk calls f with up to pageRows selected rows at a time, outside of any transaction. The error is
// [rocketmq.ErrNotFound] if there is none.
func (s *Store) walk(ctx context.Context, sel Selection, dir direction, f func([]*row) error) error {
	if !sel.valid {
		return errEmptySelection
	}
	if sel.timerKey != "" {
		return invalid("ByTimerKey selects timers, not messages of the outbox")
	}
	if err := s.checkForRepair(ctx); err != nil {
		return err
	}
	query, c := inSpan, withKeys
	if sel.parked { // each is the first of its key, so their order does not matter
		query, dir = parkedInSpan, oldestFirst
	} else if dir == newestFirst {
		query += " DESC"
	}
	if sel.topic == "" {
		c = withDetails
	}
	result := fmt.Errorf("%w: sqlmq: no message of the outbox %s", rocketmq.ErrNotFound, sel.condition())
	for in := everything; ; {
		var rows []*row
		if err := s.read(ctx, func(v *snapshot) (err error) {
			if in, err = v.upToNewest(in); err == nil {
				rows, err = v.rows(c, query+" LIMIT ?", in.after, in.upTo, scanRows)
			}
			return err
		}); err != nil {
			return s.failed("read the outbox", err)
		} else if len(rows) == 0 {
			return result
		}
		if last := rows[len(rows)-1].seq; dir == newestFirst {
			in.upTo = last - 1
		} else {
			in.after = last
		}
		for page := range slices.Chunk(slices.DeleteFunc(rows, sel.excludes), pageRows) {
			if result = f(page); result != nil {
				return result
			}
		}
	}
}

// withMessages calls f with those of some rows that still exist, and their messages, a few MiB at a time.
func (s *Store) withMessages(ctx context.Context, rows []*row, f func([]*row) error) error {
	read := func(look func(*snapshot) error) error { return s.failed("read the outbox", s.read(ctx, look)) }
	seqs := seqsOf(rows)
	err := read(func(v *snapshot) (err error) {
		rows, err = v.rowsAt(seqs, withMessage)
		return err
	})
	for err == nil && len(rows) > 0 {
		part := fitting(rows, 4*insertBytes)
		rows = rows[len(part):]
		if err = read(func(v *snapshot) error { return v.load(part) }); err == nil {
			err = f(slices.DeleteFunc(part, func(r *row) bool { return !r.loaded() }))
		}
		clear(part)
	}
	return err
}

// Entry is a message in the outbox.
type Entry struct {
	ID      string
	Topic   string
	Message *rocketmq.Message // nil if the row is damaged, or from a newer version of the library
	AddedAt time.Time         // by the database's clock
	// Failures counts its failed sends. It is 0 for a message that waits for its turn: behind an earlier one of
	// its sharding key, or while the relay tries others of a failing topic.
	Failures int
	Reason   string // the last error
	Parked   bool
}

var errBreak = errors.New("the loop has ended")

// Entries returns an iterator over some messages of the outbox, oldest first. The loop may change
// the outbox. It ends after an error.
func (s *Store) Entries(ctx context.Context, sel Selection) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		err := s.walk(ctx, sel, oldestFirst, func(rows []*row) error {
			return s.withMessages(ctx, rows, func(rows []*row) error {
				for _, r := range rows {
					m, _ := decode(r.stored) // a relay records the error
					if !yield(Entry{r.id, r.topic, m, time.UnixMilli(r.addedMs), int(r.failures), r.reason, r.state == stateParked}, nil) {
						return errBreak
					}
				}
				return nil
			})
		})
		if err != nil && err != errBreak && !errors.Is(err, rocketmq.ErrNotFound) {
			yield(Entry{}, err)
		}
	}
}
