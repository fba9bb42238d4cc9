// Command hello sends a message and receives it. It starts a broker of its own,
// unless -namesrv names a cluster.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func main() {
	namesrv := flag.String("namesrv", "", "address of a name server, such as 127.0.0.1:9876")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *namesrv); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, namesrv string) error {
	if namesrv == "" {
		cluster, err := testbroker.Start(ctx, testbroker.Apache("5.3.2"))
		if err != nil {
			return err
		}
		defer cluster.Close(ctx)
		namesrv = cluster.NameServers()[0]
	}

	client, err := rocketmq.NewClient(rocketmq.WithNameServers(namesrv))
	if err != nil {
		return err
	}
	defer client.Close(ctx)

	p, err := producer.New(client, producer.WithAutoCreate(4)) // creates the topic if it does not exist
	if err != nil {
		return err
	}
	res, err := p.Send(ctx, &rocketmq.Message{Topic: "greetings", Tag: "hello", Body: []byte("Hello, RocketMQ")})
	if err != nil {
		return err
	}
	fmt.Println("sent", res.MessageID)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	handler := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		fmt.Printf("received %q\n", m.Body)
		cancel() // a service would go on
		return nil
	})
	c, err := consumer.NewPush(client, "readers",
		consumer.Subscribe("greetings", selector.Tags("hello"), handler))
	if err != nil {
		return err
	}
	return c.Run(ctx) // until ctx ends
}
