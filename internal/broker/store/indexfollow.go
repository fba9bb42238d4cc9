package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store/index"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	indexRetryInterval       = time.Second // between attempts
	rejectAfterIndexAttempts = 3           // failed attempts until new messages are rejected, as in Apache
	maxFinalCatchUp          = 64 << 10    // bytes that may be indexed while dispatching is paused
)

// indexer updates the key index. Usually it adds each record when the record is
// dispatched. If that would take too long (a file has to be created, the disk is
// full, the store was just opened), the index falls behind: follow ignores records,
// and the indexer's own goroutine reads the log until it has caught up with the
// dispatcher. So the index never delays appenders or consumers.
type indexer struct {
	index    *index.Index
	log      *commitLog
	dispatch *dispatcher
	clock    clock.Clock
	logger   *slog.Logger
	enabled  bool // false: existing files are queried and cleaned, but not written

	// behind is true while the indexer's goroutine writes the index, and false while
	// the dispatcher does. It only changes while the dispatcher's owner lock is held.
	behind  atomic.Bool
	indexed atomic.Int64 // while behind: log position up to which everything is indexed
	failure atomic.Pointer[error]
	kick    chan struct{}
	rec     wire.Record // owned by the goroutine

	mu       sync.Mutex // guards caught
	caughtUp chan struct{}
}

// openIndex opens the index without changing it.
func (s *Store) openIndex() error {
	cfg := &s.cfg
	x, err := index.Open(index.Config{
		FS: cfg.FS, Dir: filepath.Join(cfg.Dir, "index"), Slots: cfg.IndexSlots, Entries: cfg.IndexEntries,
		Clock: cfg.Clock, Logger: cfg.Logger,
	})
	if err != nil {
		return err
	}
	s.indexer = &indexer{
		index: x, log: s.log, clock: cfg.Clock, logger: cfg.Logger, enabled: !cfg.NoIndex,
		kick: make(chan struct{}, 1), caughtUp: make(chan struct{}),
	}
	s.indexer.behind.Store(s.indexer.enabled) // until recoverIndex has checked
	return nil
}

// recoverIndex checks the index against the recovered log. Records that are not
// indexed yet are added later by the indexer's goroutine. From here on the
// checkpoint does not cover files that may still change.
func (s *Store) recoverIndex(aborted bool) error {
	x := s.indexer
	begin, end := s.log.begin(), s.log.visible.Load()
	err := x.index.Recover(aborted, s.checkpoint.get(cpIndex), func(phy int64) bool {
		if phy < begin {
			return true // removed by the cleaner
		}
		f, b := s.log.acquire(phy)
		if f == nil {
			return false
		}
		defer f.Release()
		what, _, _ := scan(b, phy, false, &x.rec)
		return what == foundRecord
	})
	if err != nil {
		return err
	}
	at, newest, _ := x.index.End()
	covered := x.index.FlushedTime()
	if aborted { // everything that is left was covered
		covered = min(max(0, newest), s.checkpoint.get(cpIndex))
	}
	if covered != s.checkpoint.get(cpIndex) {
		s.checkpoint.set(cpIndex, covered)
		if err := s.checkpoint.flush(); err != nil {
			return err
		}
	}
	x.indexed.Store(min(max(begin, at), end))
	x.behind.Store(x.enabled && x.indexed.Load() < s.dispatch.dispatched.Load())
	return nil
}

// follow implements follower.
func (x *indexer) follow(series []record) (int, error) {
	if x.behind.Load() || !x.enabled {
		return len(series), nil
	}
	for i := range series {
		if r := &series[i]; x.index.Add(&r.Record, r.id, r.keys) != nil {
			x.indexed.Store(r.PhyOffset)
			x.behind.Store(true)
			select {
			case x.kick <- struct{}{}:
			default:
			}
			return len(series), nil // the index belongs to the goroutine now
		}
	}
	x.index.Commit()
	return len(series), nil
}

// clean implements cleaner.
func (x *indexer) clean(begin int64) error {
	n, err := x.index.Clean(begin)
	if n > 0 {
		x.logger.Info("removed index files", "files", n, "log_begin", begin)
	}
	return err
}

// run is the indexer's goroutine.
func (x *indexer) run(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		if err := x.catchUp(ctx); err != nil {
			failures++
			x.retryLater(ctx, err, failures)
			continue
		}
		if failures > 0 {
			failures = 0
			x.failure.Store(nil)
			x.logger.Info("the key index is being updated again")
		}
		select {
		case <-ctx.Done():
		case <-x.kick:
		}
	}
}

// retryLater waits before the next attempt.
func (x *indexer) retryLater(ctx context.Context, err error, failures int) {
	if failures == 1 || failures%rejectAfterIndexAttempts == 0 {
		x.logger.Error("cannot update the key index; trying again", "err", err, "attempt", failures, "phy", x.indexed.Load())
	}
	if failures >= rejectAfterIndexAttempts {
		x.failure.Store(&err)
	}
	clock.Sleep(ctx, x.clock, indexRetryInterval)
}

// catchUp indexes everything that has been dispatched, and then lets the dispatcher
// update the index again.
func (x *indexer) catchUp(ctx context.Context) error {
	for x.behind.Load() && ctx.Err() == nil {
		if err := x.advance(ctx, x.dispatch.dispatched.Load(), true); err != nil {
			return err
		}
		x.dispatch.whileIdle(func() {
			end := x.dispatch.dispatched.Load()
			if end-x.indexed.Load() <= maxFinalCatchUp {
				_ = x.advance(ctx, end, false) // an error means that the rest takes longer
			}
			x.behind.Store(x.indexed.Load() < end)
		})
	}
	if !x.behind.Load() {
		x.mu.Lock()
		close(x.caughtUp)
		x.caughtUp = make(chan struct{})
		x.mu.Unlock()
	}
	return nil
}

// advance indexes the records from pos to log position end, which must be at a
// record boundary. With mayBlock it creates files and allocates space when
// necessary, without it stops there.
func (x *indexer) advance(ctx context.Context, end int64, mayBlock bool) error {
	for {
		pos := x.indexed.Load()
		if pos >= end || ctx.Err() != nil {
			return nil
		}
		if b := x.log.begin(); pos < b {
			x.indexed.Store(b)
			continue
		}
		f, b := x.log.acquire(pos)
		if f == nil {
			return nil // closed, or removed just now
		}
		err := x.addAll(ctx, b[:min(int64(len(b)), end-pos)], pos, f.End(), mayBlock)
		f.Release()
		if err != nil {
			return err
		}
	}
}

// addAll indexes the records in b, which starts at log position pos in a file that
// ends at fileEnd. Like the dispatcher it skips damaged parts.
func (x *indexer) addAll(ctx context.Context, b []byte, pos, fileEnd int64, mayBlock bool) error {
	for len(b) > 0 && ctx.Err() == nil {
		what, n, reason := scan(b, pos, false, &x.rec)
		if what == foundFiller {
			x.indexed.Store(fileEnd)
			return nil
		}
		if what == foundEnd {
			n = x.log.skipDamage(b, pos, fileEnd-pos, reason)
		}
		for what == foundRecord {
			err := x.index.Put(&x.rec)
			if err == nil {
				break
			}
			if !mayBlock || !errors.Is(err, index.ErrNotReady) {
				return err
			}
			if err := x.index.Prepare(); err != nil {
				return err
			}
		}
		b, pos = b[n:], pos+n
		x.indexed.Store(pos)
	}
	return nil
}

// WaitIndexed blocks until everything now in the log can be found by key.
func (s *Store) WaitIndexed(ctx context.Context) error {
	if err := s.WaitDispatched(ctx); err != nil {
		return err
	}
	x := s.indexer
	for {
		x.mu.Lock()
		caught := x.caughtUp
		x.mu.Unlock()
		if !x.behind.Load() {
			return nil
		}
		if err := s.await(ctx, caught); err != nil {
			return err
		}
	}
}

// flushIndex flushes index files that no longer change, and updates the checkpoint.
func (s *Store) flushIndex() error {
	if err := s.indexer.index.Flush(s.flushed.Load()); err != nil {
		return err
	}
	s.checkpoint.set(cpIndex, s.indexer.index.FlushedTime())
	return nil
}

// finishIndex completes and flushes the index when the store is closed and its
// goroutines have ended.
func (s *Store) finishIndex() error {
	x := s.indexer
	if err := x.catchUp(context.Background()); err != nil {
		return err
	}
	if err := x.index.FlushAll(); err != nil {
		return err
	}
	_, t, _ := x.index.End()
	s.checkpoint.set(cpIndex, max(0, t))
	return nil
}

// writeError returns an error if messages must be rejected because the index cannot
// be written.
func (x *indexer) writeError() error {
	if err := x.failure.Load(); err != nil {
		return fmt.Errorf("store: the index cannot be written: %w", *err)
	}
	return nil
}
