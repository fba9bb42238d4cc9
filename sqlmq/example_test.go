package sqlmq_test

// This module has no driver, so these examples are only compiled. Package sqlmqtest runs that of the package.

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

var (
	ctx     context.Context
	client  *rocketmq.Client
	db      *sql.DB
	store   *sqlmq.Store
	tracing producer.Middleware // such as Producer of contrib/otelrmq
)

// must keeps the examples short. A service would return the error.
func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func ExampleNew() {
	store := must(sqlmq.New(client, db, sqlmq.PostgreSQL,
		sqlmq.WithRetention(14*24*time.Hour), sqlmq.WithIsolation(sql.LevelSerializable), sqlmq.WithMiddleware(tracing)))
	if err := store.CreateTables(ctx); err != nil {
		log.Panic(err)
	}
}

func ExampleDDL() {
	for line := range strings.Lines(must(sqlmq.DDL(sqlmq.PostgreSQL, sqlmq.WithTablePrefix("shop.mq_")))) {
		if strings.HasPrefix(line, "CREATE TABLE") {
			fmt.Print(line)
		}
	}
	// Output:
	// CREATE TABLE IF NOT EXISTS "shop"."mq_outbox" (
	// CREATE TABLE IF NOT EXISTS "shop"."mq_inbox" (
	// CREATE TABLE IF NOT EXISTS "shop"."mq_outcomes" (
	// CREATE TABLE IF NOT EXISTS "shop"."mq_meta" (
}

func ExampleStore_Add() {
	err := store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1)`, "1001"); err != nil {
			return err
		}
		return store.Add(ctx, tx,
			&rocketmq.Message{Topic: "orders", ShardingKey: "1001", Body: []byte("1001")},
			&rocketmq.Message{Topic: "unpaid", Delay: rocketmq.DelayFor(30 * time.Minute), Body: []byte("1001")})
	})
	if err != nil {
		log.Panic(err)
	}
}

// An order is closed after 15 minutes, unless its payment cancels the timer.
func ExampleStore_Schedule() {
	store := must(sqlmq.New(client, db, sqlmq.PostgreSQL, sqlmq.WithTimers()))
	err := store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		expired := &rocketmq.Message{Topic: "orders", Tag: "expired", Body: []byte("1001")}
		return store.Schedule(ctx, tx, "1001", rocketmq.DelayFor(15*time.Minute), expired)
	})
	if err != nil {
		log.Panic(err)
	}

	var inTime bool
	err = store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) (err error) {
		inTime, err = store.Cancel(ctx, tx, "orders", "expired", "1001")
		return err
	})
	fmt.Println(inTime, err)
}

func ExampleRelay() {
	relay := must(sqlmq.NewRelay(store, sqlmq.WithPollInterval(time.Second), sqlmq.WithProducer(producer.WithCompression(producer.ZSTD))))
	if err := relay.Run(ctx); err != nil {
		log.Panic(err)
	}
}

func ExampleStore_Entries() {
	for e, err := range store.Entries(ctx, sqlmq.AllParked()) {
		if err == nil {
			log.Printf("discarding %s: %s", e.ID, e.Reason)
			_, err = store.DiscardAll(ctx, sqlmq.ByID(e.ID))
		}
		if err != nil {
			log.Panic(err)
		}
	}
}

func ExampleProducer_Send() {
	p := must(sqlmq.NewProducer(store, "shop"))
	must(p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("1001")}, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1)`, "1001")
		return err
	}))
}

// Each payment is booked once, even if it arrives in two different messages.
func ExampleTyped() {
	type payment struct{ Account, Cents int }
	inbox := must(sqlmq.NewInbox(store, sqlmq.PerGroup, sqlmq.WithKey(func(m *rocketmq.MessageView) string { return m.Properties.Get("payment") })))
	book := sqlmq.Typed(inbox, func(ctx context.Context, tx *sql.Tx, p *payment, _ *rocketmq.MessageView) error {
		_, err := tx.ExecContext(ctx, `UPDATE accounts SET cents = cents + $1 WHERE id = $2`, p.Cents, p.Account)
		return err
	})
	c := must(consumer.NewPush(client, "billing", consumer.Subscribe("payments", selector.All(), book)))
	if err := c.Run(ctx); err != nil {
		log.Panic(err)
	}
}
