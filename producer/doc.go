// Package producer sends messages.
//
//	p, err := producer.New(client)
//	if err != nil {
//		return err
//	}
//	defer p.Close(ctx) // waits for sends in progress
//
//	res, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Tag: "paid", Body: body})
//	var sendErr *rocketmq.SendError
//	switch {
//	case err == nil: // stored, see res
//	case errors.Is(err, rocketmq.ErrTopicNotFound): // create the topic
//	case errors.Is(err, rocketmq.ErrBusy): // slow down
//	case errors.As(err, &sendErr): // sendErr.Attempts lists what was tried
//	}
//
// A [Producer] is safe for concurrent use. Share one among goroutines: their messages
// then travel together, which is faster.
//
// # Ways to send
//
//	Send        waits until the broker has stored the message
//	SendAsync   calls a function when the broker has stored the message; highest throughput
//	SendBatch   sends many messages of one topic in few requests
//	SendOneway  does not wait for an answer; messages may be lost
//	Request     waits for the reply of a consumer
//
// # Batches
//
// A lone send leaves at once. When sends for one queue come faster than the broker answers, those
// of Send and SendAsync wait for the next answer, at most for 5 ms, and then share one request. Each
// keeps its own id, queue, result, retries and hooks. [WithAutoBatch] turns this off. [WithLinger]
// makes larger batches, at the cost of latency.
//
// No kind of batch changes the outcome of a message. If the broker refuses a batch, it is divided.
// Brokers check less in a batch, so a message goes alone unless the broker has stored one like it
// alone within the last minute. SendBatch and WithLinger skip that for messages with Keys if the
// client has no credentials.
//
// # Retries and duplicates
//
// A failed send is retried, if possible at another broker. An attempt that got no
// answer may have been stored all the same, so consumers can receive a message more
// than once. All copies have the same MessageView.ID.
//
// # Master down
//
// While a broker has no master, replicas take no messages. If the topic has no other
// broker, sends wait: they succeed if the master returns, or another one appears, before
// the deadline of their context and within [WithTimeout]. A longer timeout survives a
// longer outage. Otherwise the error is [rocketmq.ErrUnavailable] or
// [rocketmq.ErrConnection]. One-way messages may be lost when a master dies.
//
// # Order
//
// Messages with the same ShardingKey go to the same queue. They are stored in the order
// of the sends if each send begins after the previous one has ended.
//
// Asynchronous sends with the same key, or [To] the same queue, keep their order, too,
// also across retries and while they wait for a route, a connection or a new master. One
// request for the key or queue is on its way at a time, and the messages that wait behind
// it go out as one batch. Each still has its own result, retries and context. Messages that
// cannot share a batch take one round trip each: delayed messages, replies, very large
// ones, and neighbors for different queues or of which only one is compressed.
//
// Send, SendBatch, SendOneway and Request first wait for the earlier asynchronous sends with their
// key or queue, but not for their callbacks. That counts towards their timeout. Concurrent calls
// do not wait for each other.
//
// A message that has failed for good does not stop later ones. A message whose answer was
// lost may be stored after later ones, possibly for the second time. Later messages may overtake
// a one-way send, because Apache's broker handles the requests of a connection in parallel.
//
// The queue of a key depends on the queues that take messages. When these change, for
// example because a broker dies or returns, keys move to other queues. Consumers may then
// handle newer messages of a key before older ones. If a broker with replicas loses its
// master, keys wait two seconds for a new one before they move; [WithKeepQueues] lets them wait
// for any broker. The producer logs a warning when keys move, when it repeats an ordered message
// without an answer, and for the first one-way message with a key.
//
// The hash selector of the official Go client maps keys to other queues. While its producers
// send to the same topic, use WithSelector(selector.InRouteOrder(selector.HashFNV())) for its
// release 2.1.2, and WithSelector(selector.HashFNV()) for its master branch. The command
// "rmq topic selector" tells from the stored messages which selector fits.
package producer
