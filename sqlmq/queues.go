package sqlmq

// Name servers drop a broker that is down, so a relay that starts then would distribute keys over the other brokers'
// queues, ahead of the messages that wait at that one. Relays therefore keep a log of each topic's queues.
//
// The log is stored data. It is in the meta table, so that it needs no DDL. Its rows have consecutive ids from
// firstQueuesRow, and four bytes of text each in the column version, which a manual reset of the leases leaves alone. The
// text is one queuesEntry after another, in JSON, each followed by a line end and filled up with blanks. The last entry of
// a topic counts. In the first row of an entry, relay_until_ms says when a relay last saw all its brokers.

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

const (
	firstQueuesRow = 1000
	queuesRowBytes = 4

	// rereadQueues is how long a relay may miss what others have added. Its own routes can be older than that.
	rereadQueues = 10 * time.Second
	// renewSeen is how often a relay that sends to a topic records that it sees its brokers.
	renewSeen = time.Minute
)

// queuesEntry says over which queues the keys of a topic are distributed.
type queuesEntry struct {
	Topic   string                `json:"topic"`
	Brokers []client.BrokerQueues `json:"brokers"`

	row  int64 // its first
	seen int64 // in Unix milliseconds
	told bool  // the client knows of it
}

// queuesLog is what a forwarder knows of the log.
type queuesLog struct {
	store *Store
	pipe  *send.Pipeline

	topics  map[string]*queuesEntry
	nextRow int64
	readAt  time.Time
	denied  bool // the user may not insert
}

func newQueuesLog(s *Store, pipe *send.Pipeline) queuesLog {
	return queuesLog{store: s, pipe: pipe, topics: map[string]*queuesEntry{}, nextRow: firstQueuesRow}
}

// recall tells the client what the log has, before some rows are sent.
func (l *queuesLog) recall(ctx context.Context, rows []*row) error {
	if time.Since(l.readAt) < rereadQueues || !slices.ContainsFunc(rows, func(r *row) bool { return r.lane != 0 }) {
		return nil
	}
	return l.read(ctx)
}

// read reads the entries and the times that are new, and tells the client of them.
func (l *queuesLog) read(ctx context.Context) error {
	began := time.Now()
	var text []byte
	var next int64
	var seen map[int64]int64
	err := l.store.readBriefly(ctx, func(v *snapshot) (err error) {
		text, next, err = v.queuesText(l.nextRow)
		if err == nil {
			seen, err = v.queuesSeen(l.readAt.Add(-time.Hour)) // for clocks that differ
		}
		return err
	})
	if err != nil {
		return l.store.failed("read the queues of topics", err)
	}
	entries, err := parseQueues(text, l.nextRow)
	if err != nil {
		return fmt.Errorf("%w: the rows of %smeta from id %d are damaged; delete them while all brokers run, and restart the relays: %w",
			ErrSchema, l.store.prefix, firstQueuesRow, err)
	}
	for _, e := range entries {
		l.topics[e.Topic] = e
	}
	l.nextRow = next
	rt := l.store.handle.Runtime
	for topic, e := range l.topics {
		if e.told && seen[e.row] <= e.seen {
			continue
		}
		latest := max(e.seen, seen[e.row])
		if err := rt.ExpectQueues(ctx, rt.Wrap(topic), e.Brokers, time.UnixMilli(latest)); err != nil {
			return err
		}
		e.seen, e.told = latest, true
	}
	l.readAt = began
	return nil
}

// queuesText returns the text of the log from a row on, and the id after its last row.
func (v *snapshot) queuesText(from int64) (text []byte, next int64, err error) {
	var id, part int64
	next = from
	err = v.each("SELECT id, version FROM {meta} WHERE id >= ? ORDER BY id LIMIT ?",
		[]any{from, math.MaxInt32}, []any{&id, &part}, func() {
			text = binary.BigEndian.AppendUint32(text, uint32(part))
			next = id + 1
		})
	return text, next, err
}

// queuesSeen returns when the brokers of entries were seen, by their first row, unless that was before a time.
func (v *snapshot) queuesSeen(since time.Time) (map[int64]int64, error) {
	seen := map[int64]int64{}
	var id, at int64
	err := v.each("SELECT id, relay_until_ms FROM {meta} WHERE id >= ? AND relay_until_ms > ? ORDER BY id LIMIT ?",
		[]any{firstQueuesRow, max(since.UnixMilli(), 0), math.MaxInt32}, []any{&id, &at}, func() { seen[id] = at })
	return seen, err
}

// parseQueues returns the entries of a text that begins in a row.
func parseQueues(text []byte, row int64) (entries []*queuesEntry, err error) {
	for at := 0; at < len(text); {
		line, _, _ := bytes.Cut(text[at:], []byte("\n"))
		e := &queuesEntry{row: row + int64(at/queuesRowBytes)}
		if err := json.Unmarshal(line, e); err != nil {
			return nil, err
		}
		entries = append(entries, e)
		at += (len(line)/queuesRowBytes + 1) * queuesRowBytes
	}
	return entries, nil
}

// remember adds the queues of the topics of rows that were sent with a key, unless the log has them.
func (l *queuesLog) remember(ctx context.Context, rows []*row) error {
	checked := map[string]bool{}
	for _, r := range rows {
		if r.lane == 0 || checked[r.topic] || l.denied {
			continue
		}
		checked[r.topic] = true
		if err := l.rememberTopic(ctx, r.topic); err != nil {
			return err
		}
	}
	return nil
}

func (l *queuesLog) rememberTopic(ctx context.Context, topic string) error {
	if l.changed(topic) == nil {
		return l.noteSeen(ctx, topic)
	}
	// Another relay may have added an entry, with a broker that this one has not seen.
	if err := l.read(ctx); err != nil {
		return err
	}
	brokers := l.changed(topic)
	if brokers == nil {
		return nil
	}
	err := l.append(ctx, &queuesEntry{Topic: topic, Brokers: brokers, row: l.nextRow, seen: time.Now().UnixMilli(), told: true})
	if l.store.dialect.denied(err) {
		l.denied = true
		l.store.log.Warn("cannot record the queues of topics, so a relay that starts while a broker is down would break the order of keys; "+
			"grant INSERT on "+l.store.prefix+"meta", "err", err)
		return nil
	}
	return err
}

// noteSeen records that all brokers of a topic run. A note that one was forgotten before then does not cover its next outage.
func (l *queuesLog) noteSeen(ctx context.Context, topic string) error {
	e, now := l.topics[topic], time.Now().UnixMilli()
	if e == nil || now-e.seen < renewSeen.Milliseconds() {
		return nil
	}
	rt := l.store.handle.Runtime
	if route, ok := rt.CachedRoute(rt.Wrap(topic)); !ok || len(route.Down) > 0 {
		return nil
	}
	_, err := l.store.write(ctx, "UPDATE {meta} SET relay_until_ms = ? WHERE id = ?", now, e.row)
	if err == nil {
		e.seen = now
	}
	return err
}

// changed returns the queues of a topic if they are known and differ from the log's, and otherwise nil.
func (l *queuesLog) changed(topic string) []client.BrokerQueues {
	brokers := l.pipe.KeyedQueues(topic)
	if e := l.topics[topic]; e != nil && sameQueues(brokers, e.Brokers) {
		return nil
	}
	return brokers
}

// sameQueues ignores the order of brokers, which can differ between name servers.
func sameQueues(a, b []client.BrokerQueues) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(q client.BrokerQueues) bool { return !slices.Contains(b, q) })
}

// append adds an entry in one statement, which fails as a duplicate if the log has grown since it was read.
func (l *queuesLog) append(ctx context.Context, e *queuesEntry) error {
	text, err := json.Marshal(e)
	if err != nil {
		return err
	}
	text = append(text, '\n')
	for len(text)%queuesRowBytes != 0 {
		text = append(text, ' ')
	}
	var values []string
	var args []any
	next, seen := l.nextRow, e.seen
	for part := range slices.Chunk(text, queuesRowBytes) {
		values = append(values, "(?, ?, ?)")
		args = append(args, next, int64(int32(binary.BigEndian.Uint32(part))), seen)
		next, seen = next+1, 0
	}
	if _, err := l.store.write(ctx, "INSERT INTO {meta} (id, version, relay_until_ms) VALUES "+strings.Join(values, ", "), args...); err != nil {
		return err
	}
	l.topics[e.Topic], l.nextRow = e, next
	return nil
}
