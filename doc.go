// Package rocketmq is a client for Apache RocketMQ 4.9 and 5.x. It speaks the remoting
// protocol, and with package grpcmq also gRPC.
//
// This package has what the others share: [Client], which represents a cluster,
// messages, errors and hooks. Producers and consumers are in packages of their own and
// are built on a Client:
//
//	cl, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:9876"))
//	if err != nil {
//		return err
//	}
//	defer cl.Close(context.Background())
//
//	p, err := producer.New(cl)
//	if err != nil {
//		return err
//	}
//	res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("hello")})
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
