package send

import (
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
)

// An application learns of the failure of an asynchronous send from its callback. Until that begins, it cannot
// help sending further messages of the key, so those fail, too.

// unreportedFailures has the keys with a failed send whose callback has not begun. Pipeline.mu guards it.
type unreportedFailures struct {
	count atomic.Int32 // len(byID)
	byID  map[orderID]unreportedFailure
}

type unreportedFailure struct {
	cause error
	sends int
}

// noteUnreported is called for a record that has ended, before its callback. It may be called more than once.
func (p *Pipeline) noteUnreported(r *record) {
	if !r.async || r.awaited || r.m == nil || !r.notStored() || r.unreported != (orderID{}) || isBehindFailure(r.err) {
		return
	}
	r.unreported = p.orderOf(r.m, &r.opts)
	if r.unreported == (orderID{}) {
		return
	}
	cause := behindFailure(r.err)
	p.mu.Lock()
	defer p.mu.Unlock()
	u := &p.unreported
	u.byID[r.unreported] = unreportedFailure{cause, u.byID[r.unreported].sends + 1}
	u.count.Store(int32(len(u.byID)))
}

// noteReported is called just before the callback of a record.
func (p *Pipeline) noteReported(r *record) {
	if r.unreported == (orderID{}) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	u := &p.unreported
	f := u.byID[r.unreported]
	f.sends--
	u.byID[r.unreported] = f
	if f.sends == 0 {
		delete(u.byID, r.unreported)
	}
	u.count.Store(int32(len(u.byID)))
}

// unreportedCause returns why a synchronous call must not send its messages, or nil.
func (p *Pipeline) unreportedCause(o *Options, ms []*rocketmq.Message) error {
	if p.unreported.count.Load() == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range ms {
		if m != nil && p.unreported.byID[p.orderOf(m, o)].cause != nil {
			return p.unreported.byID[p.orderOf(m, o)].cause
		}
	}
	return nil
}
