package txn_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// orders stands in for a database. Its table of outcomes has the transaction id as its
// primary key, so of a local transaction and its check only the first can write a row.
// Package sqlmq does the same with a SQL database.
type orders struct {
	mu       sync.Mutex
	rows     []string
	outcomes map[string]txn.State
}

func newOrders() *orders { return &orders{outcomes: map[string]txn.State{}} }

// insert is the local transaction. It writes the order and the outcome, or neither.
func (o *orders) insert(id, order string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.outcomes[id]; ok {
		return errors.New("duplicate key")
	}
	o.outcomes[id] = txn.Commit
	o.rows = append(o.rows, order)
	return nil
}

// check returns the outcome of a transaction. If there is none, the transaction may still be
// running elsewhere, so check first writes the row that keeps it from committing.
func (o *orders) check(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.outcomes[half.TransactionID]; !ok {
		o.outcomes[half.TransactionID] = txn.Rollback
	}
	return o.outcomes[half.TransactionID], nil
}

// must keeps the examples short. A service would return the error.
func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

// exampleCluster starts a cluster with the topic orders, and a client. The clock of the
// brokers moves only with Advance.
func exampleCluster() (ctx context.Context, cluster *testbroker.Cluster, cl *rocketmq.Client, stop func()) {
	ctx = context.Background()
	cluster = must(testbroker.Start(ctx, testbroker.Topic("orders", 1), testbroker.ManualClock(time.Time{})))
	cl = must(rocketmq.NewClient(cluster.ClientOptions()...))
	return ctx, cluster, cl, func() {
		if err := errors.Join(cl.Close(ctx), cluster.Close(ctx)); err != nil {
			log.Panic(err)
		}
	}
}

func ExampleProducer_Send() {
	ctx, cluster, cl, stop := exampleCluster()
	defer stop()
	db := newOrders()
	p := must(txn.NewProducer(cl, "order-service", db.check))

	for _, order := range []string{"order 1001", ""} {
		res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: " + order)},
			func(_ context.Context, tx txn.Tx) (txn.State, error) {
				if order == "" {
					return txn.Rollback, fmt.Errorf("the order is empty")
				}
				if err := db.insert(tx.ID, order); err != nil {
					return txn.Unknown, err // a database may have committed all the same
				}
				return txn.Commit, nil
			})
		switch {
		case err == nil:
			// The order is in the database, and the message is delivered, at the
			// latest after a check.
			fmt.Println("accepted:", order)
		case errors.Is(err, txn.ErrUnknown):
			// The order may exist. A check will decide.
			fmt.Println("not known yet:", err)
		case errors.Is(err, txn.ErrLost):
			// The order is in the database, but no consumer will receive the
			// message. Notify them in another way.
			fmt.Println("accepted, without its message:", res.TransactionID, err)
		default:
			// The order does not exist.
			fmt.Println("refused:", err)
		}
	}
	for _, m := range cluster.Messages("orders") {
		fmt.Println(string(m.Body))
	}
	// Output:
	// accepted: order 1001
	// refused: txn: rolled back: the order is empty
	// created: order 1001
}

// The database has stored the order, but its response was lost. After 6 s the broker
// asks a producer of the group for the outcome.
func ExampleChecker() {
	ctx, cluster, cl, stop := exampleCluster()
	defer stop()
	db := newOrders()
	p := must(txn.NewProducer(cl, "order-service", db.check))

	_, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: order 1001")},
		func(_ context.Context, tx txn.Tx) (txn.State, error) {
			if err := db.insert(tx.ID, "order 1001"); err != nil {
				return txn.Unknown, err
			}
			return txn.Unknown, errors.New("connection reset")
		})
	fmt.Println(err)

	cluster.Advance(5 * time.Second)
	fmt.Println("after 5 s:", len(cluster.Messages("orders")), "messages,", cluster.Undecided(), "undecided")
	cluster.Advance(time.Second)
	fmt.Println("after 6 s:", len(cluster.Messages("orders")), "messages,", cluster.Undecided(), "undecided")
	// Output:
	// txn: the outcome is unknown, a check will decide: connection reset
	// after 5 s: 0 messages, 1 undecided
	// after 6 s: 1 messages, 0 undecided
}

func ExampleProducer_Begin() {
	ctx, cluster, cl, stop := exampleCluster()
	defer stop()
	db := newOrders()
	p := must(txn.NewProducer(cl, "order-service", db.check))

	tx := must(p.Begin(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: order 1001")}))
	if err := db.insert(tx.ID, "order 1001"); err != nil {
		fmt.Println(err) // a check will decide
		return
	}
	fmt.Println(len(cluster.Messages("orders")), "messages before the commit")
	fmt.Println(tx.Commit(ctx))
	fmt.Println(len(cluster.Messages("orders")), "message after it")
	// Output:
	// 0 messages before the commit
	// <nil>
	// 1 message after it
}

// This local transaction may take a minute, so the broker does not ask before.
func ExampleWithImmunity() {
	ctx, cluster, cl, stop := exampleCluster()
	defer stop()
	db := newOrders()
	p := must(txn.NewProducer(cl, "order-service", db.check, txn.WithImmunity(time.Minute)))

	tx := must(p.Begin(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: order 1001")}))
	cluster.Advance(50 * time.Second)
	fmt.Println("after 50 s:", cluster.Undecided(), "undecided")
	cluster.Advance(50 * time.Second)
	fmt.Println("after 100 s:", cluster.Undecided(), "undecided")
	fmt.Println("too late:", db.insert(tx.ID, "order 1001"))
	// Output:
	// after 50 s: 1 undecided
	// after 100 s: 0 undecided
	// too late: duplicate key
}

// lostMessages is a hook that reports the messages which no check will deliver.
type lostMessages struct{}

func (lostMessages) OnUnconfirmed(_ context.Context, u rocketmq.UnconfirmedInfo) {
	if errors.Is(u.Err, txn.ErrLost) {
		fmt.Println("send again:", u.MessageID)
	}
}

// Send does not wait for the broker to confirm the commit, but Close does.
func ExampleWithBackgroundCommit() {
	ctx, cluster, _, stop := exampleCluster()
	defer stop()
	db := newOrders()
	cl := must(rocketmq.NewClient(append(cluster.ClientOptions(), rocketmq.WithHooks(lostMessages{}))...))
	p := must(txn.NewProducer(cl, "order-service", db.check, txn.WithBackgroundCommit()))

	res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: order 1001")},
		func(_ context.Context, tx txn.Tx) (txn.State, error) {
			if err := db.insert(tx.ID, "order 1001"); err != nil {
				return txn.Unknown, err
			}
			return txn.Commit, nil
		})
	fmt.Println(res.State, err, "confirmed:", res.Unconfirmed == nil)
	fmt.Println(cl.Close(ctx))
	fmt.Println(len(cluster.Messages("orders")), "message after Close")
	// Output:
	// commit <nil> confirmed: false
	// <nil>
	// 1 message after Close
}

// This producer replaces one on the official Go client, which had a namespace.
func ExampleWithUnprefixedGroup() {
	ctx, cluster, _, stop := exampleCluster()
	defer stop()
	cluster.CreateTopic("shop%orders", 1)
	cl := must(rocketmq.NewClient(append(cluster.ClientOptions(), rocketmq.WithNamespace("shop"))...))
	defer cl.Close(ctx)
	p := must(txn.NewProducer(cl, "shop-orders", newOrders().check, txn.WithUnprefixedGroup()))

	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: order 1001")},
		func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil }))
	fmt.Println(cluster.Messages("shop%orders")[0].Properties.Get("PGROUP"))
	// Output: shop-orders
}

// This producer has options for its sends and for its checks.
func ExampleWithProducer() {
	ctx, _, cl, stop := exampleCluster()
	defer stop()
	db := newOrders()
	p := must(txn.NewProducer(cl, "order-service", db.check,
		txn.WithProducer(producer.WithTimeout(10*time.Second), producer.WithRetries(4)),
		txn.WithTopics("orders"),
		txn.WithCheckConcurrency(2),
		txn.WithCheckTimeout(5*time.Second)))

	res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("created: order 1001")},
		func(_ context.Context, tx txn.Tx) (txn.State, error) {
			if err := db.insert(tx.ID, "order 1001"); err != nil {
				return txn.Unknown, err
			}
			return txn.Commit, nil
		})
	fmt.Println(res.State, err)
	// Output: commit <nil>
}
