package main

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// These must agree with ../rollover_test.go.
const (
	rollKeys     = 60
	virtualNodes = 64
)

// undecided is the third state of a transaction, whose name differs between the releases.
const undecided = primitive.RollbackMessageState + 1

// A part is what one process does in a roll-over. Each role prints "ready" when it has done its
// work or begun to serve, and then runs until SIGTERM. Bodies are the numbers of the messages.
//
//	send       sends n messages from first, with 60 sharding keys in turn, by hash
//	open       leaves n transactions open
//	settle     commits the even transactions that it is asked about, and rolls back the odd ones
//	ordered    consumes in order
//	broadcast  consumes with offsets of its own; unless first is 0, it has run before
//	ring       consumes in a group with consistent hashing
//
// It prints a line that begins with "call" for each message that it handles or is asked about.
type part struct {
	role, namesrv, namespace, topic, group, instance string
	first, n                                         int
}

func (p part) play() error {
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM)
	begin := map[string]func() (func() error, error){
		"send": p.send, "open": p.transact, "settle": p.transact, "ordered": p.consume, "broadcast": p.consume, "ring": p.consume,
	}[p.role]
	if begin == nil {
		return fmt.Errorf("unknown role %q", p.role)
	}
	shutdown, err := begin()
	if err != nil {
		return err
	}
	fmt.Println("ready")
	<-end
	return shutdown()
}

func (p part) producerOptions() []producer.Option {
	return []producer.Option{
		producer.WithNameServer([]string{p.namesrv}),
		producer.WithNamespace(p.namespace),
		producer.WithGroupName(p.group),
		producer.WithSendMsgTimeout(30 * time.Second),
	}
}

func (p part) send() (shutdown func() error, err error) {
	sender, err := rocketmq.NewProducer(append(p.producerOptions(), producer.WithQueueSelector(producer.NewHashQueueSelector()))...)
	if err == nil {
		err = sender.Start()
	}
	for i := p.first; err == nil && i < p.first+p.n; i++ {
		m := primitive.NewMessage(p.topic, []byte(strconv.Itoa(i))).WithShardingKey(fmt.Sprint("account-", i%rollKeys))
		_, err = sender.SendSync(context.Background(), m)
	}
	if err != nil {
		return nil, err
	}
	return sender.Shutdown, nil
}

func (p part) transact() (shutdown func() error, err error) {
	sender, err := rocketmq.NewTransactionProducer(p, p.producerOptions()...)
	if err == nil {
		err = sender.Start()
	}
	first, n := p.first, p.n
	if p.role == "settle" { // the client registers only with the brokers of topics that it has sent to
		first, n = -1, 1
	}
	for i := first; err == nil && i < first+n; i++ {
		_, err = sender.SendMessageInTransaction(context.Background(), primitive.NewMessage(p.topic, []byte(strconv.Itoa(i))))
	}
	if err != nil {
		return nil, err
	}
	return sender.Shutdown, nil
}

// ExecuteLocalTransaction implements primitive.TransactionListener.
func (p part) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	if p.role == "open" {
		return undecided
	}
	return primitive.RollbackMessageState
}

// CheckLocalTransaction implements primitive.TransactionListener.
func (p part) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	if p.role == "open" {
		return undecided
	}
	report(m)
	if n, err := strconv.Atoi(string(m.Body)); err == nil && n%2 == 0 {
		return primitive.CommitMessageState
	}
	return primitive.RollbackMessageState
}

func (p part) consume() (shutdown func() error, err error) {
	opts := []consumer.Option{
		consumer.WithNameServer([]string{p.namesrv}),
		consumer.WithNamespace(p.namespace),
		consumer.WithGroupName(p.group),
		consumer.WithInstance(p.instance),
	}
	if p.first == 0 {
		opts = append(opts, consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	}
	switch p.role {
	case "ordered":
		opts = append(opts, consumer.WithConsumerOrder(true))
	case "broadcast":
		opts = append(opts, consumer.WithConsumerModel(consumer.BroadCasting))
	case "ring":
		opts = append(opts, consumer.WithStrategy(consumer.AllocateByConsistentHash(virtualNodes)))
	}
	c, err := rocketmq.NewPushConsumer(opts...)
	if err != nil {
		return nil, err
	}
	err = c.Subscribe(p.topic, consumer.MessageSelector{}, func(_ context.Context, ms ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range ms {
			report(m)
		}
		return consumer.ConsumeSuccess, nil
	})
	if err != nil {
		return nil, err
	}
	return func() error {
		time.Sleep(500 * time.Millisecond) // Shutdown does not wait until the last calls have moved the offsets
		return c.Shutdown()
	}, c.Start()
}

func report(m *primitive.MessageExt) {
	fmt.Println("call " + url.Values{"n": {string(m.Body)}, "sharding": {m.GetShardingKey()}}.Encode())
}
