// Package producer sends messages.
//
// Create one [Producer], and share it among your goroutines. Their messages then travel together,
// which is faster.
//
//	p, err := producer.New(client)
//	if err != nil {
//		return err
//	}
//	_, err = p.Send(ctx, &rocketmq.Message{Topic: "orders", Tag: "paid", Body: []byte("order 1001")})
//
// When Send returns nil, a broker has stored the message. The producer retries failed attempts by
// itself, so a message may be stored twice. Messages with the same ShardingKey keep their order;
// [Producer] has the exact rules.
//
// # Ways to send
//
//   - [Producer.Send] waits until the broker has stored the message.
//   - [Producer.SendAsync] calls a function instead, and is the fastest.
//   - [Producer.SendBatch] sends a slice of messages, and waits for all.
//   - [Producer.SendOneway] asks for no answer, so messages may be lost.
//   - [Producer.Request] waits for the reply of a consumer.
//
// # Where to go next
//
// The defaults suit most programs. The options that you are most likely to need are [WithTimeout]
// and [WithMiddleware]. To send only if a database transaction commits, use package
// [github.com/gorocketmq/rocketmq/sqlmq] or [github.com/gorocketmq/rocketmq/txn].
//
// docs/PRODUCING.md is the guide.
package producer
