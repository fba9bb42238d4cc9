package groupcheck

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// SilentBrokers collects the brokers that do not respond when a member asks whether its group has offsets.
// The zero value is empty. It is safe for concurrent use.
type SilentBrokers struct {
	mu    sync.Mutex // guards names
	names []string
}

// Record adds a broker if the error of its request means that it has not responded.
func (s *SilentBrokers) Record(broker string, err error) {
	timedOut := errors.Is(err, client.ErrTimeout) || errors.Is(err, context.DeadlineExceeded)
	if !timedOut && !client.MasterGone(err) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.names, broker) {
		s.names = append(s.names, broker)
	}
}

// WarnOfNewGroup is called when a member takes its group for new. If only silent brokers have the group's
// offsets, that is wrong, and the start position skips the backlog of the brokers that were added since.
func (s *SilentBrokers) WarnOfNewGroup(log *slog.Logger, topic string) {
	s.mu.Lock()
	names := slices.Sorted(slices.Values(s.names))
	s.mu.Unlock()
	if len(names) > 0 {
		log.Warn("the group starts as a new one, although some brokers have not responded; if it has run before, reset it to get the messages that wait at the others",
			"topic", topic, "brokers", names)
	}
}
