package send

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// A requirement is a capability without which a broker would mishandle a message.
type requirement struct {
	capability release.Capability
	otherwise  string
}

var (
	needsTimers  = requirement{release.Timers, "is older than 5.0 and would deliver a message with DelayFor or DeliverAt at once; use DelayLevel"}
	needsReplies = requirement{release.Replies, "is older than 4.6 and has no requests and replies"}
)

// unmetBy returns the error for a broker that lacks the capability.
func (r *requirement) unmetBy(broker []byte, server release.Release) error {
	if server == release.Unknown {
		return fmt.Errorf("%w: broker %q reports no version, so it is treated as one that %s", rocketmq.ErrUnsupported, broker, r.otherwise)
	}
	return fmt.Errorf("%w: broker %q %s", rocketmq.ErrUnsupported, broker, r.otherwise)
}

// requirement returns what the first record needs of its broker, or nil. Such records share no request.
func (s *operation) requirement() *requirement {
	switch r := s.records[0]; {
	case s.to.isLink():
		return nil
	case IsTimer(r.m):
		return &needsTimers
	case r.m.ReplyTo != nil, r.opts.expectsReply:
		return &needsReplies
	}
	return nil
}

// suits reports whether the server behind c is known to meet the requirement.
func (s *operation) suits(c *remoting.Conn) bool {
	need := s.requirement()
	if need == nil {
		return true
	}
	server, known := c.Release()
	return known && server.Has(need.capability)
}

// connect returns a connection to a broker that can take the records. It passes over older brokers if the
// message may go to any queue.
func (s *operation) connect(ctx context.Context) (*remoting.Conn, error) {
	for {
		c, err := s.connection(ctx)
		need := s.requirement()
		if need == nil || err != nil {
			return c, err
		}
		switch server, err := s.p.rt.ReleaseOf(ctx, c, s.until()); {
		case err != nil:
			return nil, err
		case server.Has(need.capability):
			return c, nil
		case !s.p.anyQueue(s.records[0]) || !s.chooseBrokerWith(need.capability):
			return nil, need.unmetBy(s.to.name, server)
		}
	}
}

// chooseBrokerWith chooses a queue of a broker that is not known to lack a capability. It
// prefers those that are not avoided.
func (s *operation) chooseBrokerWith(capability release.Capability) (found bool) {
	for _, i := range s.tb.topic.random.Perm(len(s.tb.refs)) {
		if r := s.tb.refs[i]; !s.p.rt.Lacks(r.addr, capability) {
			s.to, found = r, true
			if r.broker.usable(s.began, s.p.cfg.Attempt) {
				break
			}
		}
	}
	return found
}
