// Command ordered sends the steps of several orders, with the order number as the
// sharding key. The steps of each order are handled one after the other, and
// different orders at the same time.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() { demo.Main(example) }

const orders = 6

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

	var mu sync.Mutex
	at := make(map[string]int) // completed steps of each order
	failedOnce := false
	all := make(chan struct{})
	c, err := consumer.NewOrdered(cl, e.Name("ordered"), consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe(topic, selector.Tags("step"), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			mu.Lock()
			defer mu.Unlock()
			if m.ShardingKey == "order-3" && string(m.Body) == "packed" && !failedOnce {
				failedOnce = true
				return errors.New("out of boxes") // the same message is delivered again, before all others
			}
			if want := steps[at[m.ShardingKey]]; string(m.Body) != want {
				return consumer.DeadLetter(fmt.Errorf("%s: %s came before %s", m.ShardingKey, m.Body, want))
			}
			if at[m.ShardingKey]++; at[m.ShardingKey] == len(steps) {
				e.Say("%s has gone through %v (queue %d, last step at attempt %d)", m.ShardingKey, steps, m.Queue.ID, m.Attempt)
			}
			total := 0
			for _, n := range at {
				total += n
			}
			if total == orders*len(steps) {
				close(all)
			}
			return nil
		})))
	if err != nil {
		return err
	}
	p, err := producer.New(cl)
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, p) }()
	for _, step := range steps {
		for i := range orders {
			// Messages with the same sharding key go to the same queue.
			m := &rocketmq.Message{Topic: topic, Tag: "step", ShardingKey: fmt.Sprint("order-", i), Body: []byte(step)}
			if _, err := p.Send(ctx, m); err != nil {
				return err
			}
		}
	}
	stop, err := demo.Start(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	select {
	case <-all:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
