package sqlmq_test

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// An order goes from the outbox of a store through a relay to an inbox. To run this, import a driver
// for SQLite, such as modernc.org/sqlite. It prints "shipping order 1001".
func Example() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1))) // or an Apache RocketMQ cluster
	defer func() { _ = cluster.Close(ctx) }()
	db := must(sql.Open("sqlite", ":memory:"))
	db.SetMaxOpenConns(1) // each connection would have a database of its own
	defer func() { _ = db.Close() }()
	client := must(rocketmq.NewClient(cluster.ClientOptions()...))
	defer func() { _ = client.Close(ctx) }()

	store := must(sqlmq.New(client, db, sqlmq.SQLite))
	if err := store.CreateTables(ctx); err != nil {
		fmt.Println(err)
		return
	}
	err := store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		// Write the order with tx here.
		return store.Add(ctx, tx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
	})
	if err != nil {
		fmt.Println(err)
		return
	}

	ship := must(sqlmq.NewInbox(store, sqlmq.PerGroup)).Each(func(_ context.Context, _ *sql.Tx, m *rocketmq.MessageView) error {
		fmt.Printf("shipping %s\n", m.Body) // write the shipment with the transaction here
		stop()                              // a service would go on
		return nil
	})
	shipping := must(consumer.NewPush(client, "shipping", consumer.Subscribe("orders", selector.All(), ship)))
	if err := consumer.Combine(must(sqlmq.NewRelay(store)), shipping).Run(ctx); err != nil {
		fmt.Println(err)
	}
}
