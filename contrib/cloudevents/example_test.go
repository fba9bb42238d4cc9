package cermq_test

import (
	"context"
	"fmt"
	"log"

	cloudevents "github.com/cloudevents/sdk-go/v2"

	"github.com/gorocketmq/rocketmq"
	cermq "github.com/gorocketmq/rocketmq/contrib/cloudevents"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	cluster, err := testbroker.Start(context.Background(), testbroker.Topic("orders", 4))
	check(err)
	defer cluster.Close(context.Background())
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...))
	check(err)
	defer client.Close(ctx)

	p, err := producer.New(client)
	check(err)
	out, err := cloudevents.NewClient(cermq.NewSender(p, "orders"), cloudevents.WithUUIDs())
	check(err)
	e := cloudevents.NewEvent()
	e.SetSource("/shop")
	e.SetType("order.placed")
	check(e.SetData(cloudevents.ApplicationJSON, map[string]int{"order": 42}))
	check(out.Send(ctx, e))

	r, err := cermq.NewReceiver(client, "billing", "orders")
	check(err)
	in, err := cloudevents.NewClient(r)
	check(err)
	check(in.StartReceiver(ctx, func(e cloudevents.Event) cloudevents.Result {
		fmt.Println(e.Type(), string(e.Data()))
		cancel() // a service would go on
		return cloudevents.ResultACK
	}))
	// Output: order.placed {"order":42}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
