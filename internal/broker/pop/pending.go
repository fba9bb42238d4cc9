package pop

import "math/bits"

// Queue is a queue as one group consumes it.
type Queue struct {
	Topic, Group string
	ID           int32
}

// Pending describes the messages of a queue that were popped and are still invisible.
type Pending struct {
	Count int64
	First int64 // the lowest offset
}

// Unacknowledged returns the pending messages of a group, or of all groups if group is empty, as of at most
// a second ago. It leaves out those that were popped in order, because the offset of the group stays before them.
func (s *Service) Unacknowledged(group string) map[Queue]Pending {
	r := s.revive
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[Queue]Pending{}
	for _, c := range r.open {
		missing := c.all &^ c.Acked
		if missing == 0 || group != "" && c.Group != group {
			continue
		}
		q := Queue{c.Topic, c.Group, c.QueueID}
		p := all[q]
		if first := c.Offset(bits.TrailingZeros32(missing)); p.Count == 0 || first < p.First {
			p.First = first
		}
		p.Count += int64(bits.OnesCount32(missing))
		all[q] = p
	}
	return all
}
