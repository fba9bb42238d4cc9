package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v3"
	"golang.org/x/sync/errgroup"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/producer"
)

const (
	benchHeader = 16 // a body starts with the run, its number and the time at which it was sent
	benchLimit  = 50_000_000
	benchStall  = 30 * time.Second // how long the reader may receive nothing
)

func benchCommand() command {
	return command{
		use: "bench", summary: "Measure throughput and latency",
		details: `It sends to a new topic, reads it at the same time, and then deletes it.
Brokers free the disk space when the messages expire. Latencies
count from the start of a send to its acknowledgement, and to the delivery.

With --topic it uses a topic that exists, and leaves its messages there. Do not
name one that has consumers.`,
		examples: []string{"rmq bench", "rmq bench --senders 1 --count 10000 --size 100", "rmq bench --topic load-test"},
		flags: []cli.Flag{
			intFlag("count,c N", 100_000, 1, "number of messages"),
			intFlag("size BYTES", 1024, benchHeader, "size of each body"),
			intFlag("senders N", 64, 1, "concurrent sends"),
			intFlag("queues N", 8, 1, "queues on each broker"),
			stringFlag("topic TOPIC", "", "use this topic instead of a new one"),
		},
		run: bench,
	}
}

// benchmark is one run of "rmq bench". It reads without a group: the last pulls of a member
// would make brokers create the group again after it was deleted.
type benchmark struct {
	*call
	topic           string
	id              uint32 // tells the messages from those of other runs
	epoch           time.Time
	sends, arrivals []millis // latencies, by the number of the message
	started         atomic.Int64
	shown           *progressLine
}

func bench(ctx context.Context, c *call) error {
	n := c.cmd.Int("count")
	if n > benchLimit || c.cmd.Int("size") > maxInput {
		return c.usagef("the limits are --count %d and --size %d", benchLimit, maxInput)
	}
	b := &benchmark{call: c, topic: c.cmd.String("topic"), id: mathrand.Uint32(), sends: make([]millis, n), arrivals: make([]millis, n)}
	if b.topic != "" {
		if c.cmd.IsSet("queues") {
			return c.usagef("use either --topic or --queues")
		}
		return b.run(ctx)
	}
	b.topic = "rmq-bench-" + rand.Text()[:8]
	err := c.admin.CreateTopic(ctx, admin.TopicConfig{Name: b.topic, Queues: c.cmd.Int("queues")})
	if errors.Is(err, rocketmq.ErrUnsupported) {
		return fmt.Errorf("%w, or pass an existing topic with --topic", err)
	} else if noResult(err) {
		return err
	}
	return errors.Join(err, b.run(ctx), c.admin.DeleteTopic(context.WithoutCancel(ctx), b.topic))
}

func (b *benchmark) run(ctx context.Context) error {
	// The reader begins with the topic's last message. When it has one, it is ready for all that follow.
	if _, err := b.admin.Send(ctx, &rocketmq.Message{Topic: b.topic, Body: []byte("rmq bench")}); err != nil {
		return err
	}
	b.notef("Sending %s of %d bytes to %s.", count(len(b.sends), "message"), b.cmd.Int("size"), b.target.NameServers)
	b.shown = b.startProgress("Received", "message", int64(len(b.sends)))
	var sent, received time.Duration
	g, ctx := errgroup.WithContext(ctx)
	timed := func(took *time.Duration, work func() error) {
		g.Go(func() error {
			defer func() { *took = time.Since(b.epoch) }()
			return work()
		})
	}
	startSending := sync.OnceFunc(func() {
		b.epoch = time.Now()
		timed(&sent, func() error { return b.sendAll(ctx) })
	})
	timed(&received, func() error { return b.receiveAll(ctx, startSending) })
	err := g.Wait()
	if b.shown.stop(); err != nil {
		return err
	}
	return b.print([]benchRow{b.row("send", sent, b.sends), b.row("receive", received, b.arrivals)})
}

func (b *benchmark) sendAll(ctx context.Context) error {
	p, err := producer.New(b.client, producer.WithTimeout(b.cmd.Duration("timeout")))
	if err != nil {
		return err
	}
	senders, sending := errgroup.WithContext(ctx)
	for range min(b.cmd.Int("senders"), len(b.sends)) {
		senders.Go(func() error { return b.send(sending, p) })
	}
	return errors.Join(senders.Wait(), p.Close(ctx))
}

func (b *benchmark) send(ctx context.Context, p *producer.Producer) error {
	m := &rocketmq.Message{Topic: b.topic, Body: make([]byte, b.cmd.Int("size"))}
	_, _ = rand.Read(m.Body) // so that compression gains nothing; it never fails
	for {
		i, begin := b.started.Add(1)-1, time.Since(b.epoch)
		if i >= int64(len(b.sends)) {
			return nil
		}
		binary.BigEndian.PutUint32(m.Body, b.id)
		binary.BigEndian.PutUint32(m.Body[4:], uint32(i))
		binary.BigEndian.PutUint64(m.Body[8:], uint64(begin))
		if _, err := p.Send(ctx, m); err != nil {
			return err
		}
		b.sends[i] = millis(time.Since(b.epoch) - begin)
	}
}

func (b *benchmark) receiveAll(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(benchStall, func() { cancel(fmt.Errorf("none arrived for %v", benchStall)) })
	defer stalled.Stop()
	missing := len(b.arrivals)
	for m, err := range b.admin.Tail(ctx, b.topic, admin.Range{Last: 1}) {
		if err != nil {
			return err
		}
		if ready(); b.recordArrival(m.Body) {
			b.shown.done.Add(1)
			if missing--; missing == 0 {
				return nil
			}
			stalled.Reset(benchStall)
		}
	}
	return fmt.Errorf("waiting for %s: %w", count(missing, "message"), context.Cause(ctx))
}

// recordArrival returns false for duplicates, and for messages of others.
func (b *benchmark) recordArrival(body []byte) bool {
	if len(body) < benchHeader || binary.BigEndian.Uint32(body) != b.id {
		return false
	}
	i, begin := binary.BigEndian.Uint32(body[4:]), binary.BigEndian.Uint64(body[8:])
	if i >= uint32(len(b.arrivals)) || b.arrivals[i] != 0 {
		return false
	}
	b.arrivals[i] = max(1, millis(time.Since(b.epoch))-millis(begin))
	return true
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

func (b *benchmark) row(operation string, took time.Duration, latencies []millis) benchRow {
	n := len(latencies)
	slices.Sort(latencies)
	rate := float64(n) / max(took, time.Microsecond).Seconds() // some clocks are coarse
	return benchRow{operation, n, rate, rate * float64(b.cmd.Int("size")) / 1e6, latencies[n/2], latencies[n-1-n/100], latencies[n-1]}
}
