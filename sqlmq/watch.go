package sqlmq

// A relay watches for two changes that none of its other statements would show: a table of timers that
// its store was not told about, and a failover after which it reads a former primary that gets no new rows.

import (
	"context"
	"errors"
	"time"
)

// hasTimers reports whether the store's relays send timers.
func (s *Store) hasTimers() bool { return s.timers || s.foundTimers.Load() }

// findTimers lets the relays of a store without [WithTimers] send timers, if their table exists and passes its checks.
func (s *Store) findTimers(ctx context.Context) error {
	if s.hasTimers() {
		return nil
	}
	exists, err := s.readMeta(ctx, timersRow)
	if err != nil || exists == 0 {
		return s.failed("check the tables", err)
	}
	checker := &Store{config: s.config, db: s.db, dialect: s.dialect, handle: s.handle, log: s.log, expand: s.expand}
	checker.timers = true
	checker.databaseChecked.Store(true) // s has logged the warnings.
	err = checker.checkDatabase(ctx)
	if err == nil {
		err = checker.tryMoving(ctx)
	}
	if errors.Is(err, ErrSchema) { // The outbox works all the same, and another relay may have the privileges.
		s.log.Warn("this relay cannot send the timers; they wait for another relay", "err", err)
		return nil
	}
	if err == nil {
		s.foundTimers.Store(true)
	}
	return err
}

// watch starts the mover as soon as there are timers, and drops read-only connections. It checks every 10 s by default.
func (r *Relay) watch(timerSoon <-chan struct{}) {
	moving := false
	for {
		if !moving && r.store.hasTimers() {
			moving = true
			r.work.Go(func(ctx context.Context) { newMover(r).loop(ctx, timerSoon) })
		}
		if !r.pause(min(40*r.poll, time.Minute)) {
			return
		}
		r.store.dropReadOnly(r.stopping)
		ctx, cancel := context.WithTimeout(r.stopping, statementTimeout)
		_ = r.store.findTimers(ctx) // The forwarder reports a database that fails.
		cancel()
	}
}
