// Command litepull polls for messages, commits offsets, and reads the messages once
// more. Other members of its group would get a share of the queues.
package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

func main() { demo.Main(example) }

const rows = 10

func example(ctx context.Context, e *demo.Env) (err error) {
	topic, err := e.Topic(ctx, "Rows", 2)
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
	for i := range rows {
		if _, err := p.Send(ctx, &rocketmq.Message{Topic: topic, Tag: "row", Body: fmt.Append(nil, "row ", i)}); err != nil {
			return err
		}
	}

	lp, err := consumer.NewLitePull(cl, e.Name("loader"), consumer.FromTopic(topic, selector.Tags("row")),
		consumer.WithManualCommit())
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, lp) }()

	// Process messages one by one, and commit each.
	n, first := 0, map[rocketmq.Queue]int64{}
	for m, err := range lp.Messages(ctx) {
		if err != nil {
			return err
		}
		e.Say("%s (queue %d, offset %d)", m.Body, m.Queue.ID, m.Offset)
		if _, seen := first[m.Queue]; !seen {
			first[m.Queue] = m.Offset
		}
		if err := lp.Commit(ctx, m.Queue); err != nil {
			return err
		}
		if n++; n == rows {
			break
		}
	}
	for _, q := range lp.Assignment() {
		off, _, err := lp.Committed(ctx, q)
		if err != nil {
			return err
		}
		e.Say("queue %d: committed offset %d", q.ID, off)
	}

	// Read the same messages again, in batches.
	for q, offset := range first {
		if err := lp.Seek(ctx, q, rocketmq.AtOffset(offset)); err != nil {
			return err
		}
	}
	for again := 0; again < rows; {
		ms, err := lp.Poll(ctx)
		if err != nil {
			return err
		}
		e.Say("again, %d messages", len(ms))
		again += len(ms)
	}
	return nil
}
