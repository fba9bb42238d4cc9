package msgtrace

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// Role says whether the traces are those of a producer or a consumer. It is part of the
// name of the producer group that sends them.
type Role string

// The roles.
const (
	Produce Role = "PRODUCE"
	Consume Role = "CONSUME"
)

// Config configures a [Tracer].
type Config struct {
	Handle *bridge.Handle
	Group  string // the producer's or consumer's
	Role   Role
}

// Tracer sends trace records in the background. It is safe for concurrent use.
type Tracer struct {
	topic, group, host string
	sender             map[string]string // the properties of trace messages
	newID              func(dst []byte, now time.Time) []byte

	pipe  pipeline
	log   *slog.Logger
	queue queue

	start      sync.Once
	goroutines *run.Group
	closing    chan struct{}
	closed     run.Once
	unhurried  context.Context // ends when a caller of Close cannot wait any longer
	hurry      context.CancelFunc

	failing atomic.Bool // the last message could not be sent

	// Used by run only.
	batch    []entry
	backoff  *retry.Backoff
	paused   time.Time // when it was last in use
	logged   int64     // dropped traces that are logged
	loggedAt time.Time
}

// pipeline has the methods of [send.Pipeline] that a Tracer uses.
type pipeline interface {
	Send(ctx context.Context, m *rocketmq.Message, o send.Options) (rocketmq.SendResult, error)
	SendAsync(ctx context.Context, m *rocketmq.Message, o send.Options, done func(rocketmq.SendResult, error))
	Close(ctx context.Context) error
}

const (
	flushEvery = 5 * time.Second // maximum delay of a record
	closeLimit = 5 * time.Second // maximum duration of Close
	logEvery   = time.Minute     // minimum interval between log lines about dropped records

	sendTotal   = 3 * time.Second
	sendAttempt = time.Second
	sendRetries = 2
	inFlight    = 32 // messages
	inFlightMax = 4 << 20
)

// New returns a tracer for a client with a trace topic. It does no I/O and starts no goroutine before the first record.
func New(cfg Config) *Tracer {
	h := *cfg.Handle
	h.Hooks = nil // they are for messages of the application
	return newTracer(cfg, send.New(send.Config{
		Handle: &h, Group: groupOf(cfg.Group, cfg.Role),
		Total: sendTotal, Attempt: sendAttempt, Retries: sendRetries,
		WeakAck: true, Messages: inFlight, Bytes: inFlightMax,
	}))
}

func newTracer(cfg Config, pipe pipeline) *Tracer {
	host, _, _ := strings.Cut(cfg.Handle.Runtime.ClientID(), "@")
	t := &Tracer{
		topic: cfg.Handle.Trace, group: cfg.Group, host: host, newID: cfg.Handle.Runtime.AppendID,
		sender:     map[string]string{propClient: cfg.Handle.Runtime.ClientID()},
		pipe:       pipe,
		log:        cfg.Handle.Logger.With("group", cfg.Group, "topic", cfg.Handle.Trace),
		goroutines: run.NewGroup(context.Background()),
		closing:    make(chan struct{}),
		backoff:    retry.Policy{Min: time.Second, Max: 30 * time.Second}.New(),
	}
	t.unhurried, t.hurry = context.WithCancel(context.Background())
	t.queue.init()
	return t
}

// cloudPrefix is a trace topic to which the region of the brokers is added, as with Java's AccessChannel.CLOUD.
const cloudPrefix = "rmq_sys_TRACE_DATA_"

// holdsTraces reports whether the messages of a topic are traces, which are not traced again.
func (t *Tracer) holdsTraces(topic string) bool {
	return topic == t.topic
}

// groupOf returns the name of the producer group that sends the traces. Java clients
// number the tracers of a process. Here all tracers of a client share a group.
func groupOf(group string, r Role) string {
	return "_INNER_TRACE_PRODUCER-" + group + "-" + string(r) + "-1"
}

// Dropped returns how many entries were dropped, because the queue was full, sending
// failed, or Close ran out of time.
func (t *Tracer) Dropped() int64 { return t.queue.lost() }

// put adds an entry to the queue. It never blocks. An entry larger than [maxBody] is
// dropped, so the caller must split it.
func (t *Tracer) put(e entry) {
	t.queue.put(e)
	t.start.Do(func() { t.goroutines.Go(t.run) })
}

// Close sends the remaining records. It waits up to 5 s, or until ctx ends, and drops
// the rest. Later records are dropped, too. Dropped records are logged, but are not an
// error for the application. Further calls wait for the first; when the context of one
// of them ends, the rest is dropped as well.
func (t *Tracer) Close(ctx context.Context) {
	stop := context.AfterFunc(ctx, t.hurry)
	defer stop()
	_ = t.closed.Do(context.WithoutCancel(ctx), func() error {
		t.end()
		return nil
	})
}

func (t *Tracer) end() {
	defer t.hurry()
	ctx, cancel := context.WithTimeout(t.unhurried, closeLimit)
	defer cancel()
	t.queue.close()
	close(t.closing)
	t.start.Do(func() {}) // do not start run any more
	err := t.goroutines.WaitContext(ctx)
	if err != nil {
		t.goroutines.Cancel(nil)
	}
	err = errors.Join(err, t.pipe.Close(ctx))
	t.goroutines.Cancel(nil)
	t.queue.discard()
	if n := t.queue.missing(); n > 0 || err != nil {
		t.log.Warn("some message traces were not sent before the producer or consumer was closed", "dropped", n, "err", err)
	}
}

// run sends full messages immediately, and others after flushEvery.
func (t *Tracer) run(ctx context.Context) {
	timer := time.NewTimer(flushEvery)
	defer timer.Stop()
	var due <-chan time.Time // nil if the queue is empty
	for {
		select {
		case <-t.queue.ready:
			if due == nil {
				timer.Reset(flushEvery)
				due = timer.C
			}
			t.flush(ctx, false)
			if t.queue.empty() {
				due = nil
			}
		case <-due:
			due = nil
			t.flush(ctx, true)
		case <-t.closing:
			t.flush(ctx, true)
			return
		case <-ctx.Done():
			return
		}
	}
}

// flush sends the entries that fill messages, or all of them. If the tracer is being
// closed, it stops at the first failure.
func (t *Tracer) flush(ctx context.Context, all bool) {
	for {
		t.batch = t.queue.nextBatch(t.batch[:0], all)
		if len(t.batch) == 0 {
			t.logDropped()
			return
		}
		if !t.deliver(ctx, t.batch) && t.ending(ctx) {
			return
		}
	}
}

func (t *Tracer) ending(ctx context.Context) bool {
	select {
	case <-t.closing:
		return true
	case <-ctx.Done():
		return true
	default:
		return false
	}
}

// deliver sends one message. It returns false if that failed. Normally it does not wait
// for the answer. After a failure it sends one message at a time, with growing pauses,
// until one succeeds.
func (t *Tracer) deliver(ctx context.Context, batch []entry) bool {
	n := len(batch)
	m := message(t.topic, batch)
	if t.topic == cloudPrefix { // each kind of entry begins with its type, the time and the region
		if fields := bytes.SplitN(m.Body, []byte{1}, 4); len(fields) == 4 {
			m.Topic += cmp.Or(string(fields[2]), defaultRegion)
		}
	}
	m.Properties = t.sender
	clear(batch)
	if !t.failing.Load() {
		t.pipe.SendAsync(ctx, m, send.Options{}, func(_ rocketmq.SendResult, err error) { t.noteOutcome(n, err) })
		return true
	}
	t.pause(ctx)
	if _, err := t.pipe.Send(ctx, m, send.Options{}); err != nil {
		t.queue.noteLost(n)
		return false
	}
	t.queue.noteSent(n)
	t.failing.Store(false)
	t.logged = t.Dropped()
	t.log.Info("message traces can be sent again", "dropped", t.logged)
	return true
}

// noteOutcome records the outcome of an asynchronous send.
func (t *Tracer) noteOutcome(n int, err error) {
	if err == nil {
		t.queue.noteSent(n)
		return
	}
	t.queue.noteLost(n)
	if t.failing.CompareAndSwap(false, true) && t.goroutines.Context().Err() == nil {
		t.log.Warn("message traces cannot be sent and are dropped", "err", err)
	}
}

// pause waits before the next attempt. The pauses grow.
func (t *Tracer) pause(ctx context.Context) {
	if time.Since(t.paused) > time.Minute {
		t.backoff.Reset() // the last failure was long ago
	}
	timer := time.NewTimer(t.backoff.Next())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.closing:
	case <-ctx.Done():
	}
	t.paused = time.Now()
}

// logDropped logs how many entries were dropped because the queue was full. Entries
// that are lost while sending fails are logged when it works again.
func (t *Tracer) logDropped() {
	n := t.Dropped()
	if n == t.logged || t.failing.Load() || !t.loggedAt.IsZero() && time.Since(t.loggedAt) < logEvery {
		return
	}
	t.log.Warn("too many message traces, dropping some", "dropped", n-t.logged)
	t.logged, t.loggedAt = n, time.Now()
}

// message combines entries into a message with all of their keys. Keys for which there
// is no room are only in the records.
func message(topic string, batch []entry) *rocketmq.Message {
	body := 0
	for i := range batch {
		body += batch[i].body
	}
	m := &rocketmq.Message{Topic: topic, Body: make([]byte, 0, body)}
	seen := make(map[string]struct{}, 2*len(batch))
	size := 0
	for i := range batch {
		m.Body = append(m.Body, batch[i].records()...)
		for k := range strings.SplitSeq(string(batch[i].keys()), " ") {
			if _, ok := seen[k]; ok || k == "" || size+len(k)+1 > maxKeys {
				continue
			}
			seen[k] = struct{}{}
			size += len(k) + 1
			m.Keys = append(m.Keys, k)
		}
	}
	return m
}
