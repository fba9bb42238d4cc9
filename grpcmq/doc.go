// Package grpcmq lets a client speak the gRPC protocol of RocketMQ 5, which Apache's proxy and cloud services
// offer. It takes one option. Producers, consumers and all other options stay as they are:
//
//	client, err := rocketmq.NewClient(rocketmq.WithNameServers("proxy.example.com:8081"), grpcmq.Enable())
//
// Programs that do not import this package contain neither protobuf nor HTTP/2. TLS is off unless the client has
// [rocketmq.WithTLS].
//
// If you can reach the name servers, you do not need this package. docs/reference/DEPLOYMENTS.md helps you choose
// an address. The rest of this comment lists what differs over gRPC.
//
// # At a port with both protocols
//
// Behind the proxy's port 8080, consumer.Pop, consumer.Streams and consumer.Simple use gRPC. So do transactions, which makes their
// commits take effect at once, unless they have a sharding key, the producer has a selector, or the topic is not of the
// type TRANSACTION; if gRPC does not answer, they fall back with a warning. Everything else uses remoting. The protocols put a key into different queues, so keyed
// messages never change theirs. Pop and Simple can start from Earliest there.
//
// # Sending over gRPC
//
// All ways to send work. The proxy chooses the queue and does not name it, so the Queue of a result has no broker
// and the ID -1, and there is no OffsetID. Messages with a sharding key go one at a time for each key, and
// share no request. Others share one only at a proxy of 5.5 or later, because older brokers would give them all the id and
// properties of the first. So upgrade the brokers before the proxy.
//
// Bodies are not compressed. Traces need a topic of your own, because the default is a system topic.
// Messages that share a request lack the region that Java's remoting consumers need for a trace.
//
// A delay is sent as a time, by the clock of the sender, and Apache's proxy takes at most a day. A level of
// [rocketmq.DelayLevel] has its default delay. The proxy also limits sharding keys to 63 bytes, and properties to 16 KiB
// without control characters. It neither takes nor delivers those that RocketMQ reserves, such as CORRELATION_ID.
//
// A commit counts as confirmed when the proxy has passed it on. If it is lost after that, or comes more than 30 s after
// its message, a check decides. So the commits of a key may take effect in another order. Checks go to any producer
// of the topic. A producer answers only those about messages that its group has sent with this module, but the
// official clients answer all. So give each producer group a topic of its own.
//
// # Consuming over gRPC
//
// consumer.Push and consumer.Ordered work as a consumer.Pop does, without and with InOrder, and can share a group with
// the official clients. Over gRPC all of these, and consumer.Simple, differ as follows:
//
//   - A proxy in local mode creates no groups. A missing one ends Run after 45 s, because a slow broker looks the same.
//   - The group decides about order. An ordered consumer needs one with consumeMessageOrderly=true:
//     rmq group create NAME --ordered, or in tests testbroker.OrderedGroup.
//   - With ByKey, a key holds back the other keys of its queue after at most 32 messages.
//   - The proxy makes a dead letter of a message that has had the attempts of its group, whatever WithMaxAttempts
//     allows. Attempts that an ordered member makes by itself do not count.
//   - Giving a message back at Pause or Close costs an attempt, except since 5.5 in a group that is not FIFO. So a member
//     keeps messages on their last attempt, and finishes them before it closes. If it cannot, a warning says so.
//     Ordered messages that are given back wait up to 5 s for their next member.
//   - A group that reads dead letters needs more attempts than the group that gave them up, or the proxy moves them on
//     unseen: rmq group update NAME --max-retries 1000. Their Topic is that of the dead letters, not the original one.
//   - Dead letters have no reason, and lack the attempts that an ordered member has made by itself; the log has both.
//   - A poll stays open for 5 s, also after Pause. A reset does not take back the messages that it brings.
//   - Retries that a pulling member has left in the group's retry topic are not read. Apache's KV store also skips
//     what such a member had fetched and not finished, except at a port with both protocols. So let a group finish its
//     backlog before it changes to gRPC.
//   - Queues that are added are read from their beginning only while that is in the broker's memory.
//     So are all queues if the broker is killed just after a group has started.
//   - Ready waits for the first answer of each broker, which takes 5 s at Apache's proxy if there is no message.
//     So does the Close of a Simple, unless it starts at the earliest message. A slower empty answer is checked with a second
//     poll, because brokers ignore polls that reach them late. With shorter polls at the proxy, that can go unnoticed.
//   - An invisible time below 10 s costs a further request for each message.
//   - Health does not know the lag, and members answer no questions of admin tools, so they cannot skip a message.
//     An ordered member learns of a reset with its next messages.
//   - A long call counts as stuck if it is ordered or no handler is free, because nothing tells whether messages wait.
//
// consumer.Streams works, too; docs/reference/STREAMS.md has its limits. Other consumers should not read its parent topic over gRPC.
//
// # What gRPC lacks
//
// These fail with [rocketmq.ErrUnsupported], and the error names the remedy:
//
//   - choosing a queue: selectors, producer.To and producer.WithKeepQueues
//   - requests and replies, and the flag of [rocketmq.Verbatim]
//   - transactions in a topic that is not of the type TRANSACTION, because it would get no checks
//   - any start position but [rocketmq.Latest], which reads a young queue from its beginning
//   - consumer.Broadcast, WithStrategy, OnRebalance, LitePull and Pull
//   - package admin
//
// Do not use static topics: routes do not show them over gRPC, so the client cannot refuse them. In a topic with
// queue.type=BatchCQ, a message of a batch cannot become a dead letter, and holds up its member instead.
package grpcmq
