package sqlmqtest

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

var manual = testbroker.ManualClock(time.Time{})

// producer returns a producer of another process.
func (e *env) producer(db *sql.DB, opts ...txn.Option) *sqlmq.Producer {
	s, err := sqlmq.New(e.cluster.Client(e.t), db, e.dialect)
	require.NoError(e.t, err)
	p, err := sqlmq.NewProducer(s, "shop", opts...)
	require.NoError(e.t, err)
	return p
}

func (e *env) place(p *sqlmq.Producer, order string) error {
	_, err := p.Send(e.ctx, message("", order), func(ctx context.Context, tx *sql.Tx) error { return e.effect(ctx, tx, order) })
	return err
}

// checkUntil lets the broker ask the producers in turn, until f is true.
func (e *env) checkUntil(f func() bool) {
	e.t.Helper()
	e.until("a check has had its effect", func() bool {
		e.cluster.CheckTransactions()
		return f()
	})
}

func (e *env) decided() bool { return e.cluster.Undecided() == 0 }

// faulty is a database whose transactions call hooks.
type faulty struct {
	*env
	begin  func()
	commit func(tx driver.Tx) error
}

func (f faulty) open() *sql.DB {
	db := sql.OpenDB(f)
	f.t.Cleanup(func() { db.Close() })
	return db
}

func (f faulty) Driver() driver.Driver { return f.db.Driver() }

func (f faulty) Connect(context.Context) (driver.Conn, error) {
	c, err := f.Driver().Open(f.dsn)
	if f.pooled && err == nil { // a wrapper that prepares every statement does not work there
		return struct {
			faultyConn
			driver.ExecerContext
		}{faultyConn{c, f}, c.(driver.ExecerContext)}, nil
	}
	return faultyConn{c, f}, err
}

type faultyConn struct {
	driver.Conn
	f faulty
}

func (c faultyConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if c.f.begin != nil && opts.Isolation == 0 { // not for a snapshot
		c.f.begin()
	}
	tx, err := c.Conn.(driver.ConnBeginTx).BeginTx(ctx, opts)
	if err != nil || c.f.commit == nil {
		return tx, err
	}
	return faultyTx{tx, c.f.commit}, nil
}

type faultyTx struct {
	driver.Tx
	commit func(driver.Tx) error
}

func (tx faultyTx) Commit() error { return tx.commit(tx.Tx) }

var errBroken = errors.New("the connection broke")

func TestProducer(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		p := e.producer(e.db)
		require.NoError(t, e.place(p, "a"))
		_, err := p.Send(e.ctx, message("", "b"), func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(e.effect(ctx, tx, "b"), errHandler)
		})
		require.ErrorIs(t, err, txn.ErrRolledBack)
		require.ErrorIs(t, err, errHandler)

		// A function that commits on its own must not lose the message.
		_, err = p.Send(e.ctx, message("", "c"), func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(e.effect(ctx, tx, "c"), tx.Commit(), errHandler)
		})
		require.NoError(t, err)

		lost := e.cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "lost")
		require.NoError(t, e.place(p, "d"))
		lost.Remove()
		e.checkUntil(e.decided)
		require.Equal(t, []string{"a", "c", "d"}, e.effects())
		require.ElementsMatch(t, e.effects(), e.bodies(""))
		require.NoError(t, p.Close(e.ctx))
		require.ErrorIs(t, e.place(p, "e"), rocketmq.ErrClosed)
	}, manual)
}

// A check comes before the transaction begins. The marker keeps it from committing, also after
// everything that expires has been removed.
func TestProducerMarker(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		require.NoError(t, e.place(e.producer(e.db), "old"))
		waiting, resume := make(chan struct{}, 100), make(chan struct{})
		slow := e.producer(faulty{env: e, begin: func() { waiting <- struct{}{}; receive(e, resume) }}.open())
		sent := background(func() error { return e.place(slow, "slow") })
		receive(e, waiting)
		e.checkUntil(e.decided)

		e.exec("UPDATE rocketmq_outcomes SET expires_ms = expires_ms - 700000000")
		require.NoError(t, e.place(e.producer(e.db), "new"))
		require.Equal(t, 1, e.count("rocketmq_outcomes WHERE committed = 1"), "the old record is removed")

		close(resume)
		err := receive(e, sent)
		require.Equal(t, []string{"new", "old"}, e.effects())
		require.ElementsMatch(t, e.effects(), e.bodies(""))
		require.ErrorIs(t, err, txn.ErrRolledBack)
	}, manual)
}

// A check comes while the transaction is open. It waits for the outcome.
func TestProducerCheckWaits(t *testing.T) {
	on(t, concurrent, func(t *testing.T, e *env) {
		require.NoError(t, e.place(e.producer(e.db), "other"))
		inside, resume := make(chan struct{}), make(chan struct{})
		slow := e.producer(e.db)
		lost := e.cluster.On(testbroker.EndTransaction).Optional().Hold() // only what the checks answer may decide
		sent := background(func() error {
			_, err := slow.Send(e.ctx, message("", "slow"), func(ctx context.Context, tx *sql.Tx) error {
				close(inside)
				receive(e, resume)
				return e.effect(ctx, tx, "slow")
			})
			return err
		})
		receive(e, inside)
		for range 2 { // one for each producer
			require.Equal(t, 1, e.cluster.CheckTransactions())
		}
		e.untilBlocked()
		lost.Release()
		require.False(t, e.decided())
		close(resume)
		require.NoError(t, receive(e, sent))
		require.NoError(t, e.cluster.WaitDecided(e.ctx))
		require.Contains(t, e.bodies(""), "slow")
		require.Zero(t, e.count("rocketmq_outcomes WHERE committed = 0"))
	}, manual)
}

// An error of Commit says nothing about the outcome.
func TestCommitFails(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		committing := faulty{env: e, commit: func(tx driver.Tx) error { return errors.Join(tx.Commit(), errBroken) }}.open()
		aborting := faulty{env: e, commit: func(tx driver.Tx) error { return errors.Join(tx.Rollback(), errBroken) }}.open()
		require.NoError(t, e.place(e.producer(committing), "a"))
		err := e.place(e.producer(aborting), "b")
		require.ErrorIs(t, err, txn.ErrRolledBack)
		require.NotErrorIs(t, err, sqlmq.ErrCommitUnknown)

		var gone *sql.DB
		gone = faulty{env: e, commit: func(tx driver.Tx) error {
			err := tx.Commit()
			go gone.Close()
			e.until("it is closed", func() bool { return gone.Ping() != nil })
			return errors.Join(err, errBroken)
		}}.open()
		p := e.producer(gone)
		require.ErrorIs(t, e.place(p, "c"), txn.ErrUnknown)
		require.NoError(t, p.Close(e.ctx))
		e.checkUntil(e.decided)
		require.ElementsMatch(t, []string{"a", "c"}, e.bodies(""))

		for _, db := range []*sql.DB{aborting, committing} {
			s, err := sqlmq.New(e.client, db, e.dialect)
			require.NoError(t, err)
			in, err := sqlmq.NewInbox(s, "g")
			require.NoError(t, err)
			require.ErrorIs(t, in.Each(e.apply).Handle(e.ctx, views("d")), sqlmq.ErrCommitUnknown)
		}
		require.NoError(t, e.inbox("g").Each(e.apply).Handle(e.ctx, views("d")))
		require.Equal(t, []string{"a", "c", "d"}, e.effects())
	}, manual)
}

// The record of a commit has expired before its check. That must not be taken for a rollback.
func TestProducerLateCheck(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		p := e.producer(e.db)
		now := strconv.FormatInt(time.Now().UnixMilli(), 10)
		born := regexp.MustCompile(now[:3] + `\d{10}`)
		e.cluster.On(testbroker.SendMessage).Times(1).Corrupt(func(frame []byte) []byte {
			return born.ReplaceAll(frame, strconv.AppendInt(nil, time.Now().AddDate(0, 0, -8).UnixMilli(), 10))
		})
		lost := e.cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "lost")
		require.NoError(t, e.place(p, "a"))
		lost.Remove()
		e.exec("DELETE FROM rocketmq_outcomes")

		answers := make(chan string, 100)
		e.cluster.On(testbroker.EndTransaction).Observe(func(c *testbroker.Call) {
			answer, _ := c.Field("commitOrRollback")
			answers <- answer
		})
		require.Equal(t, 1, e.cluster.CheckTransactions())
		require.Equal(t, "0", receive(e, answers), "unknown")
		require.Zero(t, e.count("rocketmq_outcomes"))
	}, manual)
}

// Two services with different databases share a group. The one that is asked must not roll the other's commit back.
func TestProducerLeavesChecksOfOtherTablesOpen(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		other := e.through(e.newDSN(t))
		require.NoError(t, other.store.CreateTables(e.ctx))
		if e.target == mariadb { // as if its database were a copy
			for _, in := range []*env{e, other} {
				in.exec("INSERT INTO rocketmq_meta (id, version) VALUES (4, 7)")
			}
		}
		own := e.producer(e.db)
		lost := e.cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "lost")
		require.NoError(t, e.place(own, "committed"))
		require.NoError(t, own.Close(send.WithoutChecks(e.ctx)))
		// This message names no tables, like those of other libraries.
		plain, err := txn.NewProducer(e.cluster.Client(t), "shop", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
		require.NoError(t, err)
		require.NoError(t, errorOf(plain.Send(e.ctx, message("", "plain"), func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })))
		require.NoError(t, plain.Close(send.WithoutChecks(e.ctx)))
		lost.Remove()

		foreign := e.producer(other.db)
		require.NoError(t, errorOf(foreign.Send(e.ctx, &rocketmq.Message{Topic: "events", Body: []byte("x")}, nothing)))
		answers := make(chan string, 100)
		observing := e.cluster.On(testbroker.EndTransaction).Observe(func(c *testbroker.Call) {
			answer, _ := c.Field("commitOrRollback")
			answers <- answer
		})
		require.Equal(t, 2, e.cluster.CheckTransactions())
		require.Equal(t, []string{"0", "0"}, []string{receive(e, answers), receive(e, answers)}, "unknown")
		require.Zero(t, other.count("rocketmq_outcomes WHERE committed = 0"))
		observing.Remove()

		e.producer(e.db, txn.WithTopics("orders"))
		e.checkUntil(func() bool { return e.cluster.Undecided() == 1 })
		require.Equal(t, message("", "committed"), e.cluster.Messages("orders")[0].Message())
	}, manual)
}
