package admin_test

import (
	"context"
	"fmt"
	"log"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func Example() {
	ctx := context.Background()
	cluster, err := testbroker.Start(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close(ctx)
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close(ctx)
	a := admin.New(client)

	if err := a.CreateTopic(ctx, admin.TopicConfig{Name: "orders", Queues: 2}); err != nil {
		log.Fatal(err)
	}
	if err := a.StartGroup(ctx, "billing", "orders"); err != nil {
		log.Fatal(err)
	}
	if _, err := a.Send(ctx, &rocketmq.Message{Topic: "orders", Keys: []string{"order-17"}, Body: []byte("2 books")}); err != nil {
		log.Fatal(err)
	}

	found, err := a.MessagesByKey(ctx, "orders", "order-17", admin.Period{})
	if err != nil {
		log.Fatal(err)
	}
	lag, err := a.Lag(ctx, "billing")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("found %q; billing is %d behind\n", found[0].Body, lag.Total())
	// Output: found "2 books"; billing is 1 behind
}

// A service can create its topics each time it starts: CreateTopic only adds what is missing.
func ExampleNew() {
	ctx := context.Background()
	cluster, err := testbroker.Start(ctx) // stands in for your cluster
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close(ctx)
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close(ctx)

	a := admin.New(client)
	if err := a.CreateTopic(ctx, admin.TopicConfig{Name: "orders", Queues: 4}); err != nil {
		log.Fatal(err)
	}
	topic, err := a.Topic(ctx, "orders")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(topic.Name, "has", topic.Queues(), "queues")
	// Output: orders has 4 queues
}
