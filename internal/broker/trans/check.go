package trans

import (
	"context"

	"github.com/gorocketmq/rocketmq/internal/broker/store/cq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	retryMs = 1000 // pause after a failure
	// maxLag is how many half messages may follow the oldest undecided one.
	maxLag = 10_000
)

// checkDue processes the transactions that are due, each once a round.
func (s *Service) checkDue(ctx context.Context) {
	for ctx.Err() == nil {
		s.mu.Lock()
		now := s.now()
		if s.due.Len() == 0 || s.due.First().due > now {
			s.mu.Unlock()
			return
		}
		e := s.due.First()
		// A request is deciding it, or its copy still waits for the disk or for the other members.
		if e.busy || e.phy >= s.store.LogRange().End {
			s.setDue(e, now+retryMs)
			s.mu.Unlock()
			continue
		}
		e.busy = true
		s.mu.Unlock()
		s.process(e, now)
		s.mu.Lock()
		s.release(e)
		s.mu.Unlock()
	}
}

// process asks about a transaction that is due, or gives it up. The caller has acquired e.
//
// Unlike in Apache, the first question comes exactly after transactionTimeOut or CHECK_IMMUNITY_TIME_IN_SECONDS, a
// question does not move the half message, and only the answer "unknown" counts towards transactionCheckMax. So
// without a producer, a transaction waits for up to fileReservedTime.
func (s *Service) process(e *entry, now int64) {
	log := s.cfg.Log.With("group", e.group.name, "halfOffset", e.offset)
	inherited := e.inherited
	e.inherited = false
	found := s.record(e, func(h *half) {
		if inherited && s.outcome(h) == wasCommitted {
			// The previous process ended after it had stored the message, and before it
			// stored the op record.
			log.Info("transaction was already committed")
			s.decide(e, h.QueueOffset)
			return
		}
		if e.checks >= s.cfg.Max || now-e.since > s.cfg.Reserved.Milliseconds() {
			s.giveUp(e, h, now)
			return
		}
		s.check(e, h, now)
	})
	if !found {
		log.Error("transaction lost: its half message is no longer in the log", "phy", e.phy)
		s.mu.Lock()
		s.remove(e)
		s.mu.Unlock()
	}
}

// check asks a producer of the group. It changes the table first, because the answer may
// arrive before Ask returns.
func (s *Service) check(e *entry, h *half, now int64) {
	interval := s.cfg.Interval.Milliseconds()
	producers := s.cfg.Producers(e.group.name, h.topic)
	s.mu.Lock()
	if e.asked != nil && now-e.askedAt >= interval {
		e.group.silent[e.asked] = struct{}{}
	}
	producers = e.rotate(producers)
	q := h.question(e.checks + 1)
	s.mu.Unlock()
	for _, p := range producers {
		s.mu.Lock()
		s.setWaiting(e, false)
		s.setDue(e, now+interval)
		s.noteAsked(e, p, now)
		s.mu.Unlock()
		if s.cfg.Ask(p, q) {
			s.sent.Add(1)
			return
		}
		s.mu.Lock()
		s.noteAnswered(e)
		s.mu.Unlock()
	}
	if len(producers) == 0 {
		s.postpone(e, now+interval, true)
	} else {
		s.postpone(e, now+retryMs, false)
	}
}

func (s *Service) postpone(e *entry, due int64, waiting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setWaiting(e, waiting)
	s.setDue(e, due)
}

// record calls f with the newest copy of a half message. It returns false if the log does
// not have it.
func (s *Service) record(e *entry, f func(h *half)) (ok bool) {
	there := s.store.Record(cq.Unit{Phy: e.phy, Size: e.size}, func(r *wire.Record) {
		h := half{Record: *r}
		if ok = h.read(); ok {
			f(&h)
		}
	})
	return there && ok
}

// giveUp gives up a transaction. Its message is kept for an administrator.
func (s *Service) giveUp(e *entry, h *half, now int64) {
	s.cfg.GiveUp()
	m := h.givenUp()
	res, _ := s.cfg.Put(&m, nil)
	if !res.Status.Stored() {
		res.LogFailure(s.cfg.Log, "message of a transaction that is given up not stored, trying again", "status", res.Status, "err", res.Err)
		s.postpone(e, now+retryMs, false)
		return
	}
	s.cfg.Log.Warn("transaction given up; its message is in "+wire.TopicTranCheckMax, "group", e.group.name, "halfOffset", e.offset,
		"checks", e.checks, "id", string(h.id))
	s.progress.noteRecord(res.End)
	s.decide(e, h.QueueOffset)
}

// decide removes a transaction that the service itself has finished from the table. Its op
// record is written with the next ones.
func (s *Service) decide(e *entry, offset int64) {
	s.mu.Lock()
	s.remove(e)
	s.mu.Unlock()
	s.addOp(offset)
}

// copyForward copies undecided half messages that are far behind to the end of their
// queue. So a start has little of the queue to read, and log files with undecided
// messages are not removed. It copies nothing while most of that part is undecided,
// because that would not make it shorter.
//
// A message is far behind after maxLag later ones, or two files of the log.
func (s *Service) copyForward(ctx context.Context) {
	for ctx.Err() == nil {
		s.mu.Lock()
		e := s.head
		lag := int64(0)
		if e != nil {
			lag = s.read - e.offset
		}
		far := e != nil && (lag > maxLag && lag > 2*int64(len(s.byOffset)) || s.store.FlushedTo()-e.phy > 2*s.store.LogFileSize())
		if !far || e.busy {
			s.mu.Unlock()
			return
		}
		e.busy = true
		origin, checks := e.origin, e.checks
		s.mu.Unlock()
		moved := false
		s.record(e, func(h *half) {
			m := h.copied(origin, checks)
			res, _ := s.cfg.Put(&m, nil)
			if !res.Status.Stored() {
				res.LogFailure(s.cfg.Log, "undecided half message not copied, trying again", "status", res.Status, "err", res.Err)
				return
			}
			moved = true
			s.progress.noteRecord(res.End)
			s.mu.Lock()
			s.move(e, res.QueueOffset, res.PhyOffset, int32(res.End-res.PhyOffset))
			s.mu.Unlock()
		})
		s.mu.Lock()
		s.release(e)
		s.mu.Unlock()
		if !moved {
			return // it is reported when it is due
		}
	}
}
