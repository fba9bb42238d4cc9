package topology_test

import (
	"context"
	"log"

	"github.com/gorocketmq/rocketmq"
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
