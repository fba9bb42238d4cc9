// Command pop receives messages and acknowledges each of them (POP, needs RocketMQ
// 5.x). Several workers share one queue, and a slow one does not block the others.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

func main() { demo.Main(example) }

const (
	workers = 3
	jobs    = 12
)

func example(ctx context.Context, e *demo.Env) (err error) {
	topic, err := e.Topic(ctx, "Jobs", 1) // one queue is enough for all workers
	if err != nil {
		return err
	}
	cl, err := e.Client()
	if err != nil {
		return err
	}
	p, err := producer.New(cl)
	if err != nil {
		return errors.Join(err, cl.Close(ctx))
	}
	defer func() { demo.Close(ctx, &err, p, cl) }()
	for i := range jobs {
		if _, err := p.Send(ctx, &rocketmq.Message{Topic: topic, Tag: "job", Body: fmt.Append(nil, "job ", i)}); err != nil {
			return err
		}
	}

	s, err := consumer.NewSimple(cl, e.Name("workers"), consumer.FromTopic(topic, selector.Tags("job")))
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, s) }()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var faults []error
	done := 0
	for w := range workers {
		wg.Go(func() {
			for {
				// Other workers do not see these messages for 10 s. If this worker
				// dies, another one gets them afterwards.
				ms, err := s.Receive(ctx, 2, 10*time.Second)
				if err == nil {
					err = work(ctx, e, w, ms)
				}
				mu.Lock()
				if done += len(ms); done == jobs {
					stop()
				}
				if err != nil && ctx.Err() == nil {
					faults = append(faults, err)
					stop()
				}
				mu.Unlock()
				if ctx.Err() != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	if err := errors.Join(faults...); err != nil {
		return err
	}
	if done < jobs {
		return fmt.Errorf("%d of %d jobs done: %w", done, jobs, context.Cause(ctx))
	}
	return nil
}

func work(ctx context.Context, e *demo.Env, worker int, ms []*consumer.Received) error {
	for _, m := range ms {
		if string(m.Body) == "job 7" {
			// This takes longer, so hide the message for another minute.
			if err := m.Extend(ctx, time.Minute); err != nil {
				return err
			}
			e.Say("worker %d needs more time for %s: until %s", worker, m.Body, m.Deadline().Format(time.TimeOnly))
		}
		if err := m.Ack(ctx); err != nil {
			return err
		}
		e.Say("worker %d has done %s (attempt %d)", worker, m.Body, m.Attempt)
	}
	return nil
}
