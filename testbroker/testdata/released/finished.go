package main

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// Built with write.go, this adds a group that has stopped with finished messages after unfinished ones.
// So it has a mark and a list of finished messages beside its offset.
func init() {
	finish = func(ctx context.Context, cl *rocketmq.Client) {
		check(admin.New(cl).CreateTopic(ctx, admin.TopicConfig{Name: "boxes", Queues: 1}))
		p := must(producer.New(cl))
		bodies := []string{"finished", "finished", "unfinished", "finished", "unfinished", "finished"}
		for _, body := range bodies {
			must(p.Send(ctx, &rocketmq.Message{Topic: "boxes", Body: []byte(body)}))
		}
		check(p.Close(ctx))
		var calls sync.WaitGroup
		calls.Add(len(bodies))
		c := must(consumer.NewPush(cl, "packing", consumer.StartFrom(rocketmq.Earliest()),
			consumer.Subscribe("boxes", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				defer calls.Done()
				if string(m.Body) == "unfinished" {
					return consumer.Postpone(time.Hour, context.DeadlineExceeded)
				}
				return nil
			}))))
		go func() { check(c.Run(ctx)) }()
		calls.Wait()
		check(c.Close(ctx))
	}
}
