package rocketmq

import (
	"context"
	"time"
)

// Hook observes a client and the producers and consumers built on it. Implement any of
// the Hook interfaces of this package and pass the value to [WithHooks]; future versions
// may add interfaces, and fields to their arguments.
//
// Methods are called concurrently, on the goroutines of the library or of the caller, and
// must return quickly. A panic is logged. A hook only observes. To change what happens, use
// [Middleware].
type Hook any

// HookConnect is called when a connection was established, and when an attempt to connect
// failed.
type HookConnect interface {
	OnConnect(ConnectInfo)
}

// ConnectInfo describes an attempt to connect to a server.
type ConnectInfo struct {
	Addr string
	Took time.Duration
	Err  error // nil if connected
}

// HookDisconnect is called when a connection was closed.
type HookDisconnect interface {
	OnDisconnect(DisconnectInfo)
}

// DisconnectInfo describes a closed connection.
type DisconnectInfo struct {
	Addr string
	Err  error // why it was closed
}

// HookRoute is called when the route of a topic has changed.
type HookRoute interface {
	OnRoute(RouteInfo)
}

// RouteInfo describes a changed route. Before has no brokers if the topic is new to the
// client; After has none if the topic was deleted.
type RouteInfo struct {
	Topic         string
	Before, After Route
}

// HookSend is called with the outcome of every send, successful or not. A batch counts
// as one send for each message. An invalid message has no id and no attempts. Calls of a
// closed producer are not reported.
type HookSend interface {
	OnSend(ctx context.Context, s SendInfo)
}

// SendInfo is the outcome of sending one message.
type SendInfo struct {
	Topic     string
	MessageID string
	Queue     Queue  // of the last attempt
	Addr      string // of the broker of the last attempt
	Bytes     int    // size of the body before compression
	Attempts  int    // requests made, at least 1 for a successful send
	Took      time.Duration
	Err       error // nil if the send succeeded
}

// HookUnconfirmed is called when a producer of package txn gives up telling the broker the
// commit or rollback of a transaction, or the broker refuses it. With txn.WithBackgroundCommit
// that can be after Send has returned; ctx has the values of its context. Answers to checks are
// not reported.
type HookUnconfirmed interface {
	OnUnconfirmed(ctx context.Context, u UnconfirmedInfo)
}

// UnconfirmedInfo describes a commit or rollback that the broker has not confirmed.
type UnconfirmedInfo struct {
	Group     string
	Topic     string
	MessageID string // also the id of the transaction
	Commit    bool   // false for a rollback
	// Err wraps the cause, and matches one of these:
	//
	//   - txn.ErrUnknown: unless the outcome has arrived all the same, a check settles it.
	//   - txn.ErrLost: the message of a commit will not be delivered.
	//   - txn.ErrDecided without txn.ErrLost: the message of a rollback has been delivered.
	Err error
}
