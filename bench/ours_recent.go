package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// compare.sh leaves out this file, because older commits lack what it uses.
func init() {
	backgroundCommit = txn.WithBackgroundCommit()
	byKey = consumer.ByKey()
	onlyGRPC = grpcmq.Only()
	runSimple = receiveAndAck
	keyToLiteTopic = func(m *rocketmq.Message) { m.LiteTopic, m.ShardingKey = m.ShardingKey, "" }
	followNames = startStreams
}

// startStreams follows the names of the workload: a backlog from its beginning, and paced messages from the end.
func startStreams(ctx context.Context, d *ours, group string, got func([]byte)) error {
	c, err := consumer.NewStreams(d.cl, group, consumer.Subscribe(d.w.topic(), selector.All(), handlerOf(got), consumer.Concurrency(d.w.Workers)))
	if err != nil {
		return err
	}
	d.start(c.Run)
	from := rocketmq.Earliest()
	if d.w.Rate > 0 {
		from = rocketmq.Latest()
	}
	return c.FollowFrom(ctx, from, newKeyedMessages(d.w).keys...)
}

// receiveAndAck runs the workers of a simple consumer until ctx ends. As in ProxyLoad.java, a worker
// receives the next messages while those before are being acknowledged. got is called after that.
func receiveAndAck(ctx context.Context, d *ours, group string, workers int, got func([]byte)) error {
	const perReceive, invisible = 32, time.Minute
	c, err := consumer.NewSimple(d.cl, group, consumer.FromTopic(d.w.topic(), selector.All()))
	if err != nil {
		return err
	}
	lasting := context.WithoutCancel(ctx)
	var wg sync.WaitGroup
	errs := make([]error, workers)
	for i := range errs {
		wg.Go(func() {
			acked := make(chan error, 1)
			acked <- nil
			for {
				ms, err := c.Receive(ctx, perReceive, invisible)
				if errs[i] = <-acked; errs[i] != nil || ctx.Err() != nil {
					return
				} else if err != nil {
					errs[i] = err
					return
				}
				go func() {
					err := c.AckAll(lasting, ms...)
					for i := 0; err == nil && i < len(ms); i++ {
						got(ms[i].Body)
					}
					acked <- err
				}()
			}
		})
	}
	wg.Wait()
	return errors.Join(append(errs, c.Close(lasting))...)
}
