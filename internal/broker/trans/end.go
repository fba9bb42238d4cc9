package trans

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// findTimeout is how long a request waits for a half message that was just stored, and for
// the index.
const findTimeout = time.Second

// Answer answers a request. It is called once, on any goroutine, and must not block.
type Answer func(code int32, remark string)

// ending is a request to decide a transaction. Once its op record is given to the
// store, it belongs to the store.
type ending struct {
	s      *Service
	req    *wire.EndTransactionRequest
	h      half
	e      *entry // nil: not in the table any more
	answer Answer
}

// End commits or rolls back a transaction. It may wait for the disk. The answer may come
// after it returns. Requests that decide nothing get no answer.
func (s *Service) End(req *wire.EndTransactionRequest, answer Answer) {
	x := &ending{s: s, req: req, answer: answer}
	ok := s.find(x)
	if req.CommitOrRollback == 0 {
		if ok && req.FromCheck { // otherwise it does not answer a question
			x.undecided()
		}
		return
	}
	if !ok {
		answer(wire.RespSystemError, "Find prepared transaction message failed")
		return
	}
	if code, remark := x.check(); code != wire.RespSuccess {
		answer(code, remark)
		return
	}
	if !x.acquire() {
		x.answerDecided()
		return
	}
	x.apply()
}

// find reads the half message, which may have been stored just now.
func (s *Service) find(x *ending) bool {
	b, ok := s.store.ViewMessage(nil, x.req.CommitLogOffset)
	if !ok && x.req.CommitLogOffset >= s.store.FlushedTo() {
		ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
		err := s.store.WaitDispatched(ctx)
		cancel()
		if err == nil {
			b, ok = s.store.ViewMessage(nil, x.req.CommitLogOffset)
		}
	}
	if !ok {
		return false
	}
	_, err := wire.DecodeRecord(b, &x.h.Record)
	return err == nil && string(x.h.Topic) == wire.TopicHalf && x.h.read()
}

// check checks the request, in Apache's order.
func (x *ending) check() (code int32, remark string) {
	s, h := x.s, &x.h
	if !x.req.FromCheck && h.immunity > 0 {
		if age := s.now() - h.since(); age > max(h.immunity, s.cfg.Timeout).Milliseconds() {
			return wire.RespIllegalOperation, "too late to decide (" + wire.PropCheckImmunitySeconds +
				"): the broker asks the producer now, and the answer decides the transaction"
		}
	}
	switch {
	case string(h.group) != x.req.Group:
		return wire.RespSystemError, "The producer group wrong"
	case h.QueueOffset != x.req.TranStateOffset:
		return wire.RespSystemError, "The transaction state table offset wrong"
	case h.PhyOffset != x.req.CommitLogOffset:
		return wire.RespSystemError, "The commit log offset wrong"
	}
	return wire.RespSuccess, ""
}

// undecided handles a producer's answer that the outcome is not known yet.
func (x *ending) undecided() {
	s := x.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.table.find(&x.h); e != nil && e.asked != nil {
		e.checks++
		delete(e.group.silent, e.asked)
		s.noteAnswered(e)
	}
}

// acquire acquires the transaction. It returns false if the table does not have it any
// more, because it was decided or given up.
func (x *ending) acquire() bool {
	s, h := x.s, &x.h
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		e := s.table.find(h)
		if e == nil {
			if _, done := s.done[h.QueueOffset]; done || h.QueueOffset < s.read {
				return false
			}
			e = s.add(h, s.firstDue(h)) // the goroutine has not read it yet
		}
		if s.acquire(e) {
			if x.req.FromCheck {
				delete(e.group.silent, e.asked)
			}
			x.e = e
			return true
		}
	}
}

// apply commits or rolls back.
func (x *ending) apply() {
	s := x.s
	if x.req.CommitOrRollback == wire.SysTranCommit {
		m := x.h.committed()
		s.cfg.Park(&m)
		res, _ := s.cfg.Put(&m, nil)
		if !res.Status.Stored() {
			x.failed(res)
			return
		}
		s.progress.noteRecord(res.End)
	}
	if s.cfg.OpInterval > 0 || x.e == nil {
		x.decided()
		s.addOp(x.half())
		x.succeeded()
		return
	}
	op := s.opMessage(opBody(nil, []int64{x.half()}))
	if res, later := s.cfg.Put(&op, x); !later {
		x.Stored(res)
	}
}

// half returns the half offset that the op record lists.
func (x *ending) half() int64 {
	if x.e == nil {
		return x.h.QueueOffset
	}
	return x.e.offset // it does not change while the entry is acquired
}

// Stored implements store.Waiter for the op record.
func (x *ending) Stored(res store.PutResult) {
	s := x.s
	switch {
	case res.Status.Stored():
		s.noteOp(res.QueueOffset, res.End, []int64{x.half()})
		x.decided()
	case x.req.CommitOrRollback == wire.SysTranCommit:
		// The message is stored, so the transaction is committed.
		x.decided()
		s.addOp(x.half())
	default:
		x.failed(res)
		return
	}
	x.succeeded()
}

// succeeded reports the decision and answers the request.
func (x *ending) succeeded() {
	age := time.Duration(x.s.now()-x.h.since()) * time.Millisecond
	x.s.cfg.Ended(x.h.topic, x.req.CommitOrRollback == wire.SysTranCommit, age)
	x.answer(wire.RespSuccess, "")
}

// decided removes the transaction from the table.
func (x *ending) decided() {
	s := x.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.e == nil {
		delete(s.committing, x.h.origin())
		s.free.Broadcast()
		return
	}
	s.remove(x.e)
	s.release(x.e)
}

// failed leaves the transaction undecided.
func (x *ending) failed(res store.PutResult) {
	s := x.s
	s.mu.Lock()
	if x.e == nil {
		delete(s.committing, x.h.origin())
		s.free.Broadcast()
	} else {
		s.noteAnswered(x.e)
		s.release(x.e)
	}
	s.mu.Unlock()
	code, remark := int32(wire.RespSystemError), res.Status.String()
	switch res.Status {
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		code = wire.RespMessageIllegal
	case store.ServiceNotAvailable:
		code = wire.RespServiceNotAvailable
	}
	if res.Err != nil {
		remark += ": " + res.Err.Error()
	}
	x.answer(code, remark)
}

// answerDecided answers a request for a transaction that is not in the table any more.
// Repeating the decision succeeds, because the first answer may have been lost. A
// transaction that was given up can still be committed.
func (x *ending) answerDecided() {
	s, h := x.s, &x.h
	s.mu.Lock()
	for {
		if _, busy := s.committing[h.origin()]; !busy {
			break
		}
		s.free.Wait()
	}
	s.committing[h.origin()] = struct{}{}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), findTimeout)
	complete := s.store.WaitIndexed(ctx) == nil && !s.store.IsReplica() // a deposed leader does not wait
	cancel()
	was := s.outcome(h)
	commit := x.req.CommitOrRollback == wire.SysTranCommit
	if was == wasGivenUp && commit {
		x.apply()
		return
	}
	x.decided()
	switch {
	case was == notFound && !complete:
		x.answer(wire.RespServiceNotAvailable, "the transaction was already decided, but its outcome cannot be read yet")
	case commit == (was == wasCommitted):
		x.answer(wire.RespSuccess, "")
	case commit:
		x.answer(wire.RespTransactionShouldRollback, "the transaction was already rolled back")
	default:
		x.answer(wire.RespTransactionShouldCommit, "the transaction was already committed")
	}
}
