package sqlmq

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
)

// CheckTables returns [ErrSchema] unless the tables exist with a known version, belong to the namespace
// of the client, and have no setting that would break a guarantee. It also runs each kind of statement
// without changing a row, which finds missing privileges. A read-only database is another error, because
// a failover may end that. Settings with which a crash of the database can lose commits are logged as warnings.
//
// A service whose tables come from a migration tool should call it when it starts.
// docs/reference/DATABASE.md lists the privileges and settings.
func (s *Store) CheckTables(ctx context.Context) error {
	if err := s.checkAndClaim(ctx); err != nil {
		return err
	}
	return errors.Join(s.tryRelaying(ctx), s.tryScheduling(ctx),
		s.try(ctx, "INSERT", "outbox", "INSERT INTO {outbox} (message_id, topic, lane, message, added_ms) SELECT '0', '0', 0, '0', 0"+fromNoRows),
		s.try(ctx, "INSERT", "inbox", "INSERT INTO {inbox} (id, expires_ms) SELECT '0', 0"+fromNoRows+" {unless duplicate}"),
		s.try(ctx, "DELETE", "inbox", s.deleteByKeys("{inbox}", "id", 1), []byte("0")),
		s.try(ctx, "INSERT", "outcomes", "INSERT INTO {outcomes} (id, committed, expires_ms) SELECT '0', 0, 0"+fromNoRows+" {unless duplicate}"),
		s.try(ctx, "DELETE", "outcomes", s.deleteByKeys("{outcomes}", "id", 1)+" AND expires_ms < 0", "0"))
}

const fromNoRows = " FROM (SELECT 1 AS n) t WHERE 1 = 0"

func (s *Store) tryScheduling(ctx context.Context) error {
	if !s.timers {
		return nil
	}
	return s.try(ctx, "INSERT and UPDATE", "timers", insertTimer+"SELECT '0', '0', '0', '0', 0, '0', 0, 0"+fromNoRows+s.dialect.orReplaceTimer())
}

// checkForRelay is the part of CheckTables that a relay needs.
func (s *Store) checkForRelay(ctx context.Context) error {
	if err := s.checkAndClaim(ctx); err != nil {
		return err
	}
	if err := s.tryRelaying(ctx); err != nil {
		return err
	}
	return s.findTimers(ctx)
}

const updateNoLease = "UPDATE {meta} SET relay = 0, relay_until_ms = 0 WHERE id = -1"

func (s *Store) tryRelaying(ctx context.Context) error {
	none := []int64{-1}
	deletion, args := s.deleteStatement(none, false)
	err := s.deferRows(ctx, []*row{{seq: -1}}, countFailure, "none")
	return errors.Join(s.failed("UPDATE on "+s.prefix+"outbox", err),
		s.try(ctx, "DELETE", "outbox", deletion, args...),
		s.try(ctx, "UPDATE", "meta", updateNoLease),
		s.tryMoving(ctx))
}

func (s *Store) tryMoving(ctx context.Context) error {
	if !s.timers {
		return nil
	}
	_, err := s.moveTimers(ctx, 0)
	if s.dialect.is(err, "", "1064", "") { // a syntax error
		return fmt.Errorf("%w: timers need SKIP LOCKED, which MariaDB has since 10.6: %w", ErrSchema, err)
	}
	return s.failed("UPDATE and DELETE on "+s.prefix+"timers, and INSERT on "+s.prefix+"outbox", err)
}

func (s *Store) try(ctx context.Context, privilege, table, template string, args ...any) error {
	_, err := s.write(ctx, template, args...)
	return s.failed(privilege+" on "+s.prefix+table, err)
}

// checkOnce is checkAndClaim until that has succeeded.
func (s *Store) checkOnce(ctx context.Context) error {
	if s.checked.Load() {
		return nil
	}
	return s.checkAndClaim(ctx)
}

func (s *Store) checkAndClaim(ctx context.Context) error {
	if err := s.checkDatabase(ctx); err != nil {
		return err
	}
	if err := s.claimNamespace(ctx); err != nil {
		return s.failed("check the namespace of the tables", err)
	}
	s.namespaceChecked.Store(true)
	s.checked.Store(true)
	return nil
}

// checkForRepair leaves out the namespace. A tool sends nothing, and must not claim the tables of a service.
func (s *Store) checkForRepair(ctx context.Context) error {
	if s.databaseChecked.Load() {
		return nil
	}
	return s.checkDatabase(ctx)
}

// checkDatabase looks for the faults that no statement would report.
func (s *Store) checkDatabase(ctx context.Context) error {
	var warnings []string
	err := s.read(ctx, func(v *snapshot) error {
		if err := v.refuseTiDB(); err != nil {
			return err
		}
		var version int
		switch err := v.one("SELECT version FROM {meta} WHERE id = 1", nil, &version); {
		case errors.Is(err, sql.ErrNoRows):
			return fmt.Errorf("%w: %smeta has no version%s: %w", ErrSchema, s.prefix, s.dialect.pick(", or row-level security hides it", "", ""), errNoTables)
		case err != nil:
			return err
		case version != schemaVersion:
			return fmt.Errorf("%w: %s* have version %d, but this library only knows version %d; upgrade it", ErrSchema, s.prefix, version, schemaVersion)
		}
		if err := v.checkTimersVersion(); err != nil {
			return err
		}
		_, indexes := s.schema()
		for _, index := range indexes {
			if _, err := v.first("SELECT 1 FROM {"+index.table+"} {by "+index.name+"} WHERE 1 = 0 ORDER BY "+strings.Trim(index.columns, "()"), nil, new(int)); err != nil {
				return err
			}
		}
		if s.dialect == PostgreSQL {
			has, err := v.first("SELECT 1 WHERE current_setting('enable_incremental_sort', true) IS NOT NULL", nil, new(int))
			if err != nil {
				return err
			}
			s.postgres13.Store(has)
			driver := fmt.Sprintf("%T", s.db.Driver())
			s.silentRollback.Store(driver != "*stdlib.Driver" && driver != "*pq.Driver")
		}
		refuse, warn := s.settings()
		problems, err := v.matching(refuse)
		if err != nil {
			return err
		} else if len(problems) > 0 {
			return fmt.Errorf("%w: %s", ErrSchema, strings.Join(problems, "; "))
		}
		warnings, err = v.matching(warn)
		return err
	})
	if err != nil {
		return s.failed("check the tables, in the dialect of "+s.dialect.String(), err)
	}
	if !s.databaseChecked.Swap(true) && len(warnings) > 0 {
		s.log.Warn("the database is not set up for production", "problems", strings.Join(warnings, "; "))
	}
	return nil
}

// refuseTiDB goes by the name, because TiDB accepts all statements, and calls its engine InnoDB.
func (v *snapshot) refuseTiDB() error {
	if v.dialect != MySQL {
		return nil
	}
	var version string
	if err := v.one("SELECT VERSION()", nil, &version); err != nil {
		return err
	}
	if strings.Contains(version, "TiDB") {
		return fmt.Errorf("%w: TiDB is not supported: its ids have no order, and SKIP LOCKED takes no lock, "+
			"so messages would lose their order and cancelled timers would be sent", ErrSchema)
	}
	return nil
}

func (v *snapshot) checkTimersVersion() error {
	if !v.timers {
		return nil
	}
	var version int
	switch found, err := v.first("SELECT version FROM {meta} WHERE id = ?", []any{timersRow}, &version); {
	case err != nil:
		return err
	case !found:
		return fmt.Errorf("%w: %smeta has no version for %[2]stimers: %w", ErrSchema, v.prefix, errNoTimers)
	case version != schemaVersion:
		return fmt.Errorf("%w: %stimers has version %d, but this library only knows version %d; upgrade it", ErrSchema, v.prefix, version, schemaVersion)
	}
	return nil
}

// A setting is a problem, and the condition in SQL under which a database has it.
type setting struct{ condition, problem string }

// settings returns those that the package cannot override for its own statements.
func (s *Store) settings() (refuse, warn []setting) {
	const losesCommits = ", so a crash can undo transactions whose messages were sent or acknowledged"
	tables, indexes := s.schema()
	switch s.dialect {
	case PostgreSQL:
		refuse = []setting{{
			"(SELECT seqcache > 1 OR seqincrement < 0 FROM pg_sequence WHERE seqrelid = " + outboxSequence + ")",
			"the sequence of " + s.prefix + "outbox must ascend with CACHE 1, or messages lose their order",
		}}
		warn = []setting{{"current_setting('fsync') = 'off'", "fsync is off" + losesCommits}}
		for _, table := range tables {
			oid := "CAST('{" + table + "}' AS regclass)"
			refuse = append(refuse, setting{"row_security_active(" + oid + ")", "row-level security can hide rows of " + s.prefix + table + ", disable it there"})
			warn = append(warn, setting{"(SELECT relpersistence <> 'p' FROM pg_class WHERE oid = " + oid + ")", s.prefix + table + " is UNLOGGED, so a crash empties it"})
		}
		for _, index := range indexes {
			warn = append(warn, setting{
				"NOT EXISTS (SELECT 1 FROM pg_index WHERE indrelid = CAST('{" + index.table + "}' AS regclass) AND indisvalid AND pg_get_indexdef(indexrelid) LIKE '%" + index.columns + "%')",
				s.prefix + index.table + " lacks its index on " + index.columns,
			})
		}
	case MySQL:
		refuse = []setting{
			{"@@autocommit = 0", "autocommit must be on, or statements stay uncommitted"},
			{"@@completion_type <> 'NO_CHAIN'", "completion_type must be NO_CHAIN, or statements stay uncommitted"},
			{"@@sql_safe_updates = 1", "sql_safe_updates must be off, or sent messages cannot be deleted"},
			{"@@sql_big_selects = 0", "max_join_size needs sql_big_selects, or a backlog cannot be read"},
		}
		warn = []setting{
			{"@@innodb_flush_log_at_trx_commit IN (0, 2)", "innodb_flush_log_at_trx_commit is not 1" + losesCommits},
			{"@@auto_increment_increment > 1", "auto_increment_increment is above 1: if several primaries add messages, these lose their order"},
		}
		schema, local := "DATABASE()", s.prefix
		if before, after, ok := strings.Cut(s.prefix, "."); ok {
			schema, local = "'"+before+"'", after
		}
		for _, table := range tables {
			refuse = append(refuse, setting{
				"(SELECT engine FROM information_schema.tables WHERE table_schema = " + schema + " AND table_name = '" + local + table + "' LIMIT 1) <> 'InnoDB'",
				"the ENGINE of " + s.prefix + table + " must be InnoDB, or a rollback does not undo its rows",
			})
		}
	case SQLite:
		refuse = []setting{
			{"(SELECT * FROM pragma_read_uncommitted) = 1", "read_uncommitted must be off, or messages are sent before their commit"},
			{"(SELECT * FROM pragma_journal_mode) = 'off'", "journal_mode must not be OFF, or a rollback does not undo messages"},
		}
		warn = []setting{{"(SELECT * FROM pragma_synchronous) = 0", "synchronous is OFF" + losesCommits}}
	}
	return refuse, warn
}

// matching returns the problems that the database has.
func (v *snapshot) matching(settings []setting) (problems []string, err error) {
	columns, dest := make([]string, len(settings)), make([]any, len(settings))
	for i, s := range settings {
		columns[i], dest[i] = "CASE WHEN "+s.condition+" THEN 1 ELSE 0 END", new(bool)
	}
	err = v.one("SELECT "+strings.Join(columns, ", "), nil, dest...)
	for i, s := range settings {
		if *dest[i].(*bool) {
			problems = append(problems, s.problem)
		}
	}
	return problems, err
}
