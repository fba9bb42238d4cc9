// Command transaction sends messages that are delivered only if a local transaction
// commits. The outcome of one transaction is unknown at first, and the broker asks
// for it.
package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/examples/internal/demo"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func main() { demo.Main(example) }

// accounts represents a database with a row for each transaction that is decided. An empty line
// means that it was aborted.
type accounts struct {
	mu    sync.Mutex
	lines map[string]string
}

// write inserts a row unless the transaction has one, and reports whether it has committed.
func (a *accounts) write(tx, line string) (committed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, decided := a.lines[tx]; !decided {
		a.lines[tx] = line
	}
	return a.lines[tx] != ""
}

func example(ctx context.Context, e *demo.Env) (err error) {
	topic, err := e.TypedTopic(ctx, "Transfers", 4, testbroker.TypeTransaction)
	if err != nil {
		return err
	}
	cl, err := e.Client()
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, cl) }()

	db := &accounts{lines: make(map[string]string)}
	tp, err := txn.NewProducer(cl, e.Name("transfers"), func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		// The broker asks any process of the group, after 6 s or more. The transaction may
		// still be running, so the check aborts it unless it has committed.
		if db.write(half.TransactionID, "") {
			e.Say("the broker asks about %q: it is in the database", half.Body)
			return txn.Commit, nil
		}
		return txn.Rollback, nil
	})
	if err != nil {
		return err
	}
	defer func() { demo.Close(ctx, &err, tp) }()

	came := make(chan string, 10)
	c, err := consumer.NewPush(cl, e.Name("bank"),
		consumer.Subscribe(topic, selector.Tags("transfer"), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			e.Say("delivered: %s", m.Body)
			came <- string(m.Body)
			return nil
		})))
	if err != nil {
		return err
	}
	stop, err := demo.Start(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()

	message := func(text string) *rocketmq.Message {
		return &rocketmq.Message{Topic: topic, Tag: "transfer", Body: []byte(text)}
	}
	// transfer reports the result to the customer.
	transfer := func(text string, local func(tx string) (txn.State, error)) {
		res, err := tp.Send(ctx, message(text), func(_ context.Context, tx txn.Tx) (txn.State, error) { return local(tx.ID) })
		switch {
		case err == nil:
			// The transaction is in the database. Its message will be delivered, even if
			// the broker has not confirmed that yet (res.Unconfirmed).
			e.Say("done: %s", text)
		case errors.Is(err, txn.ErrUnknown):
			e.Say("unknown until the broker checks: %s: %v", text, err)
		case errors.Is(err, txn.ErrLost):
			// The transaction committed, but its message is lost. Inform the bank in
			// another way.
			e.Say("done, but its message is lost, transaction %s: %v", res.TransactionID, err)
		default:
			e.Say("not done: %s: %v", text, err)
		}
	}
	// 1. The transaction commits, and the message is delivered.
	transfer("10 EUR to Ann", func(tx string) (txn.State, error) {
		if !db.write(tx, "10 EUR to Ann") {
			return txn.Rollback, errors.New("aborted by a check")
		}
		return txn.Commit, nil
	})
	// 2. The transaction is rolled back, and the message is dropped.
	transfer("1000000 EUR to Bob", func(string) (txn.State, error) {
		return txn.Rollback, errors.New("not enough money")
	})
	// 3. The database commits but does not answer in time. The broker asks later.
	transfer("30 EUR to Dee", func(tx string) (txn.State, error) {
		db.write(tx, "30 EUR to Dee")
		return txn.Unknown, errors.New("no answer from the database")
	})

	ask := time.NewTicker(time.Second)
	defer ask.Stop()
	for got := 0; got < 2; {
		select {
		case text := <-came:
			if text == "1000000 EUR to Bob" {
				return errors.New("a rolled back message was delivered")
			}
			got++
		case <-ask.C:
			e.CheckTransactions()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
