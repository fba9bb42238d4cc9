package consumer_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The topic of one consumer is missing, so the service ends instead of running without it.
func ExampleCombine() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)
	client := must(rocketmq.NewClient(cluster.ClientOptions()...))
	defer client.Close(ctx)

	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
	billing := must(consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), handler)))
	refunds := must(consumer.NewOrdered(client, "refunds", consumer.Subscribe("returns", selector.All(), handler)))

	err := consumer.Combine(billing, refunds).Run(ctx)
	fmt.Println(errors.Is(err, rocketmq.ErrTopicNotFound))
	// Output: true
}
