package timer

import "math"

// recover reads the log. It keeps units that are on disk and whose messages are in
// the commit log.
func (s *Store) recover(r recovered) error {
	cfg := &s.cfg
	limit := int64(math.MaxInt64)
	switch {
	case r.ours:
		s.start, limit = r.saved, r.saved.Log
		if r.noted != nil {
			s.start = *r.noted
		}
	default:
		s.start = initialState(cfg.Now, cfg.Precision)
		s.start.Time = max(s.start.Time, r.java.read)
	}
	if cfg.Elected && r.ours { // its units may be ahead of what it knows to be committed
		s.start.Log, limit = noLog, noLog
	}
	var last Unit
	units := 0
	err := s.log.scan(limit, func(pos int64, u *Unit) bool {
		if u.Phy+int64(u.Size) > cfg.CommitEnd {
			return false
		}
		if t := s.slotOf(u.Time()); t+cfg.Precision <= s.start.passed() {
			s.extendFileEnd(pos, t)
		} else {
			if x, ok := s.slots[t]; ok && u.Prev != x.last && u.Prev >= 0 {
				cfg.Logger.Error("timer log is damaged: a unit does not point to the previous one in its slot", "pos", pos, "have", u.Prev, "want", x.last)
				return false
			}
			s.link(t, pos, u.Magic)
			if u.Magic&MagicDelete != 0 {
				s.pending[u.TopicHash]--
			} else {
				s.pending[u.TopicHash]++
			}
		}
		last, units = *u, units+1
		return true
	})
	if err != nil {
		return err
	}
	if s.wheel != nil && len(s.slots) > 0 {
		if err := s.makeWheel(); err != nil {
			return err
		}
	}
	for t, x := range s.slots {
		s.putSlot(t, x)
	}
	s.state = s.start
	s.state.Queue = min(max(s.queueOffset(r, units, &last), cfg.QueueMin), cfg.QueueMax)
	s.state.Phy, s.state.Log = cfg.CommitEnd, s.log.end
	s.start.Queue = min(s.start.Queue, cfg.QueueMax)
	if !r.ours {
		s.start.Queue = s.state.Queue // unknown for later messages
	}
	return nil
}

// queueOffset returns the queue offset at which to continue reading messages.
func (s *Store) queueOffset(r recovered, units int, last *Unit) int64 {
	if s.start.Log == noLog {
		return 0
	}
	if r.ours && s.log.end == r.saved.Log {
		return r.saved.Queue
	}
	at := int64(0) // read all messages
	if units > 0 {
		off, ok := s.cfg.QueueOffset(last.Phy, last.Size)
		if ok {
			at = off + 1
		} else {
			s.cfg.Logger.Error("timer log is damaged: its last unit has no message; reading all messages again", "phy", last.Phy)
		}
	}
	if r.ours {
		s.cfg.Logger.Error("the end of the timer log is missing; reading those messages again", "end", s.log.end, "want", r.saved.Log, "offset", at)
		return min(at, r.saved.Queue)
	}
	// Apache's broker records the end of the log before flushing it, so rely on the
	// units. Messages that it delivered at once have no units. It only counts them in
	// the checkpoint, which may be ahead of the log after a crash of the machine.
	if s.cfg.Clean || units == 0 {
		at = max(at, min(r.java.queue, r.java.master))
	}
	return at
}
