// This program gathers the metrics of a send. Unlike the program in the README, it ends by itself.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/contrib/promrmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() {
	ctx := context.Background()
	cluster, err := testbroker.Start(ctx, testbroker.Topic("orders", 1))
	check(err)
	defer cluster.Close(ctx)

	metrics := promrmq.New()
	registry := prometheus.NewRegistry()
	check(registry.Register(metrics))
	client, err := rocketmq.NewClient(append(cluster.ClientOptions(), rocketmq.WithHooks(metrics))...)
	check(err)
	defer client.Close(ctx)
	p, err := producer.New(client)
	check(err)
	_, err = p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 42")})
	check(err)

	families, err := registry.Gather()
	check(err)
	if len(families) == 0 {
		log.Fatal("no metrics after a send")
	}
	fmt.Println("gathered", len(families), "metrics")
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
