package grpcmq_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Only the options of the client say that this goes over gRPC.
func ExampleEnable() {
	ctx := context.Background()
	cluster, err := testbroker.Start(ctx, testbroker.Proxy(), testbroker.Topic("orders", 4))
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close(ctx)

	client, err := rocketmq.NewClient(rocketmq.WithNameServers(cluster.Endpoints()), grpcmq.Enable())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close(ctx)

	p, err := producer.New(client)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")}); err != nil {
		log.Fatal(err)
	}

	c, err := consumer.NewSimple(client, "billing", consumer.FromTopic("orders", selector.Expr{}))
	if err != nil {
		log.Fatal(err)
	}
	messages, err := c.Receive(ctx, 32, 30*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", messages[0].Body)
	if err := c.AckAll(ctx, messages...); err != nil {
		log.Fatal(err)
	}
	// Output: order 1001
}
