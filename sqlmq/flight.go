package sqlmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// batch is the outcome of sending some rows. The lists have their numbers.
type batch struct {
	stored, blocked []any
	failed          map[failureKind]*failure
	recovered       bool // a row that had failed is stored
	unfinished      bool // some rows are still ready
}

// failure has rows that failed in the same way, so that one statement can record them.
type failure struct {
	failureKind
	err     error
	firstID string
	seqs    []any
}

type failureKind struct {
	topic    string
	failures int // before this one
	park     bool
	reason   string // if park is set
}

// cutOff reports whether the relay may have no connection to the brokers.
func (b *batch) cutOff() bool {
	for _, g := range b.failed {
		if len(b.stored) == 0 && rocketmq.IsRetryable(g.err) {
			return true
		}
	}
	return false
}

// refused reports whether a message will fail again whatever happens to the cluster, unless its limits are changed.
func refused(err error) bool {
	return errors.Is(err, errDamaged) ||
		(errors.Is(err, rocketmq.ErrInvalidMessage) || errors.Is(err, rocketmq.ErrTooLarge)) && !rocketmq.IsRetryable(err)
}

// lane has the rows of a batch that must be sent in order. A row without a sharding key has its own.
type lane struct {
	rows  []outgoing
	alone bool // a request with several of them was refused

	// Of the last request.
	tried, stored int
	err           error
}

type outgoing struct {
	*row
	m   *rocketmq.Message
	err error // why there is no m
}

// A lane with at least minRun small messages in a row sends them in one request. Shorter ones
// do better by sharing requests with other lanes.
const (
	minRun   = 8
	runBytes = 4096 // larger bodies would lose their compression
)

// send sends rows in waves, with one request of each lane. The producer's own order is not enough: it
// goes on with a key after a message has failed. It does combine the messages of different lanes.
func (f *forwarder) send(ctx context.Context, rows []row) *batch {
	b, began := new(batch), time.Now()
	var lanes []*lane
	byKey := map[int64]*lane{}
	for i := range rows {
		r := &rows[i]
		if r.blocked {
			b.blocked = append(b.blocked, r.seq)
			continue
		}
		l := byKey[r.lane]
		if l == nil {
			l = new(lane)
			lanes = append(lanes, l)
			if r.lane != 0 {
				byKey[r.lane] = l
			}
		}
		l.rows = append(l.rows, r.outgoing())
	}
	pipe, requests := send.Of(f.producer), run.NewGroup(context.Background())
	defer requests.Stop()
	for len(lanes) > 0 {
		var wave sync.WaitGroup
		wave.Add(len(lanes))
		for _, l := range lanes {
			l.start(ctx, pipe, requests, wave.Done)
		}
		wave.Wait()
		left := lanes[:0]
		for _, l := range lanes {
			if b.note(l) {
				left = append(left, l)
			}
		}
		if lanes = left; len(lanes) > 0 && (time.Since(began) > renewAfter || f.stopping.Err() != nil) {
			b.unfinished = true
			break
		}
	}
	return b
}

func (r *row) outgoing() outgoing {
	m, err := decode(r.stored)
	if err == nil && len(r.id) != send.IDLen {
		return outgoing{row: r, err: fmt.Errorf("%w: its id has %d bytes", errDamaged, len(r.id))}
	}
	if err == nil && m.Delay.Kind() == rocketmq.DelayByDuration {
		// It stays a delayed message, because Apache's proxy takes no others for such a topic.
		m.Delay = rocketmq.DelayFor(max(m.Delay.Duration()-time.Duration(max(r.ageMs, 0))*time.Millisecond, time.Millisecond))
	}
	return outgoing{r, m, err}
}

// start begins the next request of the lane, and calls done when it has ended.
func (l *lane) start(ctx context.Context, pipe *send.Pipeline, requests *run.Group, done func()) {
	first := l.rows[0]
	l.tried, l.stored, l.err = 1, 0, first.err
	if first.err != nil {
		done()
		return
	}
	n := 0
	for !l.alone && n < len(l.rows) && l.rows[n].batchable() {
		n++
	}
	if n < minRun {
		pipe.SendAsync(ctx, first.m, send.Options{IDs: []string{first.id}}, func(_ rocketmq.SendResult, err error) {
			if l.err = err; err == nil {
				l.stored = 1
			}
			done()
		})
		return
	}
	msgs, ids := make([]*rocketmq.Message, n), make([]string, n)
	for i, r := range l.rows[:n] {
		msgs[i], ids[i] = r.m, r.id
	}
	requests.Go(func(context.Context) {
		defer done()
		var errs []error
		l.tried = n
		_, errs, l.err = pipe.SendBatch(ctx, msgs, send.Options{IDs: ids})
		for l.err == nil && l.stored < n {
			if errs != nil && errs[l.stored] != nil {
				l.err = errs[l.stored]
			} else {
				l.stored++
			}
		}
	})
}

func (r outgoing) batchable() bool {
	return r.err == nil && len(r.m.Body) < runBytes && send.Combinable(r.m)
}

// note takes the outcome of the last request of l, and reports whether l can go on.
func (b *batch) note(l *lane) bool {
	for _, r := range l.rows[:l.stored] {
		b.stored = append(b.stored, r.seq)
		b.recovered = b.recovered || r.failures > 0
	}
	l.rows = l.rows[l.stored:]
	if l.err == nil {
		return len(l.rows) > 0
	}
	if l.tried > 1 && !rocketmq.IsRetryable(l.err) {
		l.alone = true // to find the message that is at fault
		return true
	}
	r := l.rows[0]
	kind := failureKind{failures: r.failures, park: refused(l.err)}
	if r.m != nil {
		kind.topic = r.m.Topic
	}
	if kind.park {
		kind.reason = l.err.Error()
	}
	if b.failed == nil {
		b.failed = map[failureKind]*failure{}
	}
	if b.failed[kind] == nil {
		b.failed[kind] = &failure{failureKind: kind, err: l.err, firstID: r.id}
	}
	b.failed[kind].seqs = append(b.failed[kind].seqs, r.seq)
	for _, r := range l.rows[1:] {
		b.blocked = append(b.blocked, r.seq)
	}
	return false
}
