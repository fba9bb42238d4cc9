package main

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

// These are set in ours_recent.go.
var (
	backgroundCommit txn.Option
	byKey            consumer.SubscribeOption
	onlyGRPC         rocketmq.Option
	runSimple        func(ctx context.Context, d *ours, group string, workers int, got func([]byte)) error

	keyToLiteTopic func(*rocketmq.Message)
	followNames    func(ctx context.Context, d *ours, group string, got func([]byte)) error
)

// ours runs the work with this module's client and its defaults.
type ours struct {
	w      workload
	topics *rotation // for send and async
	cl     *rocketmq.Client
	p      *producer.Producer
	tp     *txn.Producer
	keys   *keyedMessages // nil without sharding keys
	end    context.CancelFunc
	done   chan error
}

func (d *ours) connect(nameServer string) (err error) {
	opts := []rocketmq.Option{rocketmq.WithNameServers(nameServer)}
	if d.w.Via == viaGRPC {
		opts = append(opts, onlyGRPC)
	}
	d.cl, err = rocketmq.NewClient(opts...)
	return err
}

func (d *ours) startSender(nameServer, group string, inflight int) (err error) {
	if err := d.connect(nameServer); err != nil {
		return err
	}
	if d.w.Op == "txn" {
		check := func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }
		var opts []txn.Option
		if d.w.BackgroundCommit {
			opts = append(opts, backgroundCommit)
		}
		d.tp, err = txn.NewProducer(d.cl, group, check, opts...)
		return err
	}
	if d.w.Keys > 0 {
		d.keys = newKeyedMessages(d.w)
	}
	opts := []producer.Option{producer.WithGroup(group)}
	if !d.w.Defaults {
		opts = append(opts, producer.WithRetries(2), producer.WithTimeout(10*time.Second), producer.WithAttemptTimeout(10*time.Second))
		if inflight > 0 {
			opts = append(opts, producer.WithMaxInFlight(inflight), producer.WithMaxInFlightBytes(64<<20))
		}
	}
	d.p, err = producer.New(d.cl, opts...)
	return err
}

func (d *ours) send(ctx context.Context, body []byte) error {
	_, err := d.p.Send(ctx, &rocketmq.Message{Topic: d.topics.next(), Body: body})
	return err
}

func (d *ours) async(ctx context.Context, body []byte, done func(error)) {
	if d.keys != nil {
		m, b := d.keys.next()
		d.p.SendAsync(ctx, m, func(_ rocketmq.SendResult, err error) {
			d.keys.bodies.Put(b)
			done(err)
		})
		return
	}
	d.p.SendAsync(ctx, &rocketmq.Message{Topic: d.topics.next(), Body: body}, func(_ rocketmq.SendResult, err error) { done(err) })
}

func (d *ours) oneway(ctx context.Context, body []byte) error {
	return d.p.SendOneway(ctx, &rocketmq.Message{Topic: d.w.topic(), Body: body})
}

func (d *ours) batch(ctx context.Context, body []byte, n int) error {
	ms := make([]*rocketmq.Message, n)
	for i := range ms {
		ms[i] = &rocketmq.Message{Topic: d.w.topic(), Body: body}
	}
	res, err := d.p.SendBatch(ctx, ms)
	if err == nil && len(res) != n {
		err = fmt.Errorf("%d results of %d messages", len(res), n)
	}
	return err
}

func (d *ours) transact(ctx context.Context, body []byte) error {
	_, err := d.tp.Send(ctx, &rocketmq.Message{Topic: d.w.topic(), Body: body},
		func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
	return err
}

func (d *ours) startConsumer(nameServer, group string, workers int, got func([]byte)) (err error) {
	if err := d.connect(nameServer); err != nil {
		return err
	}
	if d.w.Op == "simple" {
		d.start(func(ctx context.Context) error { return runSimple(ctx, d, group, workers, got) })
		return nil
	}
	wanted := selector.All()
	if d.w.Tag != "" {
		wanted = selector.Tags(d.w.Tag)
	}
	handler := handlerOf(got)
	var c interface{ Run(context.Context) error }
	var tuning []consumer.SubscribeOption
	if workers > 0 {
		tuning = append(tuning, consumer.Concurrency(workers))
	}
	earliest := consumer.StartFrom(rocketmq.Earliest())
	switch {
	case d.w.Keys > 0:
		c, err = consumer.NewOrdered(d.cl, group, consumer.Subscribe(d.w.topic(), wanted, handler, append(tuning, byKey)...), earliest)
	case d.w.Via != "": // the group has offsets
		c, err = consumer.NewPush(d.cl, group, consumer.Subscribe(d.w.topic(), wanted, handler, tuning...))
	case d.w.Read:
		d.start(func(ctx context.Context) error { return d.read(ctx, got) })
		return nil
	case d.w.Pop:
		opts := []consumer.PopOption{earliest}
		for _, topic := range d.w.topics() {
			opts = append(opts, consumer.Subscribe(topic, wanted, handler, tuning...))
		}
		c, err = consumer.NewPop(d.cl, group, opts...)
	default:
		opts := []consumer.PushOption{earliest}
		for _, topic := range d.w.topics() {
			opts = append(opts, consumer.Subscribe(topic, wanted, handler, tuning...))
		}
		c, err = consumer.NewPush(d.cl, group, opts...)
	}
	if err != nil {
		return err
	}
	d.start(c.Run)
	return nil
}

func (d *ours) read(ctx context.Context, got func([]byte)) error {
	for m, err := range admin.New(d.cl).Read(ctx, d.w.topic(), admin.Range{}) {
		if ctx.Err() != nil { // stop has come right after the last message
			return nil
		}
		if err != nil {
			return err
		}
		got(m.Body)
	}
	return nil
}

func handlerOf(got func([]byte)) consumer.Handler {
	return consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		got(m.Body)
		return nil
	})
}

// start runs a consumer until stop.
func (d *ours) start(run func(context.Context) error) {
	var ctx context.Context
	ctx, d.end = context.WithCancel(context.Background())
	d.done = make(chan error, 1)
	go func() { d.done <- run(ctx) }()
}

func (d *ours) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if d.end != nil {
		d.end()
		if err := <-d.done; err != nil {
			return err
		}
	}
	if d.p != nil {
		if err := d.p.Close(ctx); err != nil {
			return err
		}
	}
	if d.tp != nil {
		if err := d.tp.Close(ctx); err != nil {
			return err
		}
	}
	return d.cl.Close(ctx)
}
