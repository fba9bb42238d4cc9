// Package rocketmq is a client for Apache RocketMQ 4.5 to 5.5.
//
// Start with a [Client], which stands for a cluster and owns the connections. Producers and
// consumers are built on it:
//
//	client, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:9876"))
//	if err != nil {
//		return err
//	}
//	defer client.Close(ctx)
//
//	p, err := producer.New(client)
//	if err != nil {
//		return err
//	}
//	_, err = p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
//
// This package also has what the others share: the [Message] that you send, the [MessageView] that
// you receive, errors and hooks.
//
// # Where to go next
//
//   - [github.com/gorocketmq/rocketmq/producer] sends messages.
//   - [github.com/gorocketmq/rocketmq/consumer] receives them.
//   - [github.com/gorocketmq/rocketmq/sqlmq] and [github.com/gorocketmq/rocketmq/txn] tie them to the
//     transactions of your database.
//   - [github.com/gorocketmq/rocketmq/testbroker] runs a cluster inside a test.
//   - [github.com/gorocketmq/rocketmq/admin] manages topics, groups and offsets.
//   - [github.com/gorocketmq/rocketmq/event] has typed events, and routes them to handlers.
//   - [github.com/gorocketmq/rocketmq/topology] declares, creates and checks topics and groups.
//   - [github.com/gorocketmq/rocketmq/grpcmq] adds gRPC, for Apache's proxy and cloud services.
//
// If RocketMQ is new to you, read docs/CONCEPTS.md, the first of the guides.
//
// # Conventions
//
// Constructors validate their options and do no I/O. Connections are made when they are
// first needed.
//
// Every call that blocks takes a context, which bounds that call only. If the context has
// no deadline, a documented timeout applies to requests. Calls that wait for messages or
// queues, such as Run, Poll and Ready, have no timeout.
//
// Test errors with [errors.Is] and [errors.As] against the errors of this package.
//
// All types are safe for concurrent use unless their documentation says otherwise.
// Close stops a client, producer or consumer and waits for its goroutines.
//
// There is no global state. Clients in the same process are independent, even if they
// connect to the same cluster.
package rocketmq
