package sqlmq

// With event.OneTransaction, the calls of several handlers share a transaction. Each must act as if it had its own, so
// they get their own wherever an earlier call would change what a later one sees:
//
//   - At MySQL's REPEATABLE READ, the first read fixes the snapshot. A later call that locks a row and then counts would miss
//     what others have committed meanwhile. A lower level is no remedy, because it takes no locks on gaps.
//   - In PostgreSQL, SET LOCAL lasts to the end of the transaction, and nothing undoes it alone.

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// sharing says on which terms calls can share a transaction of the store.
type sharing struct {
	allowed bool
	// changed is a query whose result is 1 if a setting of the transaction differs from that of the pool's sessions. It may be empty.
	changed string
}

// sharingTerms reads the terms from the database, once.
func (s *Store) sharingTerms(ctx context.Context) (*sharing, error) {
	if known := s.sharing.Load(); known != nil {
		return known, nil
	}
	terms := &sharing{allowed: true}
	err := s.read(ctx, func(v *snapshot) (err error) {
		switch s.dialect {
		case MySQL:
			terms.allowed, err = v.readsWithoutSnapshot()
		case PostgreSQL:
			terms.changed, err = v.settingsChanged()
		}
		return err
	})
	if err != nil {
		return nil, s.failed("read the settings of the database", err)
	}
	if s.sharing.CompareAndSwap(nil, terms) && !terms.allowed {
		s.log.Info("events do not share transactions, because they would share a snapshot; sqlmq.WithIsolation(sql.LevelReadCommitted) allows it")
	}
	return terms, nil
}

// readsWithoutSnapshot reports whether the transactions of handlers have another level than MySQL's REPEATABLE READ.
func (v *snapshot) readsWithoutSnapshot() (bool, error) {
	if v.isolation != sql.LevelDefault {
		return v.isolation <= sql.LevelReadCommitted || v.isolation == sql.LevelSerializable, nil
	}
	var name, level string
	err := v.each("SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')", nil, []any{&name, &level}, func() {})
	return level != "" && level != "REPEATABLE-READ", err
}

// watchedSettings lists the settings that change the result of a statement. PostgreSQL does not list those that
// applications invent, such as app.tenant, so it takes the names that policies, defaults, views and functions read.
const watchedSettings = `SELECT name, COALESCE(current_setting(name, true), '') FROM (
	SELECT unnest(ARRAY['role', 'session_authorization', 'search_path', 'TimeZone', 'DateStyle', 'row_security',
		'session_replication_role', 'lock_timeout', 'statement_timeout']) AS name
	UNION SELECT (regexp_matches(code, 'current_setting[(][[:space:]]*''([[:alnum:]_]+[.][[:alnum:]_.]+)''', 'gi'))[1] FROM (
		SELECT concat(qual, ' ', with_check) AS code FROM pg_policies
		UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
		UNION ALL SELECT definition FROM pg_views WHERE schemaname NOT IN ('pg_catalog', 'information_schema')
		UNION ALL SELECT prosrc FROM pg_proc) objects) names`

// settingsChanged returns the query for sharing.changed. It has one round trip, where pg_settings would take longer than a batch.
func (v *snapshot) settingsChanged() (query string, err error) {
	var conditions []string
	var name, value string
	err = v.each(watchedSettings, nil, []any{&name, &value}, func() {
		conditions = append(conditions, v.dialect.withLiterals("COALESCE(current_setting(?, true), '') = ?", []any{name, value}))
	})
	return "SELECT CASE WHEN " + strings.Join(conditions, " AND ") + " THEN 0 ELSE 1 END", err
}

var errSettingChanged = errors.New("sqlmq: a handler has changed a setting, as with SET LOCAL, so from now on the events of its router get their own transactions")

// batchHandler is the handler of [Inbox.Batch].
type batchHandler[T comparable] struct {
	inboxHandler
	adapter *adapter[T]
	f       batchFunc[T]
	alone   consumer.Handler // calls f for each message
}

// Shared is for package event. It returns the handler for a function that passes its messages on to several calls.
// firstCall returns how many of some messages belong to the first of them.
func (h batchHandler[T]) Shared(firstCall func([]*rocketmq.MessageView) int) consumer.Handler {
	a, s := h.adapter, h.adapter.store
	apart := consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		for done := 0; done < len(msgs); {
			n := firstCall(msgs[done:])
			err := guard.Inline[rocketmq.PanicError](func() error { return h.Handle(ctx, msgs[done:done+n]) })
			for i := range n {
				if failure := consumer.ErrorOf(err, i); failure != nil {
					return consumer.Acked(done+i, failure)
				}
			}
			done += n
		}
		return nil
	})
	var changesSettings atomic.Bool
	together := a.batch(h.in, func(ctx context.Context, tx T, msgs []*rocketmq.MessageView) error {
		query := s.sharing.Load().changed
		if err := h.f(ctx, tx, msgs); err != nil || query == "" {
			return err
		}
		changed, err := a.driver.QueryInt(ctx, tx, query)
		if err == nil && changed == 1 {
			changesSettings.Store(true)
			return errSettingChanged
		}
		return err
	}, h.alone)
	return inboxHandler{h.in, consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		// In a transaction of the caller, separate calls share that one, and the pool may have no connection to read the terms.
		if len(msgs) == 0 || firstCall(msgs) == len(msgs) || a.enclosing(ctx) != nil {
			return h.Handle(ctx, msgs)
		}
		dispatch.MayPostpone(ctx, true) // some drivers outlast their context while the database hangs
		terms, err := s.sharingTerms(ctx)
		dispatch.MayPostpone(ctx, false)
		if err != nil {
			return h.alone.Handle(ctx, msgs) // The first message reports an outage.
		}
		if !terms.allowed || changesSettings.Load() {
			return apart.Handle(ctx, msgs)
		}
		return together.Handle(ctx, msgs)
	})}
}
