package admin

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// commitOffline commits the offsets at a broker that lists no member. The reset then calls tellStarting.
func (s *resetting) commitOffline(ctx context.Context, broker, addr string, ids []int32) error {
	s.toldNone.Store(true)
	return s.commitAll(ctx, broker, addr, ids)
}

// tellStarting repeats the reset if members were starting. The offsets stay stored if that fails.
func (s *resetting) tellStarting(ctx context.Context, addr string, reset func() error) error {
	online, err := s.awaitStarting(ctx, addr)
	if !online {
		return err
	}
	stored := s.done
	if err = reset(); err != nil {
		s.done = stored
	}
	return err
}

var errListedElsewhere = errors.New("only other brokers list the group's members")

// awaitStarting reports whether the group is online at addr after all. A broker serves a member's pulls before
// handling the first heartbeat, so awaitStarting keeps asking while another broker lists members.
// An error means that the answer is unknown.
func (s *resetting) awaitStarting(ctx context.Context, addr string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, s.rt.RequestTimeout())
	defer cancel()
	for pause := memberStart / 10; ; pause = min(2*pause, memberStart) {
		if online, err := s.listedAt(ctx, addr); online || err != nil {
			return online, err
		}
		if online, err := s.listedAnywhere(ctx); !online {
			return false, err
		}
		if !clock.Sleep(ctx, clock.Real(), pause) {
			return false, errListedElsewhere
		}
	}
}

// memberRounds lets the brokers of a reset share the rounds of listedAnywhere.
type memberRounds struct {
	begun   atomic.Int64
	turn    chan struct{} // its holder owns the result
	online  bool
	err     error
	expired bool // the last round ran out of its caller's time; the next caller may have more
}

// listedAnywhere returns the result of a round of askMasters that began during the call.
// An earlier round could miss a member that has read the old offsets.
func (s *resetting) listedAnywhere(ctx context.Context) (bool, error) {
	r := s.rounds
	begun := r.begun.Load()
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return false, fmt.Errorf("listing the members: %w", context.Cause(ctx))
	}
	if r.begun.Load() == begun || r.expired {
		r.begun.Add(1)
		r.online, r.err = s.askMasters(ctx)
		r.expired = ctx.Err() != nil
	}
	return r.online, r.err
}

// askMasters is listedAt for all masters of the topic.
func (s *resetting) askMasters(ctx context.Context) (bool, error) {
	var unknown error
	for _, broker := range s.route.BrokerNames() {
		if addr := s.route.MasterOf(broker); addr != "" {
			online, err := s.listedAt(ctx, addr)
			if online {
				return true, nil
			}
			unknown = errors.Join(unknown, err)
		}
	}
	return false, unknown
}

// listedAt reports whether a broker lists members that subscribe to the topic.
func (s *resetting) listedAt(ctx context.Context, addr string) (bool, error) {
	group, err := connectionsAt(ctx, s.rt, addr, s.group)
	if err != nil {
		return false, fmt.Errorf("listing the members at %s: %w", addr, err)
	}
	_, subscribed := group.Subscriptions[s.topic]
	return subscribed && len(group.Connections) > 0, nil
}
