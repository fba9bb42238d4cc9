// Package trans manages the transactions of a broker (TransactionalMessageService of
// Apache's broker).
//
// A message sent in a transaction is stored as a half message in the half topic, which
// has no consumers (half.go). The producer decides with END_TRANSACTION (end.go). To
// commit, the broker stores the message in its destination. After a commit or a rollback
// an op record marks the half message as decided (oprecord.go). If a decision takes too
// long, the broker asks a producer of the group (check.go). All state is in the log: the
// undecided transactions are those of the half queue that the op queue does not list. A
// broker that starts reads them from there (load.go).
//
// The undecided transactions are kept in memory, in one table (table.go). One goroutine
// reads new half messages, asks producers and copies old half messages. Decisions are
// made on the goroutines of their requests.
package trans

import (
	"context"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/server/rounds"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Group is the consumer group whose offsets say up to where all half messages are decided,
// and which op records are no longer needed.
const Group = wire.SystemGroupPrefix + "TRANS"

// Config configures a [Service]. Its functions are called without locks.
type Config struct {
	Clock   clock.Clock
	Log     *slog.Logger
	Store   *store.Store
	Host    netip.AddrPort // of this broker
	Offsets *offsets.Table

	Timeout  time.Duration // transactionTimeOut: the age at which a producer is asked first
	Interval time.Duration // transactionCheckInterval: the time between two questions
	Max      int32         // transactionCheckMax: how many answers may say that the outcome is not known yet
	Reserved time.Duration // fileReservedTime: the age at which a transaction is given up in any case

	// OpInterval and OpSize say for how long and up to how many bytes op records are
	// collected (transactionOpBatchInterval, transactionOpMsgMaxSize). Without an
	// interval each is written at once, and the transaction is decided only then.
	OpInterval time.Duration
	OpSize     int

	// Put stores a message, as store.Put does.
	Put func(m *store.Message, w store.Waiter) (store.PutResult, bool)
	// Park changes a committed message with a delay into the one that is stored until it
	// is due.
	Park func(m *store.Message)
	// Producers lists the producers of a group that can be asked about a topic, always in
	// the same order. They are compared, see [Service.Gone].
	Producers func(group string, topic []byte) []any
	// Ask sends a question to a producer. It does not block. It returns false if the
	// producer cannot be asked now.
	Ask func(producer any, q *Question) bool
	// GiveUp creates the topic of transactions that are given up, if it is missing.
	GiveUp func()
	// Ended is called once for each transaction that a producer has decided. It does not block.
	Ended func(topic []byte, committed bool, age time.Duration)
}

// Service manages the transactions of one broker. All methods are safe for concurrent use,
// but Start and Stop must not run at the same time.
type Service struct {
	cfg   Config
	store *store.Store
	sent  atomic.Int64 // questions

	runner    *rounds.Runner
	inherited bool // the goroutine's own: there are transactions from before the start

	table
	extra    []func() // see inRound; guarded by mu
	batch    opBatch
	progress progress
}

// New returns a service that is stopped.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, store: cfg.Store}
	s.runner = rounds.NewRunner(cfg.Clock, s.round)
	s.free.L = &s.mu
	s.reset()
	return s
}

// Start reads the undecided transactions from the log and begins to check them. A
// service that was stopped can be started again; while it is stopped no requests may be
// handled.
func (s *Service) Start(ctx context.Context) error {
	if s.runner.Running() {
		return nil
	}
	if err := s.load(ctx); err != nil {
		return err
	}
	s.inherited = len(s.byOffset) > 0
	s.runner.Start()
	return nil
}

// Stop ends the service. With flush it also finishes the requests under way, whose
// records may still wait for the disk, and writes the op records that are collected, as
// long as the store accepts them.
func (s *Service) Stop(flush bool) {
	if s.runner.Stop() && flush {
		s.awaitEndings()
		s.writeBatch(true)
		s.advance()
	}
}

// Arrived is called for each record that can be read from the half topic. It does not
// block.
func (s *Service) Arrived() { s.runner.Ask() }

// Joined is called when a producer joins a group, and for each of its heartbeats.
// Questions that were due while the group had no producer are asked at once.
func (s *Service) Joined(group string) {
	s.mu.Lock()
	g := s.groups[group]
	if g == nil || g.waiting == 0 {
		s.mu.Unlock()
		return
	}
	now := s.now()
	for _, e := range s.byOffset {
		if e.group == g && e.waiting {
			s.setWaiting(e, false)
			s.setDue(e, now)
		}
	}
	s.mu.Unlock()
	s.runner.Ask()
}

// Gone is called when a producer has disconnected: it will not answer.
func (s *Service) Gone(producer any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.groups {
		delete(g.silent, producer)
	}
	if s.asked == 0 {
		return
	}
	for _, e := range s.byOffset {
		if e.asked == producer {
			s.noteAnswered(e)
		}
	}
}

// Settle blocks until everything that was stored before has been read, and all questions
// that are due have been sent.
func (s *Service) Settle(ctx context.Context) error { return s.runner.Settle(ctx) }

// CheckNow asks about all undecided transactions, even if they are not due, and returns
// how many questions were sent.
func (s *Service) CheckNow(ctx context.Context) (int, error) {
	if err := s.Settle(ctx); err != nil {
		return 0, err
	}
	before := s.sent.Load()
	s.mu.Lock()
	now := s.now()
	for _, e := range s.byOffset {
		s.setDue(e, min(e.due, now))
	}
	s.mu.Unlock()
	err := s.Settle(ctx)
	return int(s.sent.Load() - before), err
}

// NextCheck returns when the next transaction is due; false if there is none. It is exact
// after [Service.Settle].
func (s *Service) NextCheck() (time.Time, bool) {
	at := s.nextCheck()
	return time.UnixMilli(at), at != 0
}

// Undecided returns how many transactions are undecided. It is exact after
// [Service.Settle].
func (s *Service) Undecided() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byOffset)
}

// Checkable is like [Service.Undecided], for the transactions that have a producer to ask. A producer
// that has not responded to a check does not count.
func (s *Service) Checkable() (n int) {
	type origin struct {
		group *group
		topic string
	}
	counts := map[origin]int{}
	s.mu.Lock()
	for _, e := range s.byOffset {
		counts[origin{e.group, e.topic.Value()}]++
	}
	s.mu.Unlock()
	for o, count := range counts {
		producers := s.cfg.Producers(o.group.name, []byte(o.topic))
		s.mu.Lock()
		for _, p := range producers {
			if _, silent := o.group.silent[p]; !silent {
				n += count
				break
			}
		}
		s.mu.Unlock()
	}
	return n
}

// UndecidedByTopic is like [Service.Undecided] for each topic.
func (s *Service) UndecidedByTopic() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]int64{}
	for _, e := range s.byOffset {
		counts[e.topic.Value()]++
	}
	return counts
}

// AwaitAnswers blocks until the producers have answered all questions, which they need not
// do.
func (s *Service) AwaitAnswers(ctx context.Context) error {
	s.mu.Lock()
	if s.asked == 0 {
		s.mu.Unlock()
		return nil
	}
	if s.allAnswered == nil {
		s.allAnswered = make(chan struct{})
	}
	quiet := s.allAnswered
	s.mu.Unlock()
	select {
	case <-quiet:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s *Service) now() int64 { return s.cfg.Clock.Now().UnixMilli() }

// round is one round of the service's goroutine.
func (s *Service) round(ctx context.Context) (next int64) {
	if s.inherited {
		// What the log says about the outcome of transactions from before the start is
		// found through the index.
		if s.store.WaitIndexed(ctx) != nil {
			return 0
		}
		s.inherited = false
	}
	s.mu.Lock()
	extra := s.extra // before the half messages are read, so that it finds those of its callers
	s.extra = nil
	s.mu.Unlock()
	s.readHalves()
	for _, f := range extra {
		f()
	}
	s.writeBatch(false)
	s.checkDue(ctx)
	s.copyForward(ctx)
	s.advance()
	next = s.nextCheck()
	if at := s.batch.due(); at != 0 && (next == 0 || at < next) {
		next = at
	}
	return next
}

// nextCheck returns when the next transaction is due in ms, 0 if there is none.
func (s *Service) nextCheck() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.due.Len() == 0 {
		return 0
	}
	return s.due.First().due
}
