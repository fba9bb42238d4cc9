// Command ordered sends the steps of many orders, with the order number as the sharding key, and
// handles them twice: one at a time for each queue, and one at a time for each key. Both keep the
// steps of an order in sequence, even if one fails, but the second is many times as fast.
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
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() { demo.Main(example) }

const (
	orders = 200
	work   = 5 * time.Millisecond // of each step, as for a write to a database
)

var steps = []string{"placed", "paid", "packed", "shipped"}

func example(ctx context.Context, e *demo.Env) (err error) {
	topic, err := e.TypedTopic(ctx, "Steps", 4, testbroker.TypeFIFO)
	if err != nil {
		return err
	}
	cl, err := e.Client()
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, cl) }()
	p, err := producer.New(cl)
	if err != nil {
		return err
	}
	for _, step := range steps {
		for i := range orders {
			// Messages with the same sharding key go to the same queue.
			m := &rocketmq.Message{Topic: topic, Tag: "step", ShardingKey: fmt.Sprint("order-", i), Body: []byte(step)}
			if _, err := p.Send(ctx, m); err != nil {
				return err
			}
		}
	}
	if err := consume(ctx, e, cl, topic, "queue"); err != nil {
		return err
	}
	return consume(ctx, e, cl, topic, "key", consumer.ByKey(), consumer.Concurrency(256))
}

// consume handles all steps as a new group, and prints the rate.
func consume(ctx context.Context, e *demo.Env, cl *rocketmq.Client, topic, by string, opts ...consumer.SubscribeOption) (err error) {
	var (
		mu    sync.Mutex
		at    = make(map[string]int) // completed steps of each order
		done  int
		began = sync.OnceValue(time.Now)
	)
	running, end := context.WithCancelCause(ctx)
	defer end(nil)
	finished := errors.New("all steps are done")
	handle := func(_ context.Context, m *rocketmq.MessageView) error {
		began()
		time.Sleep(work)
		if m.ShardingKey == "order-3" && string(m.Body) == "packed" && m.Attempt == 1 {
			return errors.New("out of boxes") // it comes again before "shipped"
		}
		mu.Lock()
		defer mu.Unlock()
		if want := steps[at[m.ShardingKey]%len(steps)]; string(m.Body) != want {
			end(fmt.Errorf("%s: %s came before %s", m.ShardingKey, m.Body, want))
		}
		at[m.ShardingKey]++
		if done++; done == orders*len(steps) {
			e.Say("order by %s: %d steps in sequence, %.0f a second", by, done, float64(done)/time.Since(began()).Seconds())
			end(finished)
		}
		return nil
	}
	c, err := consumer.NewOrdered(cl, e.Name("by-"+by), consumer.WithBackoff(work, time.Minute),
		consumer.Subscribe(topic, selector.Tags("step"), consumer.Each(handle), opts...))
	if err != nil {
		return err
	}
	if err := c.Run(running); err != nil || context.Cause(running) == finished {
		return err
	}
	return context.Cause(running)
}
