// Package send is the pipeline behind producers. It chooses a queue, encodes the
// request, sends it, retries if necessary, and reports the outcome.
//
//	send.go         the life of a send; begin here
//	record.go       a message while it is being sent
//	order.go        when a record may go on, so that its key keeps its order
//	behind.go       which records fail with the one before them
//	unreported.go   and which fail until its callback begins
//	keyed.go        the queues of keys while a broker is down
//	buffer.go       where records wait for others
//	share.go        all rules for sharing a request
//	operation.go    the queue, the connection and the retries of some records
//	attempt.go      their request and its answer in the remoting protocol
//	grpc.go         what differs when a link turns that into a gRPC call
//
// A send needs no goroutine, timer or context of its own. It writes the request
// directly to the output buffer of the connection, and the goroutine that reads the
// connection wakes the sender. Requests and channels are pooled. The connection
// enforces the deadlines.
package send
