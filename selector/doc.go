// Package selector selects messages and queues. An [Expr] says which messages of a
// topic a consumer receives:
//
//	consumer.Subscribe("orders", selector.Tags("paid", "refunded"), handler)
//
// A [QueueSelector] says which queue a producer sends a message to:
//
//	producer.New(client, producer.WithSelector(selector.MachineRoom("east")))
//
// docs/CONSUMING.md and docs/PRODUCING.md show both in use.
//
// # Sharding keys and other clients
//
// Messages with the same sharding key are consumed in order only if all producers of
// the topic send them to the same queue. By default, and with [Hash], producers choose
// the same queue as Java's SelectMessageQueueByHash. The hash selector of the official
// Go client (rocketmq-client-go) chooses other queues. While such producers send to the
// same topic, for example during a migration, use the selector that matches theirs:
//
//	InRouteOrder(HashFNV())  // release 2.1.2
//	HashFNV()                // its master branch
//
// Releases 2.0.0 to 2.1.1 need [InReverseRouteOrder] instead, and so may a process with 2.1.2
// that has several producers or also consumes the topic. On a topic with one broker, all three
// choose the same queue. The command "rmq topic selector" tells from the stored messages of a
// topic which one fits.
package selector
