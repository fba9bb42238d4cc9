package sqlmqtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"
	gormpg "gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

func TestTransactJoinsTheHandler(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		write := func(ctx context.Context, s *sqlmq.Store, name string, result error) error {
			return s.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
				return errors.Join(e.effect(ctx, tx, name), s.Add(ctx, tx, message("", name)), result)
			})
		}
		var ended context.Context
		for _, outcome := range []error{errHandler, nil, nil} {
			err := e.inbox("g").Each(func(ctx context.Context, _ *sql.Tx, _ *rocketmq.MessageView) error {
				ended = ctx
				beside := background(func() error { return write(ctx, e.newStore(), "beside", nil) })
				require.ErrorIs(t, write(ctx, e.store, "undone", errHandler), errHandler)
				require.NoError(t, e.store.Transact(ctx, func(ctx context.Context, _ *sql.Tx) error { return write(ctx, e.store, "nested", nil) }))
				require.Panics(t, func() {
					_ = e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error { panic(fmt.Sprint(e.effect(ctx, tx, "panicked"))) })
				})
				require.NoError(t, receive(e, beside))
				return outcome
			}).Handle(e.ctx, views("a"))
			require.ErrorIs(t, err, outcome)
		}
		require.NoError(t, write(ended, e.store, "later", nil))
		require.Equal(t, []string{"beside", "later", "nested"}, e.effects())
		require.Equal(t, 3, e.count("rocketmq_outbox"))
	})
}

// Rolling back to the savepoint of another goroutine would also undo what the handler has written meanwhile.
func TestJoinedGoroutineCannotUndoTheHandler(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		elsewhere := newEnv(t, sqlite, sqlite.newDSN(t)).store
		// The goroutine calls Transact directly, or inside of a transaction on this or another database.
		for _, around := range []*sqlmq.Store{nil, e.store, elsewhere} {
			began, written := make(chan struct{}), make(chan struct{})
			fail := func(context.Context, *sql.Tx) error {
				close(began)
				<-written
				return errHandler
			}
			err := e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
				beside := background(func() error {
					if around == nil {
						return e.store.Transact(ctx, fail)
					}
					return around.Transact(ctx, func(ctx context.Context, _ *sql.Tx) error {
						_ = e.store.Transact(ctx, fail)
						return nil
					})
				})
				<-began
				err := e.apply(ctx, tx, m)
				close(written)
				<-beside
				return err
			}).Handle(e.ctx, views("a"))
			require.ErrorIs(t, err, errHandler)
			require.ErrorContains(t, err, "WithoutTransaction")
			require.Zero(t, e.count("rocketmq_inbox"))
		}
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, _ *sql.Tx) error {
			return elsewhere.Transact(ctx, func(ctx context.Context, _ *sql.Tx) error {
				_ = e.store.Transact(ctx, func(context.Context, *sql.Tx) error { return errHandler })
				return nil
			})
		}), "on the same goroutine, it is undone alone")
	})
}

// A conflict repeats the whole transaction, also if the outer function ignores it.
func TestConflictOfAJoinedFunction(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		calls := 0
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			if calls++; calls == 1 {
				_ = e.store.Transact(ctx, func(context.Context, *sql.Tx) error { return &mysql.MySQLError{Number: 1213} })
			}
			return e.effect(ctx, tx, fmt.Sprint(calls))
		}))
		require.Equal(t, []string{"2"}, e.effects())
	})
}

func TestSendInAHandlerIsRefused(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		require.ErrorIs(t, e.inbox("g").Each(func(ctx context.Context, _ *sql.Tx, _ *rocketmq.MessageView) error {
			_, err := e.producer(e.db).Send(ctx, message("", "x"), nothing)
			return err
		}).Handle(e.ctx, views("a")), rocketmq.ErrInvalidOption)
	})
}

func TestAddRefusesWhatCommitsAtOnce(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		conn, err := e.db.Conn(e.ctx)
		require.NoError(t, err)
		defer conn.Close()
		// gorm.Open with PrepareStmt would leave a goroutine behind.
		orm, err := gorm.Open(gormpg.New(gormpg.Config{Conn: e.db}))
		require.NoError(t, err)
		for _, pool := range []sqlmq.Execer{conn, orm.Statement.ConnPool, &gorm.PreparedStmtDB{ConnPool: e.db}} {
			require.ErrorIs(t, e.store.Add(e.ctx, pool, message("", "x")), rocketmq.ErrInvalidOption)
		}
		require.NoError(t, e.store.Add(e.ctx, &gorm.PreparedStmtTX{}), "its transaction has the methods of a pool, too")
	})
}

func TestOneNamespaceOwnsTheTables(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		var s *sqlmq.Store
		for _, ns := range []rocketmq.Option{rocketmq.WithNamespace("other"), rocketmq.WithNamespaceV2("other")} {
			var err error
			s, err = sqlmq.New(e.cluster.Client(t, ns), e.db, e.dialect)
			require.NoError(t, err)
			require.ErrorContains(t, s.CreateTables(e.ctx), `another namespace than "other"`)
			require.ErrorIs(t, s.Transact(e.ctx, nothing), sqlmq.ErrSchema)
			r, err := sqlmq.NewRelay(s)
			require.NoError(t, err)
			require.ErrorIs(t, r.Run(e.ctx), sqlmq.ErrSchema)
			tx, err := e.db.BeginTx(e.ctx, nil)
			require.NoError(t, err)
			require.ErrorIs(t, s.Add(e.ctx, tx, message("", "x")), sqlmq.ErrSchema)
			require.ErrorIs(t, s.Add(e.ctx, struct{ *sql.Tx }{tx}, message("", "x")), sqlmq.ErrSchema)
			require.NoError(t, tx.Rollback())
		}
		e.exec("DELETE FROM rocketmq_meta WHERE id = 2")
		require.NoError(t, s.CheckTables(e.ctx))
	})
}

type countingTx struct {
	*sql.Tx
	statements int
}

func (tx *countingTx) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	tx.statements++
	return tx.Tx.ExecContext(ctx, query, args...)
}

func TestAddSharesStatements(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		msgs, want := numbered("k", 200)
		large := message("large", strings.Repeat("x", 600<<10))
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			counted := &countingTx{Tx: tx}
			err := e.store.Add(ctx, counted, append(msgs, large, large)...)
			require.Equal(t, 3, counted.statements)
			return err
		}))
		e.relay(e.store)
		e.untilSent()
		require.Equal(t, want, e.bodies("k"))
		require.Len(t, e.firsts("large"), 2)
	})
}

// The first commit fails as a driver or server would fail it, and the transaction is repeated.
func TestConflictsOfOtherDrivers(t *testing.T) {
	on(t, []target{bun, mariadb, sqlite}, func(t *testing.T, e *env) {
		var failed atomic.Bool
		db := e.db
		if e.target != bun {
			db = faulty{env: e, commit: func(tx driver.Tx) error {
				switch {
				case failed.Swap(true):
					return tx.Commit()
				case e.target == sqlite: // modernc.org/sqlite before v1.46.1 leaves it open
					return errors.New("database is locked (5) (SQLITE_BUSY)")
				}
				return errors.Join(tx.Rollback(), &mysql.MySQLError{Number: 3101, Message: "Plugin instructed the server to rollback the current transaction."})
			}}.open()
		}
		s, err := sqlmq.New(e.client, db, e.dialect)
		require.NoError(t, err)
		require.NoError(t, s.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			if e.target == bun && !failed.Swap(true) {
				_, err := tx.ExecContext(ctx, "DO 'BEGIN RAISE serialization_failure; END'")
				return err
			}
			return e.effect(ctx, tx, "once")
		}))
		require.True(t, failed.Load())
		require.Equal(t, []string{"once"}, e.effects())
	})
}

func TestLimitsOfJoining(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		require.ErrorIs(t, e.store.Transact(e.ctx, func(ctx context.Context, _ *sql.Tx) error {
			require.ErrorIs(t, e.newStore(sqlmq.WithIsolation(sql.LevelSerializable)).Transact(ctx, nothing), rocketmq.ErrInvalidOption)
			require.NoError(t, e.store.Transact(ctx, func(context.Context, *sql.Tx) error {
				return e.store.Transact(ctx, func(_ context.Context, tx *sql.Tx) error { return e.effect(ctx, tx, "with the outer context") })
			}))
			require.NoError(t, e.store.Transact(sqlmq.WithoutTransaction(ctx), func(ctx context.Context, tx *sql.Tx) error { return e.effect(ctx, tx, "apart") }))
			return errHandler
		}), errHandler)
		require.Equal(t, []string{"apart"}, e.effects())
	})
}

func TestIgnoredErrorIsARollback(t *testing.T) {
	on(t, []target{postgres, pq, bun}, func(t *testing.T, e *env) {
		err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, _ = tx.ExecContext(ctx, "SELECT 1/0")
			return nil
		})
		require.ErrorContains(t, err, "ignored the error")
		require.NotErrorIs(t, err, sqlmq.ErrCommitUnknown)
	})
}

// The goroutine's own transaction, which the outer context does not know, does not make it the owner.
func TestGoroutineJoinsWithTheOuterContext(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		elsewhere := newEnv(t, sqlite, sqlite.newDSN(t)).store
		began, written := make(chan struct{}), make(chan struct{})
		err := e.store.Transact(e.ctx, func(outer context.Context, tx *sql.Tx) error {
			beside := background(func() error {
				return elsewhere.Transact(outer, func(context.Context, *sql.Tx) error {
					return e.store.Transact(outer, func(context.Context, *sql.Tx) error {
						close(began)
						<-written
						return errHandler
					})
				})
			})
			<-began
			err := e.effect(outer, tx, "of the owner")
			close(written)
			<-beside
			return err
		})
		require.ErrorIs(t, err, errHandler)
		require.Empty(t, e.effects())
	})
}

func TestDeferredConstraintIsARollback(t *testing.T) {
	on(t, []target{postgres, pq, bun}, func(t *testing.T, e *env) {
		e.exec("CREATE TABLE seats (n INT UNIQUE DEFERRABLE INITIALLY DEFERRED)")
		err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			return errorOf(tx.ExecContext(ctx, "INSERT INTO seats VALUES (1), (1)"))
		})
		require.ErrorContains(t, err, "seats_n_key")
		require.NotErrorIs(t, err, sqlmq.ErrCommitUnknown)
		require.Zero(t, e.count("seats"))
	})
}

func TestDeferredForeignKeyOfSQLiteIsARollback(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e = e.with("_pragma=foreign_keys(1)")
		e.exec("CREATE TABLE shows (id INTEGER PRIMARY KEY)")
		e.exec("CREATE TABLE seats (show INTEGER REFERENCES shows DEFERRABLE INITIALLY DEFERRED)")
		err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			return errorOf(tx.ExecContext(ctx, "INSERT INTO seats VALUES (1)"))
		})
		require.ErrorContains(t, err, "FOREIGN KEY")
		require.NotErrorIs(t, err, sqlmq.ErrCommitUnknown)
		require.Zero(t, e.count("seats"))
	})
}

func TestDeferredTriggerIsARollback(t *testing.T) {
	on(t, []target{postgres, pq, bun}, func(t *testing.T, e *env) {
		e.exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'refused' USING ERRCODE = NEW.name; END $$`)
		e.exec("CREATE CONSTRAINT TRIGGER refuse AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()")
		for code, unknown := range map[string]bool{"P0001": false, "45000": false, "U0001": false, "40003": true, "08006": true, "XX000": true} {
			err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error { return e.effect(ctx, tx, code) })
			require.ErrorContains(t, err, "refused", code)
			require.Equal(t, unknown, errors.Is(err, sqlmq.ErrCommitUnknown), code)
		}
		require.Empty(t, e.effects())
	})
}

// A nested function waits for a goroutine, which has the outer context and so waits for that function.
func TestDeadlockOfJoinsCausesAWarning(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		var log logtest.Log
		store, err := sqlmq.New(e.cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelWarn))), e.db, e.dialect)
		require.NoError(t, err)
		require.NoError(t, store.Transact(e.ctx, func(outer context.Context, _ *sql.Tx) error {
			var joined <-chan error
			require.NoError(t, store.Transact(outer, func(context.Context, *sql.Tx) error {
				joined = background(func() error {
					return store.Transact(outer, func(ctx context.Context, tx *sql.Tx) error { return e.effect(ctx, tx, "late") })
				})
				log.Await(t, time.Minute, "still waiting to join a transaction")
				return nil
			}))
			return <-joined
		}))
		require.Equal(t, []string{"late"}, e.effects())
	})
}
