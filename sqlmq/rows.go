package sqlmq

// The rows of the outbox, and the statements that relays and repairs share. A lane is a hash
// of topic and sharding key; rows without a key have none. seq orders the rows.

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The states of a row. They are stored data, and relays of all releases must agree on them.
//
// A new row is ready. It is deferred if it fails, or cannot be sent when it is read. It is parked if it
// is refused for good, until a repair. A waiting row is deferred again when its lane has no parked row.
//
// The snapshot that reads a page also shows in which other states its lanes have rows. If one of those
// may be earlier, the lane is not sent. A row that has failed is exempt, because it was the first of its
// lane. So rows can change their state in any order and in small statements, with any number of relays.
const (
	stateReady    = 0
	stateDeferred = 1 // due_ms has its place; it is 0 in all other states
	stateParked   = 2
	stateWaiting  = 3 // behind a parked row of its lane
)

// A place orders the deferred rows by topic and lane, although the table has no index for that. It is
// negative, so relays of release 9a398a79 take it for a time that has passed. Places are stored data.
const placesOfTopic = 1<<31 - 1

// firstPlace returns the lowest place of a topic.
func firstPlace(topic string) int64 {
	return -(int64(binary.BigEndian.Uint32(digest(nil, topic))>>1) + 1) << 31
}

// offset returns how far the place of a row is from the first of its topic.
func (r *row) offset() int64 {
	n := cmp.Or(r.lane, r.seq) % placesOfTopic
	return max(n, -n)
}

// inlineBytes is the size up to which a message is read with its row.
const inlineBytes = 16 << 10

// row is a row of the outbox.
type row struct {
	seq, lane, state, place, failures int64
	topic                             string

	id             string
	addedMs, nowMs int64
	reason         string

	size   int64
	stored []byte // nil until it is loaded

	sent bool // a broker has stored it
}

// columns selects the groups of fields of a row. Each includes those before it.
type columns int

const (
	withKeys columns = iota
	withDetails
	withMessage // if it is small
)

// rows returns the result of a query. rest follows the name of the table.
func (v *snapshot) rows(c columns, rest string, args ...any) (all []*row, err error) {
	var r row
	list, dest := "seq, lane, state, due_ms, failures, topic", []any{&r.seq, &r.lane, &r.state, &r.place, &r.failures, &r.topic}
	if c >= withDetails {
		list, dest = list+", message_id, added_ms, (SELECT {now}), last_error", append(dest, &r.id, &r.addedMs, &r.nowMs, &r.reason)
	}
	if c >= withMessage {
		list, dest = list+", {size}, CASE WHEN {size} <= "+strconv.Itoa(inlineBytes)+" THEN message END", append(dest, &r.size, &r.stored)
	}
	err = v.each("SELECT "+list+" FROM {outbox} "+rest, args, dest, func() { all = append(all, new(r)) })
	return all, err
}

const atSeqs = "{by primary key} WHERE seq {in list} ORDER BY seq LIMIT ?"

// rowsAt returns those of up to pageRows rows that exist, in order.
func (v *snapshot) rowsAt(seqs []int64, c columns) ([]*row, error) {
	if len(seqs) == 0 {
		return nil, nil
	}
	return v.rows(c, atSeqs, seqs, len(seqs))
}

// ready returns the first ready rows. There is no cursor, because a row with a low number may commit late.
func (v *snapshot) ready(in []span, c columns, limit int) (all []*row, err error) {
	for i := 0; i < len(in) && len(all) < limit; i++ {
		rows, err := v.rows(c, "{by outbox_state} WHERE {ready in span} LIMIT ?", in[i].after, in[i].upTo, limit-len(all))
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
	}
	return all, nil
}

// load reads the large messages of rows. It leaves out those that have been deleted.
func (v *snapshot) load(rows []*row) error {
	missing := map[int64]*row{}
	var seqs []int64
	for _, r := range rows {
		if !r.loaded() {
			missing[r.seq], seqs = r, append(seqs, r.seq)
		}
	}
	if len(seqs) == 0 {
		return nil
	}
	var seq int64
	var stored []byte
	return v.each("SELECT seq, message FROM {outbox} "+atSeqs, []any{seqs, len(seqs)}, []any{&seq, &stored}, func() { missing[seq].stored = stored })
}

func (r *row) loaded() bool { return r.size <= inlineBytes || r.stored != nil }

func (r *row) age() time.Duration { return time.Duration(max(r.nowMs-r.addedMs, 0)) * time.Millisecond }

func seqsOf(rows []*row) []int64 {
	seqs := make([]int64, len(rows))
	for i, r := range rows {
		seqs[i] = r.seq
	}
	return seqs
}

// fitting returns the first rows whose messages have up to a number of bytes, but at least one.
func fitting(rows []*row, bytes int64) []*row {
	for i, r := range rows {
		if bytes -= r.size; bytes < 0 && i > 0 {
			return rows[:i]
		}
	}
	return rows
}

// stateSet has a bit for each state.
type stateSet int64

func (s stateSet) has(state int) bool { return s&(1<<state) != 0 }

// laneStates returns in which of some states the lanes of rows have a row.
func (v *snapshot) laneStates(rows []*row, states ...int) (map[int64]stateSet, error) {
	sets := map[int64]stateSet{}
	var firsts []int64
	for _, r := range rows {
		if _, seen := sets[r.lane]; !seen && r.lane != 0 {
			sets[r.lane], firsts = 0, append(firsts, r.seq)
		}
	}
	var sum strings.Builder
	sum.WriteString("0")
	for _, state := range states { // not EXISTS, which planners turn into a scan of all rows in the state
		sum.WriteString(" + COALESCE((SELECT " + strconv.Itoa(1<<state) + " FROM {outbox} h {by outbox_lane} WHERE h.state = " + strconv.Itoa(state) + " AND {in its lane} LIMIT 1), 0)")
	}
	for seqs := range slices.Chunk(firsts, pageRows) {
		var lane, set int64
		if err := v.each("SELECT lane, "+sum.String()+" FROM {outbox} o "+atSeqs, []any{seqs, len(seqs)}, []any{&lane, &set}, func() { sets[lane] = stateSet(set) }); err != nil {
			return nil, err
		}
	}
	return sets, nil
}

// heldLanes is laneStates for the states that hold back a ready row.
func (v *snapshot) heldLanes(rows []*row) (map[int64]stateSet, error) {
	if len(rows) > 32 { // usually no row at all is in such a state, or only those of another topic
		var highest int
		if _, err := v.first("SELECT state FROM {outbox} {by outbox_lane} ORDER BY state DESC, lane DESC", nil, &highest); err != nil || highest == stateReady {
			return nil, err
		} else if highest == stateDeferred {
			if may, err := v.mayHaveDeferred(rows); err != nil || !may {
				return nil, err
			}
			return v.laneStates(rows, stateDeferred)
		}
	}
	return v.laneStates(rows, stateDeferred, stateParked, stateWaiting)
}

// mayHaveDeferred returns false only if the topics of rows have no deferred row.
func (v *snapshot) mayHaveDeferred(rows []*row) (bool, error) {
	var topics []string
	for _, r := range rows {
		if !slices.Contains(topics, r.topic) {
			if topics = append(topics, r.topic); len(topics) > len(rows)/32 { // asking for each lane costs less
				return true, nil
			}
		}
	}
	found, err := v.deferredBetween(0, math.MaxInt64, 1) // without a place
	for i := 0; i < len(topics) && err == nil && len(found) == 0; i++ {
		first := firstPlace(topics[i])
		found, err = v.deferredBetween(first, first+placesOfTopic, 1)
	}
	return len(found) > 0, err
}

// waitingIn returns some waiting rows of a lane, in no order. With equal bounds, MariaDB would sort them all.
func (v *snapshot) waitingIn(lane int64, limit int) ([]*row, error) {
	return v.rows(withKeys, "{by outbox_lane} WHERE state = {waiting} AND lane > ? AND lane <= ? ORDER BY lane LIMIT ?", lane-1, lane, limit)
}

// forRows completes an UPDATE or DELETE with the condition that names its rows. More may follow with AND.
// Unless it locks them first, PostgreSQL skips rows that another statement changes at the same time.
func (s *Store) forRows(seqs []int64, lock bool, change string, args ...any) (string, []any) {
	if s.dialect != PostgreSQL {
		return change + " WHERE seq {in list}", append(args, seqs)
	}
	// With statistics of an empty table, PostgreSQL would scan the whole index of states for each number.
	// Only a query can have the ORDER BY that prevents it.
	found, keys := "{in list}", []any{seqs}
	if first, last := slices.Min(seqs), slices.Max(seqs); last-first < 2*int64(len(seqs)) {
		found, keys = "BETWEEN ? AND ?", []any{first, last} // one descent of the index instead of one for each
	}
	change += " WHERE ctid = ANY(ARRAY(SELECT ctid FROM {outbox} WHERE seq " + found + " ORDER BY seq)) AND seq + 0 {in list}"
	if args = append(append(args, keys...), seqs); lock {
		return "SELECT COUNT(*) FROM (SELECT 1 FROM {outbox} WHERE seq {in list} ORDER BY seq FOR UPDATE) locked; " + change, append([]any{seqs}, args...)
	}
	return change, args
}

// update changes those of up to pageRows rows that meet a condition, which is empty or begins with AND.
// It must not fit an index: write state + 0. args are those of set.
func (s *Store) update(ctx context.Context, seqs []int64, set, condition string, args ...any) (int64, error) {
	if len(seqs) == 0 {
		return 0, nil
	}
	template, args := s.updateStatement(seqs, set, condition, args...)
	return s.write(ctx, template, args...)
}

func (s *Store) updateStatement(seqs []int64, set, condition string, args ...any) (string, []any) {
	template, args := s.forRows(seqs, true, "UPDATE {outbox} {by primary key} SET "+set, args...)
	return template + " " + condition, args
}

const unlessParked = "AND state + 0 <> {parked}"

// deferRows defers up to pageRows rows. also is empty, or has more assignments after a comma.
func (s *Store) deferRows(ctx context.Context, rows []*row, also string, args ...any) error {
	byTopic := map[string][]int64{}
	for _, r := range rows {
		byTopic[r.topic] = append(byTopic[r.topic], r.seq)
	}
	var first string
	var firstArgs []any
	for topic, seqs := range byTopic {
		first, firstArgs = first+" WHEN seq {in list} THEN ?", append(firstArgs, seqs, firstPlace(topic))
	}
	offset := fmt.Sprintf(s.dialect.pick("MOD(%s, %d)", "MOD(%s, %d)", "%s %% %d"), "CASE WHEN lane = 0 THEN seq ELSE lane END", placesOfTopic)
	_, err := s.update(ctx, seqsOf(rows), "state = {deferred}, due_ms = CASE"+first+" END + ABS("+offset+")"+also, unlessParked, append(firstArgs, args...)...)
	return err
}

func (s *Store) deleteStatement(seqs []int64, lock bool) (template string, args []any) {
	if s.dialect != MySQL {
		return s.forRows(seqs, lock, "DELETE FROM {outbox}")
	}
	for _, seq := range seqs {
		args = append(args, seq)
	}
	return s.deleteByKeys("{outbox}", "seq", len(seqs)), args
}

// deleteRows deletes those of up to pageRows rows that meet a condition, as for update.
func (s *Store) deleteRows(ctx context.Context, rows []*row, condition string) (total int64, err error) {
	for _, lock := range []bool{false, true} { // locking costs as much as deleting, and is rarely needed
		if total < int64(len(rows)) && err == nil {
			var n int64
			template, args := s.deleteStatement(seqsOf(rows), lock)
			n, err = s.write(ctx, template+" "+condition, args...)
			total += n
		}
	}
	return total, err
}

// printable returns a text that fits into last_error, whatever the encoding of the database.
func printable(text string) string {
	b := []byte(text[:min(len(text), 1000)])
	for i, c := range b {
		if c < ' ' || c > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}
