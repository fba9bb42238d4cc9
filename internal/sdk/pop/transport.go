package pop

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A Protocol is the way in which a consumer reaches its brokers.
type Protocol uint8

// The protocols. Apache's proxy serves POP only over gRPC, so a consumer uses that wherever it can.
const (
	Remoting Protocol = iota
	GRPC
	GRPCWithRemoting // at a port that also passes on pulls and requests about offsets
)

// ChooseProtocol finds out which protocol the consumers of a client pop with. For [GRPC] it returns the error
// needsRemoting, which is nil unless the consumer's options rule that protocol out.
func ChooseProtocol(ctx context.Context, rt *client.Runtime, needsRemoting error) (Protocol, error) {
	hasGRPC, err := rt.HasGRPC(ctx)
	switch {
	case !hasGRPC:
		return Remoting, err
	case rt.OnlyGRPC():
		return GRPC, needsRemoting
	}
	return GRPCWithRemoting, nil
}

// CheckRoute returns a [rocketmq.ErrUnsupported] if a topic cannot be received by POP.
func (p Protocol) CheckRoute(topic string, route *client.Route) error {
	if route.Static() {
		return fmt.Errorf("%w: topic %q is static, and brokers do not serve such topics by POP", rocketmq.ErrUnsupported, topic)
	}
	if route.Proxied && p == Remoting {
		return fmt.Errorf("%w: receiving by POP does not work through the remoting port of Apache's proxy; give the client the option grpcmq.Enable, or connect to the name servers",
			rocketmq.ErrUnsupported)
	}
	return nil
}

// A transport makes the POP requests of one protocol.
type transport interface {
	// start prepares a target for its first messages, see start.go.
	start(ctx context.Context, at broker) error
	// groupAttempts returns the group's limit of attempts at a target, or 0 if the limit is unknown.
	groupAttempts(ctx context.Context, x *target) int
	// ack acknowledges messages of one target, whose handles the caller has acquired. It returns an error for each.
	ack(ctx context.Context, all []*Delivery) []error
	// changeInvisible sends one change for an acquired handle, and returns the new handle.
	changeInvisible(ctx context.Context, d *Delivery, req wire.AckRequest) (client.Receipt, error)
	// deadLetter moves a message to the dead letters, and acknowledges it.
	deadLetter(ctx context.Context, d *Delivery) error
	close(ctx context.Context) error
}

// A poller is a transport whose requests for messages wait at the broker, see poll.go.
type poller interface {
	// poll may return messages together with an error.
	poll(ctx context.Context, x *target, addr string, p client.Poll) ([]*Delivery, error)
}

// Traits are the differences between transports that their users have to allow for.
type Traits struct {
	// ReportsLag says that responses tell how many messages are left.
	ReportsLag bool
	// ReportsOffsets says that [Source.Committed] and [Source.End] work.
	ReportsOffsets bool
	// ServerMakesDeadLetters says that dead letters have to be made with [Delivery.DeadLetter]. The server also
	// makes one of each message that has been delivered as often as the group allows.
	ServerMakesDeadLetters bool

	// hasSessions says that the transport joins the group by itself.
	hasSessions bool
	// listsMembers says that the servers tell who else is in the group, and with which filters.
	listsMembers bool
	// pollsOutliveMember says that a poll takes messages even after it was cancelled and its member has left.
	pollsOutliveMember bool
	// minInvisible is the shortest invisible time of a poll.
	minInvisible time.Duration
}

// setTransport is called once, before anything is received.
func (c *receiver) setTransport(p Protocol, kind client.SessionKind) {
	c.mu.Lock()
	defer c.mu.Unlock()
	lite := kind == client.LiteSession
	switch {
	case p != Remoting:
		session := client.Session{Name: c.group, Kind: kind, Group: c.group, Ordered: c.ordered}
		c.transport = &grpcTransport{c: c, session: session, hasRemoting: p == GRPCWithRemoting}
		c.traits = Traits{
			ReportsOffsets:         p == GRPCWithRemoting && !lite,
			ServerMakesDeadLetters: true,
			hasSessions:            true,
			listsMembers:           p == GRPCWithRemoting,
			pollsOutliveMember:     !lite, // a member that leaves gives up its lite topics
			minInvisible:           client.MinPollInvisible,
		}
	case lite:
		c.transport = liteTransport{remotingTransport{c}}
	default:
		c.transport = remotingTransport{c}
		c.traits = Traits{ReportsLag: true, ReportsOffsets: true, listsMembers: true}
	}
	c.poller, _ = c.transport.(poller)
}
