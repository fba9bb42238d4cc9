// Command jobs runs background jobs as asynq or machinery do, but without Redis. README.md
// describes the guarantees. This file is a demonstration; queue.go is the part to keep.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() {
	namesrv := flag.String("namesrv", "", "name servers, host:port separated by ';' (default: a cluster inside this process)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := example(ctx, *namesrv, log.New(os.Stdout, "", 0).Printf)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func example(ctx context.Context, namesrv string, printf func(string, ...any)) (err error) {
	ctx, stop := context.WithTimeout(ctx, 2*time.Minute)
	defer stop()
	options := []rocketmq.Option{rocketmq.WithNameServers(namesrv)}
	if namesrv == "" {
		var cluster *testbroker.Cluster
		if cluster, err = testbroker.Start(ctx, testbroker.Apache("5.5.0")); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, cluster.Close(context.WithoutCancel(ctx))) }()
		options = cluster.ClientOptions()
	}
	cl, err := rocketmq.NewClient(options...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close(ctx)) }()

	dir, err := os.MkdirTemp("", "jobs")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	q := &queue{topic: "Jobs-" + rand.Text()[:8]} // each run has a new database, so it needs a new topic
	if q.db, err = openDB(ctx, dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.db.Close()) }()
	if err := admin.New(cl).CreateTopic(ctx, admin.TopicConfig{Name: q.topic, Queues: 4}); err != nil {
		return err
	}
	if q.producer, err = producer.New(cl); err != nil {
		return err
	}

	n, err := submit(ctx, q)
	if err != nil {
		return err
	}
	return serve(ctx, cl, q, n, printf)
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
	return len(jobs), cancel(ctx, q.db, "canceled")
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
func serve(ctx context.Context, cl *rocketmq.Client, q *queue, n int, printf func(string, ...any)) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	var ended atomic.Int64
	worker, err := q.newWorker(cl, sendMail, func(j *job, attempt int, ran bool, err error) {
		switch {
		case err != nil:
			printf("%s: attempt %d failed", j.ID, attempt)
			return
		case ran:
			printf("%s: done in attempt %d", j.ID, attempt)
		default:
			printf("%s: skipped", j.ID)
		}
		if ended.Add(1) == int64(n) {
			stop()
		}
	})
	if err != nil {
		return err
	}
	return errors.Join(worker.Run(running), context.Cause(ctx))
}
