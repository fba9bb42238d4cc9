package client

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A Link is a connection to the gRPC port of a proxy. Package internal/grpc/link implements it, so that
// only programs which ask for gRPC contain it.
//
// As a net.Conn it takes remoting requests and answers them. So routes, sends, transactions, dials and
// timeouts have one path for both protocols. What remoting has no requests for are its methods. Their
// errors are those of a call: a refusal, a lost connection, or a timeout.
type Link interface {
	net.Conn

	// Join adds a subscription to the session of a consumer, and returns what its group has decided.
	// It does no I/O if the proxy has that subscription.
	Join(ctx context.Context, s Session, sub wire.Subscription) (GroupSettings, error)
	// RequestChecks makes the proxy pass the checks of a topic to the session of a producer. The error is
	// [ErrUnsupported] if it gets none for this topic.
	RequestChecks(ctx context.Context, s Session, topic string) error
	// Leave removes a topic from a session, and ends the session with its last one.
	Leave(ctx context.Context, s Session, topic string) error

	// Receive joins, and waits for messages of one broker. It may return some together with an error.
	Receive(ctx context.Context, s Session, p Poll) ([]Received, error)
	// Ack acknowledges messages, and returns an error for each.
	Ack(ctx context.Context, s Session, topic string, all []Receipt) []error
	// Hide changes the invisible time, and returns the receipt that is valid from then on. With suspend
	// the delivery does not count as an attempt.
	Hide(ctx context.Context, s Session, topic string, r Receipt, d time.Duration, suspend bool) (Receipt, error)
	// DeadLetter moves a message to the dead letters, and acknowledges it.
	DeadLetter(ctx context.Context, s Session, topic string, r Receipt, attempt int) error
}

// LinkConfig is what a [Link] needs of its client.
type LinkConfig struct {
	Addr      string // host:port
	ClientID  string
	Namespace string // sent with each call
	Secure    bool   // the socket has TLS
	Signer    wire.Signer
	// Dial opens a further socket to the same address.
	Dial func(ctx context.Context) (net.Conn, error)
	// BeforeCall is called before the calls that the link makes by itself.
	BeforeCall func(ctx context.Context) error
	// Refusal makes the error for an answer, with the code that remoting has for it.
	Refusal  func(op string, code int32, remark string) error
	Timeout  time.Duration // of a call whose context has no deadline
	MaxFrame int
	Tasks    *run.Group // owns its goroutines
	Logger   *slog.Logger
	// ManualClock is [Config.ManualClock].
	ManualClock func() time.Time
}

// A Session is a producer or consumer as a proxy sees it. Each has a client id of its own, because an
// id has one set of settings.
type Session struct {
	Name string // unique in the client
	Kind SessionKind
	// Group is that of a consumer. Ordered says that it needs the order of a FIFO group.
	Group   string
	Ordered bool
}

// SessionKind is the type of client that a session claims to be.
type SessionKind uint8

// The kinds of session.
const (
	ProducerSession SessionKind = iota
	PushSession
	SimpleSession
	LiteSession
)

// GroupSettings are those that a group has at the brokers. They override what a member wants.
type GroupSettings struct {
	FIFO      bool
	Attempts  int       // 0: unknown
	LiteQuota int       // the lite topics that a member may follow; below 1: any number
	Since     time.Time // from when the proxy could always reach the session
}

// A Poll asks one broker for messages.
type Poll struct {
	wire.Subscription
	Broker    string
	Limit     int
	Invisible time.Duration // at least [MinPollInvisible]
	Attempt   string        // identifies an ordered poll, so that it can be repeated
	Brief     bool          // an empty answer is wanted as soon as possible
}

// PollTime is the shortest that Apache's proxy allows by default. Its brokers do not end a poll for a retry,
// so a longer one would delay those.
const PollTime = 5 * time.Second

// MinPollInvisible is the shortest invisible time that Apache's proxy takes in a poll.
const MinPollInvisible = 10 * time.Second

// Received is a message in the answer to a [Poll].
type Received struct {
	Record  wire.Record
	Receipt Receipt
	Arrived time.Time // when the answer began
}

// A Receipt identifies one delivery of a message.
type Receipt struct {
	MessageID, Handle string
	LiteTopic         string // if it was received from one
	// Pop is the broker's handle inside Handle. Transparent is false if the proxy has a format of its own.
	Pop         wire.PopHandle
	Transparent bool
}
