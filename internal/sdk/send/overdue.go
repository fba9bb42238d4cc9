package send

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Unless the user has set the timeout of an attempt, a request without a response goes through these steps:
//
//  1. Its attempt lasts until a [client.LossCheck] gives it up.
//  2. It stays on its connection as an overdueRequest, and its records make another attempt.
//  3. If its response still comes, that completes the records, and ends their later attempt.

// overduePoll is how often an operation that waits for an overdue request looks at its broker.
const overduePoll = 50 * time.Millisecond

// An overdueRequest is one whose attempt has timed out.
type overdueRequest struct {
	loss    client.LossCheck // as it was at the timeout; it is only read and copied
	weakAck bool
	alone   bool // it has one record
	ended   chan struct{}

	// These may be read once ended is closed, except response.to, which never changes.
	response  attempt
	offsetIDs [][]byte
	stored    bool
}

// overdueCopy is the place of a record in an overdue request.
type overdueCopy struct {
	*overdueRequest
	index int
}

// supervision is what an attempt needs to be [remoting.Supervised].
type supervision struct {
	loss    client.LossCheck
	records []*record
	weakAck bool
	overdue *overdueRequest // set when the attempt times out
}

var _ remoting.Supervised = (*attempt)(nil)

// supervise prepares the attempt that begins now.
func (s *operation) supervise() {
	if !s.p.cfg.Extendable {
		return
	}
	loss := client.LossCheck{
		Topic:     s.tb.route.Topic,
		Target:    s.to.liveness,
		Ambiguous: s.to.isLink() && len(s.tb.route.Brokers) > len(s.tb.linkLiveness),
		Until:     s.deadline,
	}
	if len(s.tb.route.Brokers) > 1 && slices.ContainsFunc(s.records[:s.sent], s.p.mayMove) {
		loss.Alternatives = s.tb.livenessOf(s.to.isLink())
	}
	s.a.supervision = supervision{loss: loss, records: s.records[:s.sent], weakAck: s.p.cfg.WeakAck}
}

// mayMove reports whether a retry of r could go to another broker.
// It does not read the properties of the message, which a detached record shares with its caller.
func (p *Pipeline) mayMove(r *record) bool {
	return !r.opts.Fixed && r.m.LiteTopic == "" && r.m.ShardingKey == ""
}

// Check implements [remoting.Supervised].
func (a *attempt) Check() remoting.Decision {
	switch {
	case len(a.records) == 0:
		return remoting.ByDeadline
	case slices.ContainsFunc(a.records, func(r *record) bool { return r.storedCopy() == nil }):
		return a.loss.Check(time.Now())
	case slices.ContainsFunc(a.records, func(r *record) bool { return r.opts.Fixed || r.m.ShardingKey != "" || r.m.LiteTopic != "" }):
		return remoting.ByDeadline // the next message of the key could overtake this copy
	}
	return remoting.StopWaiting
}

// Successor implements [remoting.Supervised].
func (a *attempt) Successor() (remoting.Exchange, time.Time) {
	var last time.Time
	for _, r := range a.records {
		if r.deadline.After(last) && r.storedCopy() == nil {
			last = r.deadline
		}
	}
	if !time.Now().Before(last) {
		return nil, last
	}
	a.overdue = &overdueRequest{loss: a.loss, weakAck: a.weakAck, alone: len(a.records) == 1, ended: make(chan struct{})}
	a.overdue.response.to = a.to
	return a.overdue, last
}

// AppendFrame implements [remoting.Appender]. The request has been sent already.
func (*overdueRequest) AppendFrame(dst []byte, _ int32) []byte { return dst }

// Done implements [remoting.Exchange].
func (o *overdueRequest) Done(f *wire.Frame, err error) {
	defer close(o.ended)
	a := &o.response
	if err != nil || a.read(f) != nil {
		return
	}
	o.stored = statusOf(a.code) == rocketmq.SendOK || a.stored() && o.weakAck
	o.offsetIDs = bytes.Split(a.offsetIDs, []byte(","))
}

func (o *overdueRequest) pending() bool {
	select {
	case <-o.ended:
		return false
	default:
		return true
	}
}

// noteOverdue lets the records of an attempt that has timed out remember its request.
func (a *attempt) noteOverdue() {
	if a.overdue == nil {
		return
	}
	for i, r := range a.records {
		r.overdue = append(r.overdue, overdueCopy{a.overdue, i})
	}
}

// storedCopy returns an overdue request that has stored r after all, or nil.
func (r *record) storedCopy() *overdueCopy {
	for i := range r.overdue {
		if c := &r.overdue[i]; !c.pending() && c.stored {
			return c
		}
	}
	return nil
}

// takeLateResult gives r the result of an overdue request that has stored it, and reports whether there is one.
func (r *record) takeLateResult() bool {
	c := r.storedCopy()
	if c == nil {
		return false
	}
	all := &c.response
	own := attempt{
		to:      all.to,
		code:    all.code,
		txnID:   all.txnID,
		recall:  all.recall,
		queueID: all.queueID,
		offset:  all.offset + int64(c.index),
		origin:  all.origin,
	}
	if c.index < len(c.offsetIDs) {
		own.offsetIDs = c.offsetIDs[c.index]
	}
	if len(c.offsetIDs) > 1 {
		own.txnID = nil
	}
	own.results([]*record{r})
	all.to.broker.noteRecovery()
	if c.alone {
		all.to.sharing.noteAlone(r, nil, time.Now())
	}
	r.to = all.to
	r.storedLate = true
	if r.opts.storedAt != nil {
		*r.opts.storedAt = all.to.addr
	}
	return true
}

// completeLate completes the records that an overdue request has stored. It reports whether there were any.
func (s *operation) completeLate() bool {
	if !slices.ContainsFunc(s.records, func(r *record) bool { return r.storedCopy() != nil }) {
		return false
	}
	now := time.Now()
	s.remove(now, func(_ int, r *record) bool { return r.takeLateResult() })
	s.restart(now)
	s.setDeadline()
	return true
}

// awaitOverdue is called when s can make no further attempt. It waits for responses that may still come.
func (s *operation) awaitOverdue(ctx context.Context) {
	r := s.records[0]
	for r.storedCopy() == nil {
		i := slices.IndexFunc(r.overdue, overdueCopy.pending)
		if i < 0 || !s.waitFor(ctx, r.overdue[i]) {
			return
		}
	}
}

// awaitChosenBroker waits while an overdue request may still be in the queue of the chosen broker.
func (s *operation) awaitChosenBroker(ctx context.Context) {
	r := s.records[0]
	for _, c := range r.overdue {
		if c.loss.Target != s.to.liveness {
			continue
		}
		loss := c.loss
		if !s.to.isLink() || !s.p.mayMove(r) { // otherwise the proxy may choose another broker
			loss.Pin()
		}
		loss.Until = s.deadline
		for c.pending() && r.storedCopy() == nil && loss.Check(time.Now()) == remoting.KeepWaiting {
			if !s.waitFor(ctx, c) {
				return
			}
		}
	}
}

// waitFor waits until a request ends, but at most for overduePoll. It returns false if s has no time left.
func (s *operation) waitFor(ctx context.Context, c overdueCopy) bool {
	timer := time.NewTimer(min(overduePoll, time.Until(s.deadline)))
	defer timer.Stop()
	select {
	case <-c.ended:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil && time.Now().Before(s.deadline)
}

// mayMoveTo reports whether a broker has responded since the last request of r became overdue, if there is one.
func (r *record) mayMoveTo(q *queue) bool {
	return len(r.overdue) == 0 || r.overdue[len(r.overdue)-1].loss.Responds(q.liveness)
}

// waitsAt reports whether an overdue request of r may still be in the queue of a broker.
func (r *record) waitsAt(q *queue) bool {
	return slices.ContainsFunc(r.overdue, func(c overdueCopy) bool { return c.loss.Target == q.liveness && c.pending() })
}

// livenessOf returns the liveness of each broker of the table, or of each link.
func (tb *table) livenessOf(links bool) []*client.Liveness {
	if links {
		return tb.linkLiveness
	}
	return tb.brokerLiveness
}

// ProbeFor returns an error unless a broker that could take m responds within the total timeout. A caller that repeats
// a message after a timeout calls it first, because a paused broker would store each copy.
func (p *Pipeline) ProbeFor(ctx context.Context, m *rocketmq.Message) error {
	tb := p.knownTable(m.Topic)
	if tb == nil {
		return nil // the send reports why
	}
	brokers := tb.livenessOf(tb.route.GRPC)
	if name := p.BrokerOf(m); name != "" {
		brokers = []*client.Liveness{p.rt.Liveness(tb.route.MasterOf(name), name)}
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Total)
	defer cancel()
	errs := run.Each(ctx, brokers, func(ctx context.Context, l *client.Liveness) error {
		if err := l.Probe(ctx, tb.route.Topic); errors.Is(err, rocketmq.ErrTimeout) || errors.Is(err, remoting.ErrSilent) {
			return err
		}
		cancel() // any other failure is left to the send, too
		return nil
	})
	if len(errs) == 0 || slices.Contains(errs, nil) {
		return nil
	}
	p.rt.RefreshRoute(tb.topic.wire)
	return p.notSent(m, cmp.Or(errs...))
}
