package sqlmq

// How long the rows of the inbox stay. With WithRetention, their column expires_ms is a time.
//
// By default, only the brokers can tell when a row may go, so the row has to say where its message came from. Its expires_ms is
// then the mark of that source plus the second in which the row was written. That number lies beyond any time, so earlier releases
// and stores with WithRetention do not take the row for expired, and the index has the rows of each source in the order of their age.
//
//	bit 62: set    bits 32 to 61: a hash of the source    bits 0 to 31: seconds since 1970

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
)

const (
	firstSourceMark int64 = 1 << 62
	nowInSeconds          = "({now} {divided by} 1000)"

	// copyMargin is how much later than the row a copy of its message may have been stored, as by a retry. It includes
	// the difference between the clocks of the database and the brokers.
	copyMargin = 2 * day
	// askBrokersEvery limits the requests while old rows have to stay.
	askBrokersEvery = 10 * time.Minute
)

// sourceName says where a group has received a message. It has the broker, because name servers do not list one that is down, and a
// process that has never seen it would take its messages for deleted.
type sourceName struct {
	group, broker string
	topic, read   string // They differ for the reader of dead letters; see topicRead.
}

// A source removes the old rows of its messages.
type source struct {
	sourceName
	mark   int64 // is stored data
	expiry int64 // the argument of Store.expiry
	cleaner

	// These belong to the call that has set cleaner.busy.
	asked  time.Time
	oldest time.Time // the brokers have no message that they stored before it
}

// expiry returns the expression for the expires_ms of a new row. Its argument is source.expiry.
func (s *Store) expiry() string {
	if s.fixedRetention {
		return "{now} + ?"
	}
	return nowInSeconds + " + ?"
}

func (s *Store) sourceOf(group string, m *rocketmq.MessageView) *source {
	name := sourceName{group: group, broker: m.Queue.Broker, topic: m.Topic, read: topicRead(m)}
	if found, ok := s.sources.Load(name); ok {
		return found.(*source)
	}
	// The strings of a message keep the memory of all that were received with it.
	name = sourceName{group: group, broker: strings.Clone(name.broker), topic: strings.Clone(name.topic), read: strings.Clone(name.read)}
	hash := binary.BigEndian.Uint32(digest(nil, name.group, name.broker, name.topic, name.read)) >> 2
	src := &source{sourceName: name, mark: firstSourceMark | int64(hash)<<32}
	src.from = src.mark
	src.expiry = src.mark
	if s.fixedRetention {
		src.expiry = s.retention.Milliseconds()
	}
	found, _ := s.sources.LoadOrStore(name, src)
	return found.(*source)
}

// cleanAfter removes old rows in exchange for new records.
func (s *Store) cleanAfter(ctx context.Context, records []record) {
	total, rows := 0, 0
	for i, r := range records {
		rows++
		if !r.plain {
			rows++
		}
		if i+1 == len(records) || records[i+1].source != r.source {
			r.source.note(ctx, s, rows, func(ctx context.Context) error { return r.source.removeOld(ctx, s) })
			total, rows = total+rows, 0
		}
	}
	if s.fixedRetention { // Rows with a time do not say where their message is, so other stores leave them.
		s.inbox.noteExpiring(ctx, s, "inbox", total)
	}
}

// removeOld removes a batch of the rows that have the source's mark. With a fixed retention, those are from before that option was set.
func (src *source) removeOld(ctx context.Context, s *Store) error {
	var first, now int64
	var found bool
	err := s.read(ctx, func(v *snapshot) (err error) {
		found, err = v.first("SELECT expires_ms, "+nowInSeconds+" FROM {inbox} {by inbox_expiry} WHERE expires_ms >= ? AND expires_ms < ? + "+nowInSeconds+" ORDER BY expires_ms",
			[]any{src.from, src.mark - int64(s.retention.Seconds())}, &first, &now)
		return err
	})
	if err != nil || !found {
		return s.failed("read "+s.prefix+"inbox", err)
	}
	before := time.Unix(now, 0).Add(-s.retention)
	if !s.fixedRetention {
		if time.Since(src.asked) >= askBrokersEvery {
			src.asked = time.Now()
			oldest, err := s.oldestMessage(ctx, src.sourceName, time.Unix(now, 0))
			if err != nil {
				return fmt.Errorf("sqlmq: the inbox keeps its rows for topic %q, because it cannot tell which messages the brokers still have; "+
					"sqlmq.WithRetention sets a fixed time: %w", src.topic, err)
			}
			src.oldest = oldest
		}
		if gone := src.oldest.Add(-copyMargin); gone.Before(before) {
			before = gone
		}
	}
	if limit := src.mark + before.Unix(); first < limit {
		return src.removeBatch(ctx, s, "inbox", "?", limit)
	}
	return nil
}
