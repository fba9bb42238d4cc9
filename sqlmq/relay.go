package sqlmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/producer"
)

// Relay sends the messages of the outbox, and deletes them when a broker has stored them. All
// methods are safe for concurrent use.
//
// Run one in each process that adds messages. Relays take turns: one that finds messages takes a
// lease, and returns it when it is idle or reaches no broker. If it dies or hangs, another one takes
// over after 5 s. Messages may then be sent twice, with the same id.
//
// # Order
//
// Of two messages with the same topic and sharding key, the second is not sent before a broker has
// stored the first, if both were added in one transaction, or if the first was committed before the
// second was added. Transactions that overlap have no order, so lock the row that the key stands
// for before [Store.Add]. A duplicate may arrive after later messages; an [Inbox] skips it. Delays
// and added queues affect the order as for any producer.
//
// While a broker is down, the messages of its keys wait. Relays record the queues of each topic in the database, so
// that also holds for one that starts during the outage.
//
// # Timers
//
// If the table of timers exists, a relay also moves the timers that are due to the outbox, in the order of their times. Without
// [WithTimers], it looks for that table at its start and every 40 poll intervals, but at least once a minute. The move has a lease of its own.
//
// # Failures
//
// A message that is refused as invalid or too large is parked: it is logged, counted by
// [Relay.Health], and kept until [Store.RetryAll] or [Store.DiscardAll]. All other failures, such as outages,
// missing topics and missing permissions, are retried without limit, after up to 10 s. In both
// cases, only later messages with the same topic and sharding key are held back.
//
// The messages of a topic or broker that fails or is slow are set aside after 200 ms, and it gets only
// as many at a time as it has lately taken. Until a large backlog is set aside, other messages wait for
// the time that the database takes to read past it.
type Relay struct {
	store    *Store
	poll     time.Duration
	producer *producer.Producer
	once     *producer.Producer // makes one attempt, which has the whole timeout; see window.late
	release  func()

	stopping context.Context // ends when no further batch may begin
	stop     context.CancelFunc
	work     *run.Group // is cancelled when the last batch is given up
	started  atomic.Bool
	closing  run.Once

	ready    chan struct{} // is closed when the tables have been checked
	startErr error

	spans    spans
	counting atomic.Pointer[time.Time] // since when a query for measured has been running
	measured atomic.Pointer[RelayHealth]
	failure  atomic.Pointer[error]

	timerFailure atomic.Pointer[error]
	// noTimersUntil is until when the mover expects no timer to be due. Until then, no overdue timers are counted.
	noTimersUntil atomic.Pointer[time.Time]
}

// RelayOption configures a [Relay].
type RelayOption func(*relayConfig)

type relayConfig struct {
	poll     time.Duration
	producer []producer.Option
}

// WithPollInterval sets how often an idle relay looks for messages that it was not told about: every
// 250 ms by default, at least once an hour. It checks for timers every 750 ms, but at least every three intervals and at most once
// an interval. That can delay a timer which another store has scheduled and which is due before the next check.
func WithPollInterval(d time.Duration) RelayOption { return func(c *relayConfig) { c.poll = d } }

// WithProducer sets options of the producer that sends the messages: timeouts, compression, the
// queue selector and so on. Raise [producer.WithTimeout] if brokers can need more than 3 s to answer, or
// their messages are stored again and again. Middleware is an error here, because it would not get
// the context of [Store.Add]; use [WithMiddleware].
func WithProducer(opts ...producer.Option) RelayOption {
	return func(c *relayConfig) { c.producer = append(c.producer, opts...) }
}

// drainTimeout is how long a relay that stops waits for its last batch.
const drainTimeout = 10 * time.Second

// NewRelay returns a relay for the outbox of s. It does no I/O; [Relay.Run] does. Closing the client
// of s closes the relay. All invalid options are reported together as [rocketmq.ErrInvalidOption].
func NewRelay(s *Store, opts ...RelayOption) (*Relay, error) {
	cfg := relayConfig{poll: 250 * time.Millisecond}
	apply(&cfg, opts)
	var bad faults
	if err := clock.CheckUnit(cfg.poll); err != nil {
		bad.add("WithPollInterval: %w", err)
	} else if cfg.poll <= 0 || cfg.poll > time.Hour {
		bad.add("WithPollInterval: %v is not between 1ms and 1h", cfg.poll)
	}
	if s == nil {
		return nil, append(bad, errNoStore).err()
	}
	// Each destination has its own window. In a common one, a dead broker would leave no room for others.
	options := append([]producer.Option{producer.WithMaxInFlight(1 << 16), producer.WithMaxInFlightBytes(1 << 30)}, cfg.producer...)
	options = append(options, send.Forwarding[producer.Option]())
	p, err := producer.New(s.client, options...)
	if err != nil {
		return nil, errors.Join(bad.err(), err)
	}
	if send.Of(p).HasMiddleware() {
		bad.add("WithProducer: pass middleware to sqlmq.WithMiddleware, so that it gets the context of Add")
	}
	if err := bad.err(); err != nil {
		return nil, errors.Join(err, p.Close(context.Background()))
	}
	once, err := producer.New(s.client, append(options, producer.WithRetries(0))...)
	if err != nil {
		return nil, errors.Join(err, p.Close(context.Background()))
	}
	r := &Relay{store: s, poll: cfg.poll, producer: p, once: once, work: run.NewGroup(context.Background()), ready: make(chan struct{})}
	r.stopping, r.stop = context.WithCancel(context.Background())
	if r.release, err = s.handle.Adopt(r.end, drainTimeout); err != nil {
		return nil, errors.Join(fmt.Errorf("sqlmq: %w", err), r.end(context.Background()))
	}
	return r, nil
}

// Run sends messages until ctx ends or the relay is closed. It then finishes its batch, for up to
// 10 s, and returns like [Relay.Close]. Messages that are left stay in the outbox.
//
// As a part of a [consumer.Combined], it starts when the consumers are ready.
//
// Run fails with [ErrSchema] if the tables are unusable when it starts, as
// [Store.CheckTables] does, but without [WithTimers] it starts without the rights to insert. It then sends no timers and records no queues. All other failures of the
// database and the brokers are logged and retried. It can be called once.
func (r *Relay) Run(ctx context.Context) error {
	if r.started.Swap(true) {
		return errors.New("sqlmq: Run was called before")
	}
	remove := r.store.handle.Runtime.AddRelay(runningRelay{r})
	defer remove()
	if r.stopping.Err() != nil || !r.work.Go(r.serve) {
		return rocketmq.ErrClosed
	}
	select {
	case <-ctx.Done():
	case <-r.stopping.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	err := r.Close(ctx)
	select {
	case <-r.ready:
		return cmp.Or(r.startErr, err)
	default:
		return err
	}
}

// Ready waits until [Relay.Run] has reached the database and checked its tables. The error is
// [ErrSchema], [rocketmq.ErrClosed] or that of ctx.
func (r *Relay) Ready(ctx context.Context) error {
	select {
	case <-r.ready:
	case <-r.stopping.Done():
	case <-ctx.Done():
		return errors.Join(ctx.Err(), r.Health().Err)
	}
	select {
	case <-r.ready:
		if r.startErr != nil || r.stopping.Err() == nil {
			return r.startErr
		}
	default:
	}
	return rocketmq.ErrClosed
}

// Close stops the relay and waits for its batch, at most for 10 s. If ctx ends first, it gives the
// batch up and returns an error; those messages are sent again later. A ctx that has already ended is
// ignored. The database must stay open until Close has returned. All calls return the same error.
func (r *Relay) Close(ctx context.Context) error {
	defer r.release()
	return r.end(ctx)
}

func (r *Relay) end(ctx context.Context) error {
	ctx, cancel := run.Closing(ctx, drainTimeout)
	defer cancel()
	return r.closing.Do(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, drainTimeout)
		defer cancel()
		r.stop()
		err := r.work.WaitContext(ctx)
		r.work.Cancel(rocketmq.ErrClosed)
		if err != nil {
			r.store.handle.AfterClose(r.work.Wait) // the client also closes the producers
			return fmt.Errorf("sqlmq: the relay has not finished its batch: %w", err)
		}
		return errors.Join(r.producer.Close(ctx), r.once.Close(ctx))
	})
}

func (r *Relay) serve(ctx context.Context) {
	for {
		limited, cancel := context.WithTimeout(r.stopping, statementTimeout)
		err := r.store.checkForRelay(limited)
		cancel()
		if err == nil || errors.Is(err, ErrSchema) {
			r.startErr = err
			r.failure.Store(&err)
			break
		}
		if r.stopping.Err() == nil {
			r.noteFailure(&r.failure, err)
		}
		if !r.pause(min(r.poll, time.Second)) {
			return
		}
	}
	events, stop := r.store.relays.listen()
	defer stop()
	close(r.ready)
	if r.startErr != nil {
		r.stop()
		return
	}
	r.work.Go(func(context.Context) { r.measureLoop() })
	r.work.Go(func(context.Context) { r.watch(events[timerSoon]) })
	newForwarder(ctx, r).loop(ctx, events)
}

// pause waits, and reports whether the relay is still running.
func (r *Relay) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-r.stopping.Done():
		return false
	}
}

// noteFailure records why the relay cannot use the database, or nil if it can.
func (r *Relay) noteFailure(last *atomic.Pointer[error], err error) {
	before := last.Swap(&err)
	if err != nil {
		r.store.log.Warn("the relay cannot use the database, trying again", "err", err)
	} else if before != nil && *before != nil {
		r.store.log.Info("the relay can use the database again")
	}
}
