package interop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/txn"
)

var (
	bySend = &path{name: "`Send`", entries: []string{"producer.Producer.Send"}, newSender: through(sendEach)}
	// With both of these, sends pile up and share requests.
	byConcurrentSends = &path{name: "`Send`, batched", entries: []string{"producer.WithAutoBatch"}, newSender: through(sendConcurrently)}
	byAutoBatch       = &path{name: "`SendAsync`, batched", entries: []string{"producer.WithAutoBatch"}, newSender: through(sendAsync)}
	bySendAsync       = &path{name: "`SendAsync`", entries: []string{"producer.Producer.SendAsync"}, newSender: through(sendAsync, producer.WithAutoBatch(false))}
	byLinger          = &path{name: "`WithLinger`", entries: []string{"producer.WithLinger"}, newSender: through(sendAsync, producer.WithLinger(5*time.Millisecond, 1<<20))}
	bySendBatch       = &path{name: "`SendBatch`", entries: []string{"producer.Producer.SendBatch"}, newSender: through(sendBatch)}
	byOneway          = &path{name: "One-way", entries: []string{"producer.Producer.SendOneway"}, newSender: through(sendOneway)}
	byTransaction     = &path{name: "Transaction", entries: []string{"txn.Producer.Send"}, newSender: newTransactionSender}

	sendPaths = []*path{bySend, byConcurrentSends, bySendAsync, byAutoBatch, byLinger, bySendBatch, byOneway, byTransaction}
)

// A receipt is the outcome of a send.
type receipt struct {
	rocketmq.SendResult
	err   error
	ended bool
}

type senderOptions struct {
	topic    string
	client   []rocketmq.Option
	producer []producer.Option

	defaultTimeouts bool
}

func (o senderOptions) timeouts() []producer.Option {
	if o.defaultTimeouts {
		return nil
	}
	return unhurried
}

// A pathSender is a producer that sends in one way.
type pathSender struct {
	x        *trial
	producer *producer.Producer // nil for transactions, which take no options of sends either
	// begin sends messages. Receipts of asynchronous sends are complete after flush or close.
	begin func(ms []*rocketmq.Message, opts ...producer.SendOption) []receipt
	flush func(ctx context.Context) error
	close func(ctx context.Context) error
}

// sender returns a new producer on the trial's path.
func (x *trial) sender(o senderOptions) *pathSender { return x.path.newSender(x, o) }

// send returns when the sends have ended.
func (s *pathSender) send(ms []*rocketmq.Message, opts ...producer.SendOption) []receipt {
	receipts := s.begin(ms, opts...)
	s.x.ok(s.flush(s.x.ctx))
	return receipts
}

// mustSend is like send, and ends the test unless all have succeeded.
func (s *pathSender) mustSend(ms []*rocketmq.Message, opts ...producer.SendOption) []receipt {
	s.x.Helper()
	receipts := s.send(ms, opts...)
	s.x.allSent(receipts)
	return receipts
}

func (x *trial) allSent(receipts []receipt) {
	x.Helper()
	for i, r := range receipts {
		if !r.ended || r.err != nil {
			x.Fatalf("send %d of %d: ended %t, %v", i, len(receipts), r.ended, r.err)
		}
	}
}

// A sendMethod sends messages with a producer, and fills in their receipts.
type sendMethod func(ctx context.Context, p *producer.Producer, ms []*rocketmq.Message, receipts []receipt, opts []producer.SendOption)

func through(method sendMethod, options ...producer.Option) func(*trial, senderOptions) *pathSender {
	return func(x *trial, o senderOptions) *pathSender {
		p, err := producer.New(x.client(slices.Concat(x.d.publisher, o.client)), slices.Concat(o.timeouts(), options, o.producer)...)
		x.ok(err)
		return &pathSender{x: x, producer: p, flush: p.Flush, close: p.Close, begin: func(ms []*rocketmq.Message, opts ...producer.SendOption) []receipt {
			receipts := make([]receipt, len(ms))
			method(x.ctx, p, ms, receipts, opts)
			return receipts
		}}
	}
}

func sendEach(ctx context.Context, p *producer.Producer, ms []*rocketmq.Message, receipts []receipt, opts []producer.SendOption) {
	for i, m := range ms {
		r, err := p.Send(ctx, m, opts...)
		receipts[i] = receipt{r, err, true}
	}
}

// sendConcurrently has a goroutine for each key, and up to 64 for messages without one.
func sendConcurrently(ctx context.Context, p *producer.Producer, ms []*rocketmq.Message, receipts []receipt, opts []producer.SendOption) {
	shares := map[string][]int{}
	for i, m := range ms {
		sender := cmp.Or(m.ShardingKey, m.LiteTopic, strconv.Itoa(i%64))
		shares[sender] = append(shares[sender], i)
	}
	var senders sync.WaitGroup
	for _, share := range shares {
		senders.Go(func() {
			for _, i := range share {
				sendEach(ctx, p, ms[i:i+1], receipts[i:], opts)
			}
		})
	}
	senders.Wait()
}

func sendAsync(ctx context.Context, p *producer.Producer, ms []*rocketmq.Message, receipts []receipt, opts []producer.SendOption) {
	for i, m := range ms {
		p.SendAsync(ctx, m, func(r rocketmq.SendResult, err error) { receipts[i] = receipt{r, err, true} }, opts...)
	}
}

func sendBatch(ctx context.Context, p *producer.Producer, ms []*rocketmq.Message, receipts []receipt, opts []producer.SendOption) {
	results, err := p.SendBatch(ctx, ms, opts...)
	each, partly := errors.AsType[producer.BatchError](err)
	for i := range ms {
		receipts[i] = receipt{err: err, ended: true}
		if partly {
			receipts[i].err = each[i]
		}
		if results != nil {
			receipts[i].SendResult = results[i]
		}
	}
}

func sendOneway(ctx context.Context, p *producer.Producer, ms []*rocketmq.Message, receipts []receipt, opts []producer.SendOption) {
	for i, m := range ms {
		receipts[i] = receipt{err: p.SendOneway(ctx, m, opts...), ended: true}
	}
}

// newTransactionSender commits every transaction whose local part has run.
func newTransactionSender(x *trial, o senderOptions) *pathSender {
	committed := &x.committedTransactions
	check := func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		if _, ok := committed.Load(half.TransactionID); ok {
			return txn.Commit, nil
		}
		return txn.Unknown, nil
	}
	p, err := txn.NewProducer(x.client(slices.Concat(x.d.publisher, o.client)), x.name, check,
		txn.WithTopics(o.topic), txn.WithProducer(slices.Concat(o.timeouts(), o.producer)...))
	x.ok(err)
	begin := func(ms []*rocketmq.Message, _ ...producer.SendOption) (receipts []receipt) {
		for _, m := range ms {
			r, err := p.Send(x.ctx, m, func(_ context.Context, tx txn.Tx) (txn.State, error) {
				committed.Store(tx.ID, nil)
				return txn.Commit, nil
			})
			receipts = append(receipts, receipt{rocketmq.SendResult{MessageID: r.MessageID, TransactionID: r.TransactionID, Queue: r.Queue}, err, true})
		}
		return receipts
	}
	return &pathSender{x: x, begin: begin, flush: func(context.Context) error { return nil }, close: p.Close}
}
