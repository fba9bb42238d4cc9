package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"time"

	_ "modernc.org/sqlite" // the driver "sqlite"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

const jobTag = "job"

// A job has no row until it is done or canceled. So enqueue only writes to the broker,
// and no crash can leave a row without its message.
const schema = `create table if not exists ended_jobs (id text primary key, state text not null)`

func openDB(ctx context.Context, dir string) (*sql.DB, error) {
	// Without busy_timeout, a write fails at once while another process runs an attempt.
	db, err := sql.Open("sqlite", filepath.Join(dir, "jobs.db")+"?_pragma=busy_timeout(60000)")
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1) // SQLite has one writer
	if _, err := db.ExecContext(ctx, schema); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// job is the body of a message. Jobs with the same ID are the same job.
type job struct {
	ID string `json:"id"`
	To string `json:"to"`
}

// work does a job. What it writes to tx is committed if and only if the job is done.
type work func(ctx context.Context, tx *sql.Tx, j *job, attempt int) error

type queue struct {
	topic    string
	producer *producer.Producer
	db       *sql.DB
}

// enqueue stores a job in the broker. After an error it is safe to call it again.
func (q *queue) enqueue(ctx context.Context, j job, when rocketmq.Delay) error {
	key := url.QueryEscape(j.ID) // keys cannot contain spaces
	_, err := q.producer.SendValue(ctx, &rocketmq.Message{Topic: q.topic, Tag: jobTag, Keys: []string{key}, Delay: when}, j)
	return err
}

var errTooLate = errors.New("the job is already done")

// database is a *sql.DB or a *sql.Tx.
type database interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// cancel prevents all further attempts of a job, or returns errTooLate. Producer.Recall would
// need no database, but it only removes messages that wait for their time, not retries or duplicates.
//
// A job that cancels another must pass its transaction. With SQLite it would otherwise wait for itself.
func cancel(ctx context.Context, db database, id string) error {
	if _, err := db.ExecContext(ctx, `insert into ended_jobs values ($1, 'canceled') on conflict do nothing`, id); err != nil {
		return err
	}
	var state string
	if err := db.QueryRowContext(ctx, `select state from ended_jobs where id = $1`, id).Scan(&state); err != nil {
		return err
	}
	if state == "done" {
		return fmt.Errorf("cancel %s: %w", id, errTooLate)
	}
	return nil
}

// newWorker returns a consumer that calls w for each job, and then report with the result of run.
func (q *queue) newWorker(cl *rocketmq.Client, w work, report func(j *job, attempt int, ran bool, err error)) (*consumer.Push, error) {
	handler := consumer.Typed(func(ctx context.Context, j *job, m *rocketmq.MessageView) error {
		ran, err := q.run(ctx, j, m.Attempt, w)
		report(j, m.Attempt, ran, err)
		return err
	})
	return consumer.NewPush(cl, q.topic+"-workers",
		consumer.WithMaxAttempts(5),              // then the job is a dead letter, which an operator can resend
		consumer.WithHandlerTimeout(time.Minute), // an attempt that hangs must release its transaction
		consumer.Subscribe(q.topic, selector.Tags(jobTag), handler))
}

// run calls w unless the job is done or canceled, and reports whether it did.
func (q *queue) run(ctx context.Context, j *job, attempt int, w work) (ran bool, err error) {
	if j.ID == "" {
		return false, consumer.DeadLetter(errors.New("the job has no ID"))
	}
	tx, err := q.db.BeginTx(ctx, nil)
	if err != nil {
		return false, err
	}
	defer tx.Rollback()
	// The row comes first: duplicates and cancel wait for it until this attempt has ended.
	res, err := tx.ExecContext(ctx, `insert into ended_jobs values ($1, 'done') on conflict do nothing`, j.ID)
	if err != nil {
		return false, err
	}
	if n, err := res.RowsAffected(); err != nil || n == 0 {
		return false, err
	}
	if err := w(ctx, tx, j, attempt); err != nil {
		return true, err
	}
	return true, tx.Commit()
}
