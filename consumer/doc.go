// Package consumer receives messages.
//
// Most programs write a handler, and let a [Push] consumer call it. This one is a member of the
// group billing, and handles paid orders until ctx ends:
//
//	handler := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
//		return charge(ctx, m.Body) // after an error the message is redelivered
//	})
//	c, err := consumer.NewPush(client, "billing",
//		consumer.Subscribe("orders", selector.Tags("paid"), handler))
//	if err != nil {
//		return err
//	}
//	return c.Run(ctx)
//
// Each group gets all messages of its topics, and its members share them. Two rules follow:
//
//   - Handlers must tolerate duplicates. A message can be redelivered after a crash, or when its queue
//     moves to another member.
//   - The members of a group have the same subscriptions, except during a deployment. Use one group for each job.
//
// # Which consumer
//
// These call a handler:
//
//   - [Push] handles many messages at a time, in no order. It is the usual choice.
//   - [Ordered] keeps the order of each queue, or with [ByKey] that of each key.
//   - [Pop] shares messages instead of queues, which suits long jobs.
//   - [Streams] follows lite topics: an ordered stream for each chat, device or job.
//
// These return messages when you ask:
//
//   - [Simple] lets you acknowledge each message.
//   - [LitePull] lets you commit offsets and seek, as with Kafka.
//   - [Pull] reads one queue from a given offset, without a group.
//
// # Options
//
// Options of one subscription, such as [Concurrency], [Batch] and [ByKey], go into [Subscribe]. All
// others go to the constructor. Their types only let the compiler check that an option fits its
// constructor. You need to name one only to collect options in a slice, such as []consumer.PushOption.
//
// # Where to go next
//
// [Handler] says what a handler can return, and [Typed] decodes JSON for it. [Combine] runs several
// consumers. With a SQL database, package [github.com/gorocketmq/rocketmq/sqlmq] skips duplicates.
//
// docs/CONSUMING.md is the guide.
package consumer
