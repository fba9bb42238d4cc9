// This program only creates a store, so it needs no database. "make sql" tests pgxmq with one.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/contrib/pgxmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() {
	ctx := context.Background()
	cluster, err := testbroker.Start(ctx)
	check(err)
	defer cluster.Close(ctx)
	client, err := rocketmq.NewClient(cluster.ClientOptions()...)
	check(err)
	defer client.Close(ctx)

	pool, err := pgxpool.New(ctx, "host=/nonexistent") // a pool connects at its first use
	check(err)
	defer pool.Close()
	store, err := pgxmq.New(client, pool)
	check(err)
	check(store.Close())
	fmt.Println("created a store")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
