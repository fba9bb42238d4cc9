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
// messages never change theirs. New groups start at the earliest message there.
//
// # Sending over gRPC
//
// All ways to send work. The proxy chooses the queue and does not name it, so the Queue of a result has no broker
// and the ID -1, and there is no OffsetID. Messages with a sharding key go one at a time for each key, and
// share no request. Others share one only at a proxy of 5.5 or later, because older brokers would give them all the id and
// properties of the first. So upgrade the brokers before the proxy.
//
// The proxy moves keys when a broker is down. A producer holds back the keys that would move, but only once it has seen
// the proxy's new route. Keys that it sends before that, for up to 30 s, lose their order. Port 8080 has no such gap.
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
//   - The group decides about order. An ordered consumer needs one with consumeMessageOrderly=true:
//     rmq group create NAME --ordered, or in tests testbroker.OrderedGroup. With ByKey, a key holds back the other keys
//     of its queue after at most 32 messages.
//   - The proxy makes a dead letter of a message that has been delivered as often as its group allows, whatever
//     WithMaxAttempts says. Giving a message back at Pause or Close counts, except since 5.5 in a group that is not FIFO.
//     So a member finishes last deliveries before it closes, and warns if it cannot. Restarts would use up the attempts of an
//     ordered consumer, too. So the ordered groups that rmq, admin and topology create have a billion, and without
//     WithMaxAttempts such a consumer refuses to start in a group with fewer than 1,000 retries.
//   - Dead letters have no reason, and lack the attempts that an ordered member has made by itself; the log has both.
//     Their Topic is not the original one. A group that reads them needs more attempts than the group that gave them up,
//     or the proxy moves them on unseen: rmq group update NAME --max-retries 1000.
//   - A poll stays open for 5 s, also after Pause. A reset does not take back the messages that it brings.
//     Ready waits for the first polls, and Close for the last ones. Messages that are given back can wait that long, too.
//   - At a port that only has gRPC, retries from a group's time with remoting do not come by themselves:
//     rmq doctor names them, and rmq group move-retries delivers them. There Apache's KV store also skips what a pulling
//     member had fetched and not finished. rmq group change-protocol prevents both.
//   - At a port that only has gRPC, the proxy starts a new group near the end of a topic that has left the broker's memory. Give it
//     its offsets beforehand: rmq group create NAME --topic TOPIC, or the Topics of a topology.Group.
//   - Nothing there tells a member of the others, so each skips what its filter leaves out, for the whole group. Deploy
//     a wider filter everywhere before you send messages for it.
//   - Queues that are added are read from their beginning only while that is in the broker's memory.
//     So are all queues if the broker is killed just after a group has started. Queues that package admin or rmq adds have no such limit.
//   - Health does not know the lag, so a long call counts as stuck if it is ordered or no handler is free. Admin tools cannot
//     ask a member or make it skip a message, and an ordered one learns of a reset with its next messages.
//   - An invisible time below 10 s costs a further request for each message.
//   - A proxy in local mode creates no groups. A missing one ends Run after 45 s, because a slow broker looks the same.
//
// consumer.Streams works, too; docs/reference/STREAMS.md has its limits. Other consumers should not read its parent topic over gRPC.
//
// # What gRPC lacks
//
// These fail with [rocketmq.ErrUnsupported], and the error names the remedy:
//
//   - choosing a queue: selectors and producer.To
//   - requests and replies, and the flag of [rocketmq.Verbatim]
//   - transactions in a topic that is not of the type TRANSACTION, because it would get no checks
//   - any start position but [rocketmq.Latest], which reads a young queue from its beginning
//   - consumer.Broadcast, WithStrategy, OnRebalance, LitePull and Pull
//   - a limit of WithBackoff above consumer.MaxInvisible, unless the consumer keeps an order
//   - package admin
//
// Do not use static topics: routes do not show them over gRPC, so the client cannot refuse them. In a topic with
// queue.type=BatchCQ, a message of a batch cannot become a dead letter, and holds up its member instead.
package grpcmq
