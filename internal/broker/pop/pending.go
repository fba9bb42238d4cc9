package pop

import "math/bits"

// Queue is a queue as one group consumes it.
type Queue struct {
	Topic, Group string
	ID           int32
}

// Pending describes the messages of a queue that were popped and are still invisible.
type Pending struct {
	Count   int64
	Changed int64 // of these, the messages whose invisible time was changed
	First   int64 // the lowest offset
}

// Between returns the part of p that can be in the offsets from first to before end. The rest has expired, or
// belongs to a topic that was deleted, or will be delivered again because the group's offset was reset.
func (p Pending) Between(first, end int64) Pending {
	p.First = max(p.First, first)
	p.Count = max(min(p.Count, end-p.First), 0)
	return p
}

// Unacknowledged returns the pending messages of a group, or of all groups if group is empty, as of at most
// a second ago. It leaves out those that were popped in order, because the offset of the group stays before them.
// A service that is stopped has none.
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
		if c.flag == flagChanged {
			p.Changed++
		}
		all[q] = p
	}
	return all
}
