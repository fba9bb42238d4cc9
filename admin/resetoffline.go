package admin

import (
	"context"
	"errors"
	"fmt"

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
		// An earlier round of another broker could miss a member that has read the old offsets.
		if online, err := s.rounds.Do(ctx, s.askMasters); !online {
			return false, err
		}
		if !clock.Sleep(ctx, clock.Real(), pause) {
			return false, errListedElsewhere
		}
	}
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
