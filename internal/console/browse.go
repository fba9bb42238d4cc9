package console

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

// How many messages one page examines if it has a filter.
const (
	maxScanned       = 1000 // each dead letter costs a request
	maxNewestScanned = 200  // these are read from every queue
)

// messageRow is a message in a table. It does not keep the message in memory.
type messageRow struct {
	StoredAt           time.Time
	Queue              rocketmq.Queue
	Offset, Size       int64
	OffsetID, Topic    string
	Tag, Keys, Preview string

	Resent, Discarded bool // of a dead letter
	Reason            string
}

func rowOf(m *rocketmq.MessageView) messageRow {
	return messageRow{
		StoredAt: m.StoredAt, Queue: m.Queue, Offset: m.Offset, Size: int64(len(m.Body)),
		OffsetID: strings.Clone(m.OffsetID), Topic: strings.Clone(m.Topic),
		Tag: preview([]byte(m.Tag)), Keys: preview([]byte(strings.Join(m.Keys, " "))), Preview: preview(m.Body),
		Reason: fmt.Sprintf("%.256s", m.DeadLetterReason()),
	}
}

// Link returns the path of the message's page. Users may have a permission for retries and dead
// letters, but not for the topics in which delayed messages wait.
func (m messageRow) Link() string {
	if strings.HasPrefix(m.Queue.Topic, "%") {
		return link("topics", m.Queue.Topic, "messages", m.OffsetID)
	}
	return link("topics", m.Topic, "messages", m.OffsetID)
}

// contains reports whether the tag, a key, the body or the reason of a message matches a filter.
func contains(m *rocketmq.MessageView, filter string) bool {
	return filter == "" || matches(m.Tag, filter) || matches(strings.Join(m.Keys, " "), filter) || matches(string(m.Body), filter) ||
		matches(m.DeadLetterReason(), filter)
}

// scan is a page of messages.
type scan struct {
	Rows    []messageRow
	Scanned int
	Older   bool   // there may be messages before the newest ones
	Newest  bool   // it shows the end of the topic, the newest message first
	Next    string // link, or ""
}

// bookmark is a place among the messages of all queues: the nth that was stored in a millisecond.
type bookmark struct{ millis, n int64 }

const bookmarkFormat = "%d-%d"

func (b *bookmark) advance(m *rocketmq.MessageView) {
	if ms := m.StoredAt.UnixMilli(); ms != b.millis {
		*b = bookmark{millis: ms}
	}
	b.n++
}

// rangeOf returns the messages that a request asks for, and the first one to show.
func rangeOf(v *visit) (r admin.Range, first bookmark, err error) {
	if _, err := fmt.Sscanf(v.Param("at"), bookmarkFormat, &first.millis, &first.n); err == nil {
		return admin.Range{From: rocketmq.AtTime(time.UnixMilli(first.millis))}, first, nil
	}
	from, err := positionOf(v)
	switch {
	case from.Kind() == rocketmq.PositionEarliest, from.Kind() == rocketmq.PositionTime, from.Kind() == rocketmq.PositionOffset:
		r.From = from
	case v.Param("q") != "":
		r.Last = maxNewestScanned
	default:
		r.Last = pageSize
	}
	return r, bookmark{}, err
}

// browse returns the page of messages that a request asks for. unpack returns the message in an
// item, with the marks that a dead letter may have.
func browse[T any](v *visit, read func(admin.Range) iter.Seq2[T, error], unpack func(T) admin.DeadLetter) (scan, error) {
	r, first, err := rangeOf(v)
	if err != nil {
		return scan{}, err
	}
	s := scan{Newest: r.Last > 0}
	var at bookmark
	for item, readErr := range read(r) {
		if err = readErr; err != nil {
			break
		}
		letter := unpack(item)
		m := letter.MessageView
		if at.advance(m); at.millis == first.millis && at.n < first.n {
			continue
		}
		if !s.Newest && (len(s.Rows) == pageSize || s.Scanned == maxScanned) {
			s.Next = v.With("at", fmt.Sprintf(bookmarkFormat, at.millis, at.n))
			if r.From.Kind() == rocketmq.PositionOffset {
				s.Next = v.With("offset", fmt.Sprint(m.Offset))
			}
			break
		}
		if s.Scanned++; contains(m, v.Param("q")) {
			row := rowOf(m)
			row.Resent, row.Discarded = letter.Resent, letter.Discarded
			s.Rows = append(s.Rows, row)
		}
	}
	if s.Newest {
		slices.Reverse(s.Rows)
		s.Older = s.Scanned == r.Last
	}
	return s, v.tolerate(unlessEmpty(err))
}

func loadMessages(ctx context.Context, v *visit) (any, error) {
	queues, err := chosenQueue(ctx, v, v.Name())
	if err != nil {
		return nil, err
	}
	read := func(r admin.Range) iter.Seq2[*rocketmq.MessageView, error] {
		r.Queues = queues
		return v.admin.Read(ctx, v.Name(), r)
	}
	s, err := browse(v, read, func(m *rocketmq.MessageView) admin.DeadLetter { return admin.DeadLetter{MessageView: m} })
	if s.Next != "" { // Read names the brokers that failed only at its end
		for _, err := range read(admin.Range{From: rocketmq.StrictLatest()}) {
			if partial(err) {
				v.note(err)
			}
		}
	}
	return s, err
}

func loadDeadLetters(ctx context.Context, v *visit) (any, error) {
	return browse(v, func(r admin.Range) iter.Seq2[admin.DeadLetter, error] { return v.admin.DeadLetters(ctx, v.Name(), r) },
		func(l admin.DeadLetter) admin.DeadLetter { return l })
}
