// Package tablesync copies the tables of a master to its slave: topics, groups, consumer
// offsets, and how far delayed messages have been delivered. It corresponds to
// SlaveSynchronize of Apache's broker, and the master may be one of Apache's.
//
// A table is either replaced as a whole or left as it is. So a master that fails while
// it answers, or answers with garbage, takes nothing away from the slave.
//
// Offsets that consumers have committed to the slave while they could not reach the master are
// sent to the master (offsets.go).
//
// Apache's slaves copy the tables once a minute at 5.3.3, and every 10 s at 4.9.7.
package tablesync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/server/rounds"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	interval      = 10 * time.Second       // between copies
	retryInterval = time.Second            // after a failure
	logInterval   = 100 * time.Millisecond // between looks at the log
	callTimeout   = 10 * time.Second       // for one response
)

// Table is a table to copy.
type Table struct {
	Name    string // for errors
	Request int32  // the request whose response is the table
	// Optional tables are skipped if the master refuses the request. Masters of 4.9 have no
	// timers and no request modes.
	Optional bool
	// AfterLog is set if the table says what has been done with records of the log. It is
	// applied when the slave has the log up to where the master's log ended after the table
	// was fetched. Otherwise a slave that becomes the master would take messages for
	// delivered whose copies it does not have.
	AfterLog bool
	// Apply replaces the table by that of the master, which depends on the log up to logEnd
	// (0 unless AfterLog). If it returns an error, it has changed nothing.
	Apply func(doc []byte, logEnd int64) error
}

// Config configures a [Syncer]. All fields are required.
type Config struct {
	Clock  clock.Clock
	Logger *slog.Logger
	Tables []Table
	// Call sends a request to the master.
	Call func(ctx context.Context, cmd *wire.Command) (*wire.Frame, error)
	// Ready reports whether the master's log continues the slave's. The tables of another
	// master, such as one that has lost its disk, must not replace those of the slave.
	Ready func(ctx context.Context) bool
	// LogEnd returns the end of the slave's log.
	LogEnd func() int64
	// Offsets has the consumer offsets of the slave.
	Offsets *offsets.Table
	// OnMaster is called when the master has become reachable or unreachable. It must not
	// block.
	OnMaster func()
}

// Syncer copies the tables every 10 s, and when it is asked to. All methods are safe for
// concurrent use, but Start and Stop must not run at the same time.
type Syncer struct {
	cfg         Config
	runner      *rounds.Runner
	immediately atomic.Bool  // Sync was called
	soon        atomic.Bool  // Request was called
	reachable   atomic.Bool  // the master has answered the last request
	copiedTo    atomic.Int64 // see CopiedTo
	succeeded   atomic.Bool  // the last copy
	everCopied  atomic.Bool

	// The fields below belong to the runner's goroutine.
	last     int64      // ms; when the tables were copied
	next     int64      // ms; when that is due again
	held     []response // wait until the log has reached heldEnd
	heldEnd  int64
	complete bool // the last copy, as far as it has been applied
	failing  bool // that was logged
}

// response is a table of the master.
type response struct {
	table *Table
	doc   []byte
}

// New returns a syncer that is stopped.
func New(cfg Config) *Syncer {
	s := &Syncer{cfg: cfg}
	s.runner = rounds.NewRunner(cfg.Clock, s.round)
	return s
}

// Start begins to copy. It does nothing if the syncer is running.
func (s *Syncer) Start() {
	if s.runner.Running() {
		return
	}
	s.last, s.next, s.held, s.failing = 0, 0, nil, false
	s.copiedTo.Store(0)
	s.runner.Start()
}

// Stop stops the syncer and waits for its goroutine. Tables that wait for the log are dropped.
func (s *Syncer) Stop() {
	s.runner.Stop()
	s.reachable.Store(false)
}

// Request requests a copy, at the latest a second after the last one. It does not block.
func (s *Syncer) Request() {
	if !s.soon.Load() && !s.soon.Swap(true) {
		s.runner.Ask()
	}
}

// Disconnected is called when the connection to the master has ended.
func (s *Syncer) Disconnected() {
	s.setReachable(false)
	s.Request()
}

// Sync copies the tables, and returns when that has been done or has failed. Tables that
// wait for the log follow later.
func (s *Syncer) Sync(ctx context.Context) error {
	s.immediately.Store(true)
	return s.runner.Settle(ctx)
}

// Succeeded reports whether the last copy has succeeded.
func (s *Syncer) Succeeded() bool { return s.succeeded.Load() }

// MasterReachable reports whether the master has answered the last request.
func (s *Syncer) MasterReachable() bool { return s.reachable.Load() }

// CopiedTo returns where the slave's log ended before the tables were copied the last time; 0 if
// they have not been copied since the start. Topics of earlier records that the tables do not have
// were deleted.
func (s *Syncer) CopiedTo() int64 { return s.copiedTo.Load() }

// EverCopied reports whether the tables have been copied since the broker was started.
func (s *Syncer) EverCopied() bool { return s.everCopied.Load() }

// round copies the tables if it is time, and applies those that have waited for the log.
func (s *Syncer) round(ctx context.Context) (next int64) {
	if s.soon.Swap(false) {
		s.next = min(s.next, s.last+retryInterval.Milliseconds())
	}
	if s.immediately.Swap(false) || s.now() >= s.next {
		pause := interval
		if s.complete = s.copy(ctx); !s.complete {
			pause = retryInterval
		}
		s.succeeded.Store(s.complete)
		s.last = s.now()
		s.next = s.last + pause.Milliseconds()
	}
	if s.held != nil {
		if s.cfg.LogEnd() < s.heldEnd {
			return min(s.next, s.now()+logInterval.Milliseconds())
		}
		s.complete = s.applyHeld(ctx) && s.complete
	}
	if s.complete && s.failing {
		s.failing = false
		s.cfg.Logger.Info("tables are copied from the master again")
	}
	return s.next
}

func (s *Syncer) now() int64 { return s.cfg.Clock.Now().UnixMilli() }

// check reports whether there was no error. It logs the first of several.
func (s *Syncer) check(ctx context.Context, err error) bool {
	if err != nil && !s.failing && ctx.Err() == nil {
		s.failing = true
		s.cfg.Logger.Warn("not all tables could be copied from the master; trying again", "err", err)
	}
	return err == nil
}

// copy fetches all tables and applies those that need not wait for the log. It reports whether
// it could copy all.
func (s *Syncer) copy(ctx context.Context) bool {
	if !s.cfg.Ready(ctx) {
		s.setReachable(false)
		return false
	}
	err := s.returnOffsets(ctx)
	if err == nil {
		err = s.copyTables(ctx)
	}
	return s.check(ctx, err)
}

func (s *Syncer) copyTables(ctx context.Context) error {
	logEnd := s.cfg.LogEnd()
	var errs []error
	var held []response
	for i := range s.cfg.Tables {
		t := &s.cfg.Tables[i]
		if t.AfterLog && s.held != nil {
			continue // otherwise a slave that is far behind would never apply one
		}
		doc, err := s.fetch(ctx, t)
		switch r := (response{t, doc}); {
		case err != nil && !s.MasterReachable():
			return err
		case err != nil:
			errs = append(errs, err)
		case doc == nil: // the master does not have it
		case t.AfterLog:
			held = append(held, r)
		default:
			errs = append(errs, r.apply(0))
		}
	}
	if held != nil {
		end, err := s.masterEnd(ctx)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		s.held, s.heldEnd = held, end
	}
	err := errors.Join(errs...)
	if err == nil {
		s.copiedTo.Store(logEnd)
		s.everCopied.Store(true)
	}
	return err
}

// applyHeld applies the tables that have waited for the log.
func (s *Syncer) applyHeld(ctx context.Context) bool {
	var errs []error
	for _, r := range s.held {
		errs = append(errs, r.apply(s.heldEnd))
	}
	s.held = nil
	return s.check(ctx, errors.Join(errs...))
}

func (r *response) apply(logEnd int64) error {
	if err := r.table.Apply(r.doc, logEnd); err != nil {
		return fmt.Errorf("%s of the master: %w", r.table.Name, err)
	}
	return nil
}
