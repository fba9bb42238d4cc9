package event_test

import (
	"context"
	"fmt"
	"log"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/event"
)

type invoice struct {
	ID string `json:"id"`
}

func ExampleType() {
	issued := event.Type[invoice]{Topic: "invoices", Tag: "issued", ShardingKey: func(i *invoice) string { return i.ID }}
	m, err := issued.Message(&invoice{ID: "1001"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(m.Topic, m.Tag, m.ShardingKey, string(m.Body))
	// Output: invoices issued 1001 {"id":"1001"}
}

func ExampleRouter() {
	issued := event.Type[invoice]{Topic: "invoices", Tag: "issued"}
	router := event.Router{
		issued.Handle(func(_ context.Context, i *invoice, _ *rocketmq.MessageView) error {
			fmt.Println("mailing invoice", i.ID)
			return nil
		}),
		event.IgnoreOthers(),
	}
	// A service passes router.Subscribe() to the constructor of its consumer.
	topic, filter, _ := router.Subscription()
	fmt.Println(topic, filter)
	// Output: invoices issued
}

func ExampleBatch() {
	issued := event.Type[invoice]{Topic: "invoices", Tag: "issued"}
	imported := event.Type[invoice]{Topic: "invoices", Tag: event.NoTag}
	archive := func(_ context.Context, events []event.Event[invoice]) error {
		fmt.Println("archiving", events[0].Value.ID, "and", len(events)-1, "more")
		return nil
	}
	// A service passes router.Subscribe(consumer.Batch(100), consumer.BatchWait(time.Second)) to its consumer.
	_, _, handler := event.Router{event.Batch(archive, issued, imported)}.Subscription()
	err := handler.Handle(context.Background(), []*rocketmq.MessageView{
		{Tag: "issued", Body: []byte(`{"id":"1001"}`)},
		{Body: []byte(`{"id":"1002"}`)},
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: archiving 1001 and 1 more
}
