package pop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// Source receives one topic for a consumer that is a member of the group by itself. Bodies come
// as they are stored, and messages come however many attempts they have had. They count towards
// a share of the client's budget until [Delivery.Free].
type Source struct {
	c         *receiver
	noServers func()
	watching  sync.Once
}

// NewSource makes a source for the only subscription of cfg. It does no I/O. If it is ordered,
// brokers deliver nothing from a queue while messages of it are invisible.
func NewSource(cfg Config, ordered bool, share *budget.Budget) (*Source, error) {
	c, err := newReceiver(cfg)
	if err != nil {
		return nil, err
	}
	c.prefetches = true
	c.ordered = ordered
	c.memory = &account{budget: share}
	kind := client.PushSession
	if cfg.Lite {
		kind = client.LiteSession
	}
	c.setTransport(cfg.Protocol, kind)
	return &Source{c: c, noServers: c.followServers()}, nil
}

// Receive is [Consumer.Receive]. It may return nothing if another call is waiting for messages.
func (s *Source) Receive(ctx context.Context, limit int, invisible time.Duration) ([]*Delivery, error) {
	_, got, err := s.c.receive(ctx, limit, invisible)
	if err == errAnotherWaits {
		return nil, nil
	}
	return got, err
}

// Traits describes the source's transport.
func (s *Source) Traits() Traits { return s.c.traits }

// Start makes sure that all brokers know where the group starts, and refreshes the limits of attempts. Over
// gRPC that may take a first poll, with this invisible time, which it does not wait for; see [Source.OffsetsInitialized].
func (s *Source) Start(ctx context.Context, invisible time.Duration) error {
	c := s.c
	c.mu.Lock()
	all := c.refreshLocked(nil)
	for _, x := range all {
		c.startLocked(x)
	}
	c.mu.Unlock()
	if c.ordered && c.poller == nil {
		s.watching.Do(func() { c.watches.Go(c.watchUnread) })
	}
	return errors.Join(run.Each(ctx, all, func(ctx context.Context, x *target) error {
		if err := c.awaitStarts(ctx, all, func(other *target) bool { return other == x }); err != nil {
			return err
		}
		c.mu.Lock()
		started, err := x.started, x.err
		needsPolls := started && x.needsPolls
		if needsPolls { // a paused consumer does not receive
			c.pollForOffsetsLocked(x, invisible)
		}
		c.mu.Unlock()
		if needsPolls {
			return err
		}
		if !started {
			return cmp.Or(err, error(&noMaster{x.broker})) // without an error, the master has just changed
		}
		if !c.ordered && err == nil && c.cfg.MaxAttempts == 0 {
			c.transport.groupAttempts(ctx, x)
		}
		return nil
	})...)
}

// OffsetsInitialized reports whether all brokers know where the group starts, after [Source.Start] has succeeded.
func (s *Source) OffsetsInitialized() bool {
	return len(s.c.targetsWhere(func(x *target) bool { return x.needsPolls })) == 0
}

// How many calls of Receive are worth running during a backlog.
const (
	// leastPops applies if brokers do not count the messages that a POP could get: they leave out the blocked
	// queues of an ordered group, and cannot know what is sent during a round trip.
	leastPops = 4
	// mostPops bounds the load on brokers if the memory has no limit.
	mostPops = 32
	// pollsAtOnce is lower because gRPC has no count, and a poll that finds nothing lasts for seconds.
	pollsAtOnce = 8
)

// Begin reports whether a call of Receive may run besides those that do. If so, end must be called after that call.
func (s *Source) Begin(running int) (end func(), ok bool) {
	c := s.c
	c.mu.Lock()
	arrivals := len(c.arrivals)
	var rest int64
	for _, x := range c.topics[0].targets {
		if x.err == nil && !c.throttled[x.broker] {
			rest += x.rest
		}
	}
	c.mu.Unlock()
	most, frame := leastPops, c.maxFrame
	switch {
	case arrivals > running: // These have their memory, and only a call can free it.
		return func() {}, true
	case c.poller != nil: // Over gRPC a response is decoded as it arrives, and needs no second copy.
		most, frame = pollsAtOnce, frame/2
	case !c.ordered:
		most = max(most, int(min(rest/MaxMessages, mostPops)))
	}
	if running >= most {
		return nil, false
	}
	return c.memory.begin(running, frame)
}

// Pause sets whether messages that arrive without a call of Receive are given back at once.
func (s *Source) Pause(on bool) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if on && !run.IsClosed(s.c.paused) {
		close(s.c.paused)
	} else if !on && run.IsClosed(s.c.paused) {
		s.c.paused = make(chan struct{})
	}
}

// Throttle sets whether Receive leaves out a broker.
func (s *Source) Throttle(broker string, on bool) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.c.throttled[broker] = on; !on {
		delete(s.c.throttled, broker)
		s.c.signalLocked()
	}
}

// Committed returns the group's offset in the queue of a message, -1 if it has none.
func (s *Source) Committed(ctx context.Context, d *Delivery) (int64, error) {
	at, err := s.brokerOf(d)
	if err != nil {
		return 0, err
	}
	return s.c.committed(ctx, at, d.topic.wireName, int32(d.Queue.ID))
}

// End returns the offset after the last message in the queue of a message.
func (s *Source) End(ctx context.Context, d *Delivery) (int64, error) {
	at, err := s.brokerOf(d)
	if err != nil {
		return 0, err
	}
	return s.c.queue(at, int32(d.Queue.ID)).End(ctx)
}

func (s *Source) brokerOf(d *Delivery) (broker, error) {
	for _, at := range s.c.brokersOf(d.topic) {
		if at.broker == d.Queue.Broker {
			return at, nil
		}
	}
	return broker{}, &noMaster{d.Queue.Broker}
}

// AskAgain makes Receive ask a broker that has had no messages.
func (s *Source) AskAgain(broker string) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for _, x := range s.c.topics[0].targets {
		if x.broker == broker {
			x.empty = false
		}
	}
	s.c.signalLocked()
}

// Refused reports whether a broker has refused a request permanently.
func Refused(err error) bool { return fatal(err) }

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
		if rest, err = rest+x.rest, errors.Join(err, x.err); x.full && x.polls == 0 { // gRPC has no count
			rest++
		}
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

// AckAll is [receiver.AckAll].
func (s *Source) AckAll(ctx context.Context, all []*Delivery) []error { return s.c.AckAll(ctx, all) }

// Close ends the goroutines. It must be called once, when the calls of Receive have returned.
func (s *Source) Close(ctx context.Context) error {
	s.noServers()
	defer s.c.memory.close()
	s.c.stop()
	return s.c.close(ctx, nil)
}
