package topology_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/topology"
)

func ExamplePlan() {
	plan := topology.Plan{
		Topics: []topology.Topic{{Name: "payments", Type: topology.FIFO}},
		Groups: []topology.Group{{Name: "ledger", Ordered: true}},
	}
	ctx := context.Background()
	client, err := rocketmq.NewClient(rocketmq.FromEnvironment())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close(ctx)
	report, err := plan.Check(ctx, client)
	if err != nil {
		log.Print(err) // has each difference, with the command that corrects it
		return
	}
	log.Print(report)
}

func ExamplePlan_Covers() {
	type Payment struct{ Account string }
	paid := event.Type[Payment]{Topic: "payments", Tag: "paid", ShardingKey: func(p *Payment) string { return p.Account }}
	plan := topology.Plan{
		Topics: []topology.Topic{paid.Needs()},
		Groups: []topology.Group{{Name: "ledger"}}, // lacks Ordered
	}
	client, err := rocketmq.NewClient(rocketmq.FromEnvironment())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close(context.Background())
	book := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
	service := consumer.Combine()
	service.Add(consumer.NewOrdered(client, "ledger", consumer.Subscribe("payments", selector.All(), book)))

	if err := plan.Covers(service, paid); err != nil {
		log.Print(err) // group "ledger" has an ordered consumer, but is not Ordered in the plan
	}
}

// A service that only sends has no consumers to compare.
func ExamplePlan_Covers_events() {
	type Reminder struct{ Order string }
	due := event.Type[Reminder]{Topic: "reminders", Tag: "due", Delay: rocketmq.DelayFor(time.Hour)}
	plan := topology.Plan{Topics: []topology.Topic{{Name: "reminders"}}}

	fmt.Println(plan.Covers(nil, due))
	// Output:
	// rocketmq: invalid option: topology: topic "reminders" has the type NORMAL, but an event of it has a Delay, so Apache's proxy refuses the event
}
