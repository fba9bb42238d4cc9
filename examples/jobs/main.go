// Command jobs runs background jobs as asynq or machinery do, but without Redis:
//
//	go -C examples/jobs run .
//
// Immediate, delayed, scheduled and retried jobs need only the broker (5.x, which limits the
// delay). Unique and cancellable jobs also need one table in a database that all workers share.
//
// Unique means that a job ID is completed at most once, for as long as you keep its row.
// Duplicates are accepted, and skipped by the worker. What a job writes to its transaction
// happens once. Other effects, such as a mail, are repeated if the worker dies before the commit.
//
// After a successful cancel no attempt starts. A running attempt is not interrupted: cancel
// waits for it, and fails if the attempt has completed the job.
//
// Each attempt holds a transaction, which suits short jobs. With SQLite they run one at a time.
package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

func main() { demo.Main(example) }

func example(ctx context.Context, e *demo.Env) (err error) {
	dir, err := os.MkdirTemp("", "jobs")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	q := &queue{}
	if q.db, err = openDB(ctx, dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.db.Close()) }()
	if q.topic, err = e.Topic(ctx, "Jobs", 4); err != nil {
		return err
	}
	cl, err := e.Client()
	if err != nil {
		return err
	}
	if q.producer, err = producer.New(cl); err != nil {
		return errors.Join(err, cl.Close(ctx))
	}
	defer func() { demo.Close(ctx, &err, q.producer, cl) }()

	n, err := submit(ctx, q)
	if err != nil {
		return err
	}
	return serve(ctx, e, cl, q, n)
}

// submit enqueues jobs of each kind and returns their number.
func submit(ctx context.Context, q *queue) (int, error) {
	jobs := []struct {
		id   string
		when rocketmq.Delay
	}{
		{id: "immediate"},
		{id: "delayed", when: rocketmq.DelayFor(time.Second)},
		{id: "scheduled", when: rocketmq.DeliverAt(time.Now().Add(2 * time.Second))},
		{id: "retried"},
		{id: "unique"},
		{id: "unique"},
		{id: "canceled", when: rocketmq.DelayFor(time.Second)},
	}
	for _, j := range jobs {
		if err := q.enqueue(ctx, job{ID: j.id, To: "ada@example.com"}, j.when); err != nil {
			return 0, err
		}
	}
	return len(jobs), q.cancel(ctx, "canceled")
}

// sendMail stands for your work.
func sendMail(_ context.Context, _ *sql.Tx, j *job, attempt int) error {
	if j.ID == "retried" && attempt == 1 {
		// A plain error is retried as well, after 10 s and then ever more slowly.
		return consumer.RetryAfter(time.Second, errors.New("the mail server is busy"))
	}
	return nil
}

// serve runs a worker until n jobs are done or skipped. A real worker simply calls Run.
func serve(ctx context.Context, e *demo.Env, cl *rocketmq.Client, q *queue, n int) error {
	ended := make(chan struct{}, n)
	handler := consumer.Typed(func(ctx context.Context, j *job, m *rocketmq.MessageView) error {
		switch ran, err := q.run(ctx, j, m.Attempt, sendMail); {
		case err != nil:
			e.Say("%s: attempt %d failed", j.ID, m.Attempt)
			return err
		case ran:
			e.Say("%s: done in attempt %d", j.ID, m.Attempt)
		default:
			e.Say("%s: skipped", j.ID)
		}
		ended <- struct{}{}
		return nil
	})
	c, err := consumer.NewPush(cl, e.Name("workers"), consumer.StartFrom(rocketmq.Earliest()),
		consumer.WithMaxAttempts(5), // then the job is a dead letter, which an operator can resend
		consumer.Subscribe(q.topic, selector.Tags(jobTag), handler))
	if err != nil {
		return err
	}
	stop, err := demo.Start(ctx, c)
	if err != nil {
		return err
	}
	for range n {
		select {
		case <-ended:
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), stop())
		}
	}
	return stop()
}
