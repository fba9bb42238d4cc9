// Command tracing records message traces and prints them. The RocketMQ dashboard and
// "mqadmin queryMsgTraceById" can also show them.
package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

func main() { demo.Main(example) }

const messages = 3

func example(ctx context.Context, e *demo.Env) (err error) {
	topic, err := e.Topic(ctx, "Orders", 4)
	if err != nil {
		return err
	}
	// A topic of its own keeps these traces apart from those of other programs.
	traces, err := e.Topic(ctx, "Traces", 1)
	if err != nil {
		return err
	}
	cl, err := e.Client(rocketmq.WithTrace(traces))
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, cl) }()
	p, err := producer.New(cl, producer.WithGroup(e.Name("orders")))
	if err != nil {
		return err
	}
	for i := range messages {
		r, err := p.Send(ctx, &rocketmq.Message{Topic: topic, Keys: []string{fmt.Sprint("order-", i)}, Body: []byte("tea")})
		if err != nil {
			return errors.Join(err, p.Close(ctx))
		}
		e.Say("sent   %s", r.MessageID)
	}
	if err := p.Close(ctx); err != nil { // sends the last records
		return err
	}

	all := make(chan struct{})
	seen := 0
	c, err := consumer.NewPush(cl, e.Name("traces"),
		consumer.Subscribe(traces, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			for record := range strings.SplitSeq(strings.TrimSuffix(string(m.Body), "\x02"), "\x02") {
				// Pub, time, region, group, topic, id, tags, keys, store host, length, milliseconds, ...
				f := strings.Split(record, "\x01")
				if f[0] != "Pub" || len(f) < 14 {
					continue
				}
				e.Say("traced %s: %s, %s bytes stored by %s in %s ms, success %s", f[5], f[7], f[9], f[8], f[10], f[13])
				if seen++; seen == messages {
					close(all)
				}
			}
			return nil
		}), consumer.Concurrency(1)))
	if err != nil {
		return err
	}
	stop, err := demo.Start(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	for {
		select {
		case <-all:
			return nil
		case <-time.After(time.Second):
			for _, err := range admin.New(cl).Read(ctx, traces, admin.Range{Last: 1}) {
				if errors.Is(err, rocketmq.ErrNotFound) {
					return errors.New("no traces were recorded: the servers need traceOn=true, which is not the default of Apache's proxy")
				}
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
