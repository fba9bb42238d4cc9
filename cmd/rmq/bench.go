package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/sync/errgroup"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

const (
	benchHeader = 16 // a body starts with its number and the time at which it was sent
	benchLimit  = 50_000_000
	benchStall  = 30 * time.Second // how long the consumer may receive nothing
)

func benchCommand() command {
	return command{
		use: "bench", summary: "Measure throughput and latency",
		details: `It sends to a new topic, consumes at the same time, and then deletes the topic
and the group. Brokers free the disk space when the messages expire. Latencies
count from the start of a send to its acknowledgement, and to the delivery.`,
		examples: []string{"rmq bench", "rmq bench --senders 1 --count 10000 --size 100"},
		flags: []cli.Flag{
			intFlag("count,c N", 100_000, 1, "number of messages"),
			intFlag("size BYTES", 1024, benchHeader, "size of each body"),
			intFlag("senders N", 64, 1, "concurrent sends"),
			intFlag("queues N", 8, 1, "queues on each broker"),
		},
		run: bench,
	}
}

// benchmark is one run of "rmq bench". Latencies are indexed by the number of the message.
type benchmark struct {
	*call
	name            string // of the topic and the group
	epoch           time.Time
	sends, arrivals []atomic.Int64 // latencies
	started         atomic.Int64
	missing         atomic.Int64
	complete        chan time.Time
}

func bench(ctx context.Context, c *call) (err error) {
	n := c.cmd.Int("count")
	if n > benchLimit || c.cmd.Int("size") > maxInput {
		return c.usagef("the limits are --count %d and --size %d", benchLimit, maxInput)
	}
	b := &benchmark{
		call: c, name: "rmq-bench-" + rand.Text()[:8], epoch: time.Now(),
		sends: make([]atomic.Int64, n), arrivals: make([]atomic.Int64, n), complete: make(chan time.Time, 1),
	}
	b.missing.Store(int64(n))
	if err = c.admin.CreateTopic(ctx, admin.TopicConfig{Name: b.name, Queues: c.cmd.Int("queues")}); failed(err) {
		return err
	}
	cleanup := context.WithoutCancel(ctx)
	defer func() { err = errors.Join(err, c.admin.DeleteTopic(cleanup, b.name)) }()
	if err != nil {
		return err
	}
	if err = c.admin.SetGroup(ctx, admin.GroupConfig{Name: b.name}); err != nil {
		return err
	}
	c.notef("Sending %s of %d bytes to %s.", count(n, "message"), c.cmd.Int("size"), c.target.NameServers)
	return errors.Join(b.run(ctx), c.admin.DeleteGroup(cleanup, b.name))
}

func (b *benchmark) run(ctx context.Context) error {
	member, err := consumer.NewPush(b.client, b.name, consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe(b.name, selector.All(), consumer.Each(b.receive), consumer.Batch(32)))
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return member.Run(ctx) })
	g.Go(func() error {
		if err := member.Ready(ctx); err != nil {
			return err
		}
		return errors.Join(b.measure(ctx), member.Close(ctx))
	})
	return g.Wait()
}

func (b *benchmark) measure(ctx context.Context) error {
	p, err := producer.New(b.client, producer.WithTimeout(b.cmd.Duration("timeout")))
	if err != nil {
		return err
	}
	begin := time.Now()
	senders, sending := errgroup.WithContext(ctx)
	for range min(b.cmd.Int("senders"), len(b.sends)) {
		senders.Go(func() error { return b.send(sending, p) })
	}
	if err := errors.Join(senders.Wait(), p.Close(ctx)); err != nil {
		return err
	}
	sent := time.Since(begin)
	end, err := b.awaitArrivals(ctx)
	if err != nil {
		return err
	}
	return b.print([]benchRow{b.row("send", sent, b.sends), b.row("receive", end.Sub(begin), b.arrivals)})
}

func (b *benchmark) send(ctx context.Context, p *producer.Producer) error {
	m := &rocketmq.Message{Topic: b.name, Body: make([]byte, b.cmd.Int("size"))}
	_, _ = rand.Read(m.Body) // so that compression gains nothing; it never fails
	for {
		i, begin := b.started.Add(1)-1, time.Since(b.epoch)
		if i >= int64(len(b.sends)) {
			return nil
		}
		binary.BigEndian.PutUint64(m.Body, uint64(i))
		binary.BigEndian.PutUint64(m.Body[8:], uint64(begin))
		if _, err := p.Send(ctx, m); err != nil {
			return err
		}
		b.sends[i].Store(int64(time.Since(b.epoch) - begin))
	}
}

// receive records the first delivery of each of our messages.
func (b *benchmark) receive(_ context.Context, m *rocketmq.MessageView) error {
	if len(m.Body) < benchHeader {
		return nil
	}
	i, begin := binary.BigEndian.Uint64(m.Body), binary.BigEndian.Uint64(m.Body[8:])
	latency := max(1, int64(time.Since(b.epoch))-int64(begin))
	if i < uint64(len(b.arrivals)) && b.arrivals[i].CompareAndSwap(0, latency) && b.missing.Add(-1) == 0 {
		b.complete <- time.Now()
	}
	return nil
}

func (b *benchmark) awaitArrivals(ctx context.Context) (end time.Time, err error) {
	for {
		missing := b.missing.Load()
		select {
		case end = <-b.complete:
			return end, nil
		case <-ctx.Done():
			return end, ctx.Err()
		case <-time.After(benchStall):
			if b.missing.Load() == missing {
				return end, fmt.Errorf("%s did not arrive within %v", count(missing, "message"), benchStall)
			}
		}
	}
}

type benchRow struct {
	Operation string  `json:"operation" text:"Operation"`
	Messages  int     `json:"messages" text:"Messages"`
	Rate      float64 `json:"messagesPerSecond" text:"Msg/s"`
	Megabytes float64 `json:"megabytesPerSecond" text:"MB/s"`
	P50       millis  `json:"p50Ms" text:"p50"`
	P99       millis  `json:"p99Ms" text:"p99"`
	Max       millis  `json:"maxMs" text:"Max"`
}

func (b *benchmark) row(operation string, took time.Duration, latencies []atomic.Int64) benchRow {
	n := len(latencies)
	sorted := make([]millis, n)
	for i := range latencies {
		sorted[i] = millis(latencies[i].Load())
	}
	slices.Sort(sorted)
	rate := float64(n) / max(took, time.Microsecond).Seconds() // some clocks are coarse
	return benchRow{operation, n, rate, rate * float64(b.cmd.Int("size")) / 1e6, sorted[n/2], sorted[n-1-n/100], sorted[n-1]}
}
