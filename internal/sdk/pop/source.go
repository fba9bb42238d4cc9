package pop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Source receives one topic for a consumer that is a member of the group by itself. Bodies come
// as they are stored, and messages come however many attempts they have had.
type Source struct {
	c         *Consumer
	noServers func()
}

// NewSource makes a source for the only subscription of cfg. It does no I/O. If it is ordered,
// brokers deliver nothing from a queue while messages of it are invisible.
func NewSource(cfg Config, ordered bool) (*Source, error) {
	c, err := New(cfg)
	if err != nil {
		return nil, err
	}
	c.source, c.ordered = true, ordered
	return &Source{c, c.followServers()}, nil
}

// Receive is [Consumer.Receive].
func (s *Source) Receive(ctx context.Context, limit int, invisible time.Duration) ([]*Delivery, error) {
	return s.c.receive(ctx, limit, invisible)
}

// Start asks each broker that has never answered for one message, since the first POP fixes where
// a new group starts. It passes on what they return, and refreshes the limits of attempts.
func (s *Source) Start(ctx context.Context, invisible time.Duration, take func([]*Delivery)) error {
	c := s.c
	c.mu.Lock()
	all := c.refreshLocked(nil)
	c.mu.Unlock()
	return errors.Join(run.Each(ctx, all, func(ctx context.Context, x *target) error {
		c.mu.Lock()
		addr, started, failing := x.addr, !x.answered.IsZero(), x.err != nil
		c.mu.Unlock()
		if !c.ordered && !(started && failing) {
			c.attempts(ctx, x)
		}
		if started {
			return nil
		}
		got, err := c.ask(ctx, x, addr, 1, invisible)
		take(got)
		return err
	})...)
}

// Refused reports whether a broker has refused a request permanently.
func Refused(err error) bool { return fatal(err) }

// Attempts returns the group's limit of attempts at a broker, 0 if it is unknown.
func (s *Source) Attempts(broker string) int { return s.c.limits.Known(broker) }

// State returns how many messages the brokers had left for the group, when the one answered that
// has been silent for longest, and why requests fail.
func (s *Source) State() (rest int64, answered time.Time, err error) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.topics[0].targets
	if len(all) == 0 {
		err = fmt.Errorf("%w: no broker with a master has a readable queue of the topic", rocketmq.ErrNoQueue)
	}
	for i, x := range all {
		rest, err = rest+x.rest, errors.Join(err, x.err)
		if i == 0 || x.answered.Before(answered) {
			answered = x.answered
		}
	}
	return rest, answered, err
}

// Failure says why and since when the requests to a broker fail.
type Failure struct {
	Broker string
	Err    error
	Since  time.Time
}

// Failures returns one for each broker whose last request has failed.
func (s *Source) Failures() (all []Failure) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for _, x := range s.c.topics[0].targets {
		if x.err != nil {
			all = append(all, Failure{x.broker, x.err, x.errSince})
		}
	}
	return all
}

// AckAll is [Consumer.AckAll].
func (s *Source) AckAll(ctx context.Context, all []*Delivery) []error { return s.c.AckAll(ctx, all) }

// Close ends the goroutines. Calls of Receive must have returned.
func (s *Source) Close(ctx context.Context) error {
	s.noServers()
	return s.c.Close(ctx)
}
