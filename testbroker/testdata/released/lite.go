package main

import (
	"context"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// Built with write.go, this adds the parent chats, and a group that has handled all of the lite topic
// "done", a part of "begun", and nothing of "unread".
func init() {
	finish = func(ctx context.Context, cl *rocketmq.Client) {
		a := admin.New(cl)
		check(a.CreateTopic(ctx, admin.TopicConfig{Name: "chats", Queues: 2, Attributes: map[string]string{"message.type": "LITE"}}))
		check(a.SetGroup(ctx, admin.GroupConfig{Name: "gateways", LiteParent: new("chats"), Exclusive: new(true)}))
		p := must(producer.New(cl))
		send := func(name, body string) {
			must(p.Send(ctx, &rocketmq.Message{Topic: "chats", LiteTopic: name, Body: []byte(body)}))
		}
		send("begun", "first")
		send("done", "first")
		send("unread", "first")
		send("begun", "second")

		var calls sync.WaitGroup
		calls.Add(3)
		c := must(consumer.NewStreams(cl, "gateways",
			consumer.Subscribe("chats", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
				calls.Done()
				return nil
			}))))
		go func() { check(c.Run(ctx)) }()
		check(c.Ready(ctx))
		check(c.Follow(ctx, "begun", "done"))
		calls.Wait()
		check(c.Close(ctx))

		send("begun", "third")
		check(p.Close(ctx))
	}
}
