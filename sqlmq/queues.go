package sqlmq

// Name servers drop a broker that is down, so a relay that starts then would distribute keys over the other brokers'
// queues, ahead of the messages that wait at that one. Relays therefore keep a log of each topic's queues.
//
// The log is stored data. It is in the meta table, so that it needs no DDL. Its rows have consecutive ids from
// firstQueuesRow, and 16 bytes of text each, in the two columns of a lease. The text is one queuesEntry after another, in
// JSON, each followed by a line end and filled up with blanks. Rows are never changed, and the last entry of a topic counts.

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json/v2"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

const (
	firstQueuesRow = 1000
	queuesRowBytes = 16

	// rereadQueues is how long a relay may miss what others have added. Its own routes can be older than that.
	rereadQueues = 10 * time.Second
)

// queuesEntry says over which queues the keys of a topic are distributed.
type queuesEntry struct {
	Topic   string                `json:"topic"`
	SeenMs  int64                 `json:"seenMs"`
	Brokers []client.BrokerQueues `json:"brokers"`
}

// queuesLog is what a forwarder knows of the log.
type queuesLog struct {
	store *Store
	pipe  *send.Pipeline

	topics  map[string][]client.BrokerQueues
	nextRow int64
	readAt  time.Time
	denied  bool // the user may not insert
}

func newQueuesLog(s *Store, pipe *send.Pipeline) queuesLog {
	return queuesLog{store: s, pipe: pipe, topics: map[string][]client.BrokerQueues{}, nextRow: firstQueuesRow}
}

// recall tells the client what the log has, before some rows are sent.
func (l *queuesLog) recall(ctx context.Context, rows []*row) error {
	if time.Since(l.readAt) < rereadQueues || !slices.ContainsFunc(rows, func(r *row) bool { return r.lane != 0 }) {
		return nil
	}
	return l.read(ctx)
}

// read reads the entries that are new.
func (l *queuesLog) read(ctx context.Context) error {
	began := time.Now()
	text, next, err := l.readText(ctx)
	if err != nil {
		return l.store.failed("read the queues of topics", err)
	}
	entries, err := parseQueues(text)
	if err != nil {
		return fmt.Errorf("%w: the rows of %smeta from id %d are damaged; delete them while all brokers run, and restart the relays: %w",
			ErrSchema, l.store.prefix, firstQueuesRow, err)
	}
	rt := l.store.handle.Runtime
	for topic, e := range entries {
		if err := rt.ExpectQueues(ctx, rt.Wrap(topic), e.Brokers, time.UnixMilli(e.SeenMs)); err != nil {
			return err
		}
		l.topics[topic] = e.Brokers
	}
	l.nextRow, l.readAt = next, began
	return nil
}

// readText returns the text from l.nextRow on, and the id after its last row.
func (l *queuesLog) readText(ctx context.Context) (text []byte, next int64, err error) {
	err = l.store.readBriefly(ctx, func(v *snapshot) error {
		text, next = nil, l.nextRow
		for {
			var id, first, second int64
			from := next
			err := v.each(fmt.Sprintf("SELECT id, relay, relay_until_ms FROM {meta} WHERE id >= ? ORDER BY id LIMIT %d", scanRows),
				[]any{from}, []any{&id, &first, &second}, func() {
					text = binary.BigEndian.AppendUint64(text, uint64(first))
					text = binary.BigEndian.AppendUint64(text, uint64(second))
					next = id + 1
				})
			if err != nil || next-from < scanRows {
				return err
			}
		}
	})
	return text, next, err
}

// parseQueues returns the last entry of each topic.
func parseQueues(text []byte) (map[string]queuesEntry, error) {
	entries := map[string]queuesEntry{}
	for line := range bytes.Lines(bytes.TrimSpace(text)) {
		var e queuesEntry
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, err
		}
		entries[e.Topic] = e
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
		return nil
	}
	// Another relay may have added an entry, with a broker that this one has not seen.
	if err := l.read(ctx); err != nil {
		return err
	}
	brokers := l.changed(topic)
	if brokers == nil {
		return nil
	}
	err := l.append(ctx, queuesEntry{Topic: topic, SeenMs: time.Now().UnixMilli(), Brokers: brokers})
	if l.store.dialect.denied(err) {
		l.denied = true
		l.store.log.Warn("cannot record the queues of topics, so a relay that starts while a broker is down would break the order of keys; "+
			"grant INSERT on "+l.store.prefix+"meta", "err", err)
		return nil
	}
	return err
}

// changed returns the queues of a topic if they are known and differ from the log's, and otherwise nil.
func (l *queuesLog) changed(topic string) []client.BrokerQueues {
	brokers := l.pipe.KeyedQueues(topic)
	if sameQueues(brokers, l.topics[topic]) {
		return nil
	}
	return brokers
}

// sameQueues ignores the order of brokers, which can differ between name servers.
func sameQueues(a, b []client.BrokerQueues) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(q client.BrokerQueues) bool { return !slices.Contains(b, q) })
}

// append adds an entry in one statement, which fails as a duplicate if the log has grown since it was read.
func (l *queuesLog) append(ctx context.Context, e queuesEntry) error {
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
	next := l.nextRow
	for part := range slices.Chunk(text, queuesRowBytes) {
		values = append(values, "(?, 0, ?, ?)")
		args = append(args, next, int64(binary.BigEndian.Uint64(part)), int64(binary.BigEndian.Uint64(part[8:])))
		next++
	}
	if _, err := l.store.write(ctx, "INSERT INTO {meta} (id, version, relay, relay_until_ms) VALUES "+strings.Join(values, ", "), args...); err != nil {
		return err
	}
	l.topics[e.Topic], l.nextRow = e.Brokers, next
	return nil
}
