// This program sends and receives a message with the API of the official client.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() {
	ctx := context.Background()
	cluster, err := testbroker.Start(ctx, testbroker.Topic("orders", 1))
	check(err)
	defer cluster.Close(ctx)

	p, err := rocketmq.NewProducer(producer.WithNameServer(cluster.NameServers()))
	check(err)
	check(p.Start())
	defer p.Shutdown()
	_, err = p.SendSync(ctx, primitive.NewMessage("orders", []byte("order 42")))
	check(err)

	c, err := rocketmq.NewPushConsumer(
		consumer.WithNameServer(cluster.NameServers()),
		consumer.WithGroupName("billing"),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	check(err)
	received := make(chan string, 1)
	check(c.Subscribe("orders", consumer.MessageSelector{}, func(_ context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		received <- string(msgs[0].Body)
		return consumer.ConsumeSuccess, nil
	}))
	check(c.Start())
	defer c.Shutdown()
	fmt.Println("received", <-received)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
