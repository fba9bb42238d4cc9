package main

import (
	"context"
	"fmt"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// official runs the work with github.com/apache/rocketmq-client-go/v2 and its
// defaults.
type official struct {
	w      workload
	topics *rotation // for send and async
	p      rocketmq.Producer
	tp     rocketmq.TransactionProducer
	c      rocketmq.PushConsumer
	room   chan struct{} // limits pending sends, which the client does not
}

func (d *official) startSender(nameServer, group string, inflight int) (err error) {
	d.room = make(chan struct{}, inflight)
	opts := []producer.Option{producer.WithNameServer([]string{nameServer}), producer.WithGroupName(group)}
	if !d.w.Defaults {
		opts = append(opts, producer.WithRetry(2), producer.WithSendMsgTimeout(10*time.Second))
	}
	if d.w.Op == "txn" {
		if d.tp, err = rocketmq.NewTransactionProducer(committer{}, opts...); err != nil {
			return err
		}
		return d.tp.Start()
	}
	if d.p, err = rocketmq.NewProducer(opts...); err != nil {
		return err
	}
	return d.p.Start()
}

func (d *official) send(ctx context.Context, body []byte) error {
	return sendOK(d.p.SendSync(ctx, primitive.NewMessage(d.topics.next(), body)))
}

func sendOK(res *primitive.SendResult, err error) error {
	if err == nil && res.Status != primitive.SendOK {
		err = fmt.Errorf("send status %d", res.Status)
	}
	return err
}

func (d *official) async(ctx context.Context, body []byte, done func(error)) {
	d.room <- struct{}{}
	err := d.p.SendAsync(ctx, func(_ context.Context, res *primitive.SendResult, err error) {
		<-d.room
		done(sendOK(res, err))
	}, primitive.NewMessage(d.topics.next(), body))
	if err != nil {
		<-d.room
		done(err)
	}
}

func (d *official) oneway(ctx context.Context, body []byte) error {
	return d.p.SendOneWay(ctx, primitive.NewMessage(d.w.topic(), body))
}

func (d *official) batch(ctx context.Context, body []byte, n int) error {
	ms := make([]*primitive.Message, n)
	for i := range ms {
		ms[i] = primitive.NewMessage(d.w.topic(), body)
	}
	return sendOK(d.p.SendSync(ctx, ms...))
}

func (d *official) transact(ctx context.Context, body []byte) error {
	res, err := d.tp.SendMessageInTransaction(ctx, primitive.NewMessage(d.w.topic(), body))
	if err != nil {
		return err
	}
	return sendOK(res.SendResult, nil)
}

// committer commits every transaction.
type committer struct{}

// ExecuteLocalTransaction implements primitive.TransactionListener.
func (committer) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

// CheckLocalTransaction implements primitive.TransactionListener.
func (committer) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

func (d *official) startConsumer(nameServer, group string, workers int, got func([]byte)) (err error) {
	opts := []consumer.Option{
		consumer.WithNameServer([]string{nameServer}),
		consumer.WithGroupName(group),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
	}
	if workers > 0 {
		opts = append(opts, consumer.WithConsumeGoroutineNums(workers))
	}
	if d.c, err = rocketmq.NewPushConsumer(opts...); err != nil {
		return err
	}
	var wanted consumer.MessageSelector
	if d.w.Tag != "" {
		wanted = consumer.MessageSelector{Type: consumer.TAG, Expression: d.w.Tag}
	}
	handler := func(_ context.Context, ms ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range ms {
			got(m.Body)
		}
		return consumer.ConsumeSuccess, nil
	}
	for _, topic := range d.w.topics() {
		if err := d.c.Subscribe(topic, wanted, handler); err != nil {
			return err
		}
	}
	return d.c.Start()
}

// stop only stops a consumer if that is measured, because its shutdown takes long.
func (d *official) stop() error {
	if d.w.Closes {
		return d.c.Shutdown()
	}
	if d.tp != nil {
		return d.tp.Shutdown()
	}
	if d.p == nil {
		return nil
	}
	return d.p.Shutdown()
}
