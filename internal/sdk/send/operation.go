package send

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// operation is some records that make their attempts together. It is pooled. Each request has as many of the
// first records as may share it, usually all. A failure that is not due to a message counts for all of them.
type operation struct {
	p       *Pipeline
	a       *attempt
	records []*record   // that have not ended
	bytes   int         // their size, until the first attempt
	orders  []*keyOrder // memory for remove

	since    time.Time // when it began, or a request was last stored
	deadline time.Time // the earliest of the records
	tb       *table
	limit    int // size of the largest batch that is worth trying; 0: no limit of its own

	// The attempt under way, or the last one.
	to        *queue
	sent      int            // number of records in it
	began     time.Time      // without the time spent waiting for a route or connection
	congested *remoting.Conn // the request is ready, but this connection had no room for it
	paced     chan struct{}  // is closed when the request has ended; usually nil

	failure  error     // of that attempt, until retry has seen it
	failedAt time.Time // it may have waited for a helper since
	unsent   bool      // it had no connection
	refused  bool      // failure is an answer

	failed   history
	tries    int // failed requests, except the first GO_AWAY
	goneAway bool
	repeats  bool // the next request repeats one that may have been stored
}

// history is the failed attempts of an operation.
type history []rocketmq.Attempt

func (p *Pipeline) newOperation(now time.Time, rs ...*record) *operation {
	s, _ := p.pools.operations.Get().(*operation)
	if s == nil {
		s = &operation{p: p}
		s.a = newAttempt(&p.encoder, s.answered)
	}
	s.since, s.began = now, now
	for _, r := range rs {
		s.add(r, nil)
	}
	return s
}

// fork returns an operation for some records with the history of s.
func (s *operation) fork(rs []*record) *operation {
	f := s.p.newOperation(s.since, rs...)
	own := *f
	*f = *s
	f.a, f.records, f.orders, f.failed, f.paced = own.a, own.records, own.orders, slices.Clip(s.failed), nil
	return f
}

func (s *operation) recycle() {
	clear(s.records)
	*s = operation{p: s.p, a: s.a, records: s.records[:0], orders: s.orders}
	s.p.pools.operations.Put(s)
}

// restart gives the remaining records their retries and their time again, after one before them has ended.
func (s *operation) restart(now time.Time) {
	s.since, s.began, s.failed, s.tries, s.goneAway = now, now, nil, 0, false
	s.repeats = false
	for _, r := range s.records {
		if r.async || r.way == given {
			r.renew(now, s.p.cfg.Total)
		}
	}
}

func (s *operation) setDeadline() {
	for i, r := range s.records {
		if i == 0 || r.deadline.Before(s.deadline) {
			s.deadline = r.deadline
		}
	}
}

// context returns the context in which s waits. It only ends if that of all records does. The deadline
// applies in any case.
func (s *operation) context() context.Context {
	ctx := s.records[0].ctx
	if slices.ContainsFunc(s.records, func(r *record) bool { return r.owed || r.call != s.records[0].call && r.ctx.Done() != ctx.Done() }) {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// current reports whether s has the present queues of its topic.
func (s *operation) current() bool { return s.tb != nil && s.tb.topic.table.Load() == s.tb }

// setUp makes sure that s has a route and a queue.
func (s *operation) setUp(ctx context.Context) error {
	if first := s.records[0]; s.current() && first.hasQueueIn(s.tb) {
		s.to = first.to
	} else if err := s.pick(ctx); err != nil {
		return err
	}
	s.p.announce()
	return nil
}

// connected is [operation.prepare] for a first attempt that must not wait. It returns nil if it would have to.
func (s *operation) connected() *remoting.Conn {
	if !s.dropLate() || !s.current() {
		return nil
	}
	p, first := s.p, s.records[0]
	if !first.hasQueueIn(s.tb) && p.choose(s.tb, first, nil, s.began) != nil || first.to.addr == "" {
		return nil
	}
	s.to = first.to
	p.announce()
	c := p.rt.Connected(first.ctx, s.to.addr)
	if c != nil && !s.suits(c) {
		return nil
	}
	return c
}

// route looks up the queues of the topic. After an error, those known before remain. It only
// creates a context if it has to wait.
func (s *operation) route(ctx context.Context) error {
	topic := s.records[0].m.Topic
	if tb := s.p.knownTable(topic); tb != nil {
		s.tb = tb
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, s.deadline)
	defer cancel()
	tb, err := s.p.table(ctx, topic)
	switch {
	case err == nil:
		s.tb = tb
	case errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, rocketmq.ErrTimeout):
		err = errNoRouteInTime
	}
	s.began = time.Now()
	return err
}

var errNoRouteInTime = fmt.Errorf("%w: no name server has given a route in time", rocketmq.ErrTimeout)

// connection returns the connection to the broker of the chosen queue.
func (s *operation) connection(ctx context.Context) (*remoting.Conn, error) {
	if c := s.p.rt.Connected(ctx, s.to.addr); c != nil {
		return c, nil
	}
	return s.dial(ctx)
}

// dial waits for a connection to the broker.
func (s *operation) dial(ctx context.Context) (*remoting.Conn, error) {
	for {
		if err := s.awaitDial(ctx); err != nil {
			return nil, err
		}
		if s.to.addr == "" {
			if s.tb.route.Down[s.to.Broker].Closed {
				return nil, fmt.Errorf("%w: broker %q is read-only", rocketmq.ErrUnavailable, s.to.name)
			}
			if _, listed := s.tb.route.Brokers[string(s.to.name)]; !listed && s.to.isDown() {
				return nil, fmt.Errorf("%w: broker %q is down", rocketmq.ErrUnavailable, s.to.name)
			}
			if err := s.p.rt.NameServerOutage(); err != nil {
				return nil, fmt.Errorf("%w: no master of broker %q is known: %w", rocketmq.ErrUnavailable, s.to.name, err)
			}
			return nil, fmt.Errorf("%w: broker %q has no master, start it again or promote a replica; an elected group needs a majority of its members", rocketmq.ErrUnavailable, s.to.name)
		}
		c, err := s.p.rt.ConnBy(ctx, s.to.addr, s.until())
		switch {
		case err == nil:
			return c, nil
		case ctx.Err() != nil && !errors.Is(err, rocketmq.ErrUnauthorized):
			return nil, unanswered(ctx)
		}
		// Somebody else may have dialed in vain a moment ago.
		var dial *remoting.ConnError
		if !errors.As(err, &dial) || dial.RetryIn == 0 || time.Until(s.deadline) <= dial.RetryIn {
			return nil, withoutRetryIn(err)
		}
	}
}

// withoutRetryIn removes the time of the next dial from an error. Users would take it for
// another attempt of a request that has failed for good.
func withoutRetryIn(err error) error {
	dial, ok := err.(*remoting.ConnError)
	if !ok {
		return err
	}
	final := *dial
	final.RetryIn = 0
	return &final
}

// awaitDial handles a broker that could not be reached and must not be dialed again
// yet. It chooses another broker. If there is none, it waits for the next dial or for
// another master, so that the attempt does not lose time.
func (s *operation) awaitDial(ctx context.Context) error {
	at := s.p.rt.RetryAt(s.to.addr)
	if at.IsZero() {
		return nil
	}
	s.noteFailure(verdict{avoid: time.Until(at), refresh: true}, time.Now())
	for {
		if err := s.pick(ctx); err != nil {
			return err
		}
		if at = s.p.rt.RetryAt(s.to.addr); at.IsZero() || at.After(s.deadline) {
			return nil
		}
		moved := s.waitForRoute(ctx, at)
		s.began = time.Now()
		if !moved {
			return nil
		}
	}
}

// waitForRoute waits until a time or the deadline, or until the route of the topic changes. It
// reports whether it has.
func (s *operation) waitForRoute(ctx context.Context, until time.Time) (changed bool) {
	if s.deadline.Before(until) {
		until = s.deadline
	}
	return s.p.rt.AwaitRouteChange(ctx, s.tb.route.Topic, s.tb.route, until)
}

// until returns the deadline of the attempt that begins now.
func (s *operation) until() time.Time {
	by := s.began.Add(s.p.attemptTimeout(s.tries))
	if s.deadline.Before(by) {
		return s.deadline
	}
	return by
}

// attemptTimeout returns the timeout of an attempt after a number of retries. Unless the user has set it,
// the last attempt has all the time that is left.
func (p *Pipeline) attemptTimeout(retries int) time.Duration {
	if p.cfg.Extendable && retries >= p.cfg.Retries {
		return p.cfg.Total
	}
	return p.cfg.Attempt
}

// maxDeadline says how long a slow line may delay an attempt.
type maxDeadline struct {
	until      time.Time
	unlessDown string // the broker's address, if a retry could go to another one
}

// maxDeadline returns that of the attempt that begins now. The retries keep their time.
func (s *operation) maxDeadline() (p maxDeadline) {
	if !s.p.cfg.Extendable {
		return maxDeadline{until: s.began}
	}
	retries := s.p.cfg.Retries - s.tries
	if retries > 0 && len(s.tb.route.Brokers) > 1 && s.p.anyQueue(s.records[0]) {
		p.unlessDown = s.to.addr
	}
	p.until = s.deadline.Add(-time.Duration(retries) * s.p.cfg.Attempt)
	return p
}

// noteAttempt adds the attempt that has failed to the history.
func (s *operation) noteAttempt(err error, now time.Time) {
	if s.refused {
		s.to.broker.noteAnswer()
	}
	s.failed = append(s.failed, rocketmq.Attempt{Queue: s.to.Queue, Addr: s.to.addr, Took: now.Sub(s.began), Err: err})
}

// nextStep decides whether another attempt follows one that has failed with err. If not, it
// returns why the send ends.
func (s *operation) nextStep(ctx context.Context, err error) error {
	now, answered := time.Now(), s.refused
	s.noteAttempt(err, now)
	v := classify(err)
	s.noteFailure(v, now)
	if answered && (v.away || v.stale && errors.Is(err, rocketmq.ErrBusy)) {
		s.p.rt.NotServing(s.to.addr)
	}
	switch {
	case ctx.Err() != nil:
		return contextError(ctx)
	case !v.retry:
		return err
	case errors.Is(err, remoting.ErrGoAway) && !s.goneAway:
		s.goneAway = true // the broker has not processed it; this does not count as a retry
	case v.away && (!answered || s.mayGetMaster(now)), s.unsent && errors.Is(err, rocketmq.ErrConnection) && !errors.Is(err, remoting.ErrSilent):
		// The broker may be restarting, or getting a new master. It has not stored the
		// message, so trying again costs nothing but time.
	case v.stale && s.mayGetRoute(now, err):
		// Likewise until the name servers know of the change.
	case errors.Is(err, client.ErrReplaced):
		// The retries were for the master before.
	case s.tries >= s.p.cfg.Retries:
		return err
	default:
		s.tries++
	}
	if unknown := !answered || errors.Is(err, rocketmq.ErrConnection); unknown && !s.unsent && !errors.Is(err, remoting.ErrGoAway) { // a proxy answers for a silent broker
		s.repeats = true
	}
	return nil
}

// mayGetMaster reports whether a broker that refuses messages may get another master. It
// does not if it has no replicas and the name servers still list it: then its disk is full, for
// example. A proxy's routes do not show that, because it caches them.
func (s *operation) mayGetMaster(now time.Time) bool {
	if s.to.isLink() { // the proxy may choose another one
		return s.p.cfg.Retries > 0
	}
	rt, ok := s.p.rt.CachedRoute(s.tb.topic.wire)
	return !ok || rt.MasterOf(string(s.to.name)) != s.to.addr || s.p.cfg.Retries > 0 &&
		(rt.Proxied || now.Sub(s.since) < client.ElectionTime || rt.Brokers[string(s.to.name)].Replicated())
}

// mayGetRoute reports whether to wait for the route that a refusal suggests. A broker that calls
// itself busy may have become a replica, but only if it has any, and that would be known soon.
func (s *operation) mayGetRoute(now time.Time, refusal error) bool {
	return s.p.cfg.Retries > 0 && (!errors.Is(refusal, rocketmq.ErrBusy) ||
		s.tb.route.Brokers[string(s.to.name)].Replicated() && now.Sub(s.since) < client.ElectionLimit)
}

// next chooses the queue after a failure. If its broker has already failed in this
// send, next pauses first, or gives up if the broker would only reject the message
// again. A new master ends the pause.
func (s *operation) next(ctx context.Context, failure error) error {
	if err := s.pick(ctx); err != nil {
		return err
	}
	if n, final, last := s.failed.at(s.to); n > 0 {
		if final {
			return failure
		}
		if until := s.pauseUntil(ctx, n, last); !until.IsZero() {
			vain := until.After(s.deadline) // unless the broker gets another master
			if vain && !mayMove(last) {
				return errNoTimeLeft
			}
			switch changed := s.waitForRoute(ctx, until); {
			case ctx.Err() != nil:
				return contextError(ctx)
			case changed:
				if err := s.pick(ctx); err != nil {
					return err
				}
			case vain:
				return failure
			}
		}
	}
	s.awaitChosenBroker(ctx)
	if s.began = time.Now(); !s.began.Before(s.deadline) {
		return errNoTimeLeft
	}
	return nil
}

// pauseUntil returns when the chosen broker may be tried again after n failures, zero for
// now.
func (s *operation) pauseUntil(ctx context.Context, n int, last error) time.Time {
	dial := s.p.rt.RetryAt(s.to.addr)
	switch {
	case dial.After(s.deadline):
		return dial
	case !dial.IsZero(): // awaitDial waits for it
		return time.Time{}
	case n == 1 && errors.Is(last, rocketmq.ErrConnection) && s.p.rt.Connected(ctx, s.to.addr) != nil: // it is back
		return time.Time{}
	}
	from := time.Now()
	if !s.failedAt.Before(s.began) {
		from = s.failedAt
	}
	if errors.Is(last, rocketmq.ErrUnavailable) && !classify(last).stale && s.tb.route.Brokers[string(s.to.name)].Replicated() {
		// No route shows it if the same master is elected again.
		return from.Add(jitter(client.SeekPause(from.Sub(s.since))))
	}
	return from.Add(jitter(retryDelays(last).Delay(n - 1)))
}

// mayMove reports whether an error can mean that the broker is about to get another master.
func mayMove(err error) bool {
	return errors.Is(err, rocketmq.ErrConnection) || errors.Is(err, rocketmq.ErrUnavailable) || errors.Is(err, rocketmq.ErrTimeout)
}

// pick chooses from the current queues of the topic. If the queue is given and its broker has
// no master, pick waits for one.
func (s *operation) pick(ctx context.Context) error {
	first := s.records[0]
	for {
		if !s.current() {
			if err := s.route(ctx); err != nil {
				return err
			}
		}
		err := s.p.choose(s.tb, first, s.failed, s.began)
		if err == nil {
			s.to = first.to
		}
		if !errors.Is(err, rocketmq.ErrNoQueue) || !first.opts.Fixed || !s.mayReturn(first.opts.Queue.Broker) {
			return err
		}
		s.p.rt.RefreshRoute(s.tb.topic.wire)
		s.waitForRoute(ctx, time.Now().Add(awaitQueue))
		switch {
		case ctx.Err() != nil:
			return contextError(ctx)
		case s.p.rt.Closed():
			return rocketmq.ErrClosed
		case !time.Now().Before(s.deadline):
			return &noMasterError{[]string{first.opts.Queue.Broker}, s.p.rt.NameServerOutage()}
		}
	}
}

// awaitQueue is how often the route is refreshed while a queue is missing in it.
const awaitQueue = 250 * time.Millisecond

// mayReturn reports whether a broker has no queue only because it has no master: the route
// says so, or it had one when this send began.
func (s *operation) mayReturn(broker string) bool {
	return slices.Contains(s.tb.route.Masterless, broker) ||
		s.tb.route.MasterOf(broker) == "" && slices.ContainsFunc(s.failed, func(at rocketmq.Attempt) bool { return at.Queue.Broker == broker })
}

// at returns how often the master of a queue has failed, whether its
// rejection was final, and its last error. The first GO_AWAY does not count.
func (h history) at(q *queue) (n int, final bool, last error) {
	pardon := true
	for i := range h {
		switch at := &h[i]; {
		case at.Addr != q.addr || at.Queue.Broker != q.Broker:
		case pardon && errors.Is(at.Err, remoting.ErrGoAway):
			pardon = false
		default:
			n, last = n+1, at.Err
			final = final || classify(last).final
		}
	}
	return n, final, last
}

// stored records for later sends that the broker has stored a request. It returns an error if the
// messages are not durable.
func (s *operation) stored(now time.Time) error {
	a := s.a
	s.to.broker.noteSuccess(s.p.cfg.AvoidFor, now, now.Sub(s.began))
	s.to.liveness.NoteResponse(s.began)
	if at := s.records[0].opts.storedAt; at != nil {
		*at = s.to.addr
	}
	if s.tb.borrowed {
		s.p.rt.RefreshRoute(s.tb.topic.wire) // the broker has created the topic
	}
	if statusOf(a.code) == rocketmq.SendOK || s.p.cfg.WeakAck {
		return nil
	}
	err := &rocketmq.BrokerError{Op: wire.RequestName(a.op), Addr: s.to.addr, Code: a.code, Remark: a.remark}
	s.noteAttempt(err, now)
	return s.sendError(s.records[0], err)
}

// noteFailure records for later sends what a failure means for the broker and the
// route.
func (s *operation) noteFailure(v verdict, now time.Time) {
	if v.silent && s.to.broker.noteNoAnswer(s.began, now) < min(s.p.cfg.Attempt, longSilence) {
		v.avoid = 0 // the deadline of the caller may have been too short
	}
	if v.avoid > 0 {
		s.to.broker.fastest.Store(0) // it may come back by another way
		s.to.broker.avoid(now.Add(v.avoid))
	}
	if v.refresh {
		s.p.rt.RefreshRoute(s.tb.topic.wire)
	}
}

// retryDelays returns the delays before the same broker is tried again. A busy broker may
// recover quickly, one that restarts takes longer.
func retryDelays(err error) retry.Policy {
	if errors.Is(err, rocketmq.ErrConnection) {
		return retry.Policy{Min: 150 * time.Millisecond, Max: 600 * time.Millisecond}
	}
	return retry.Policy{Min: 20 * time.Millisecond, Max: 640 * time.Millisecond}
}

// errNoTimeLeft is why a send is not retried.
var errNoTimeLeft = fmt.Errorf("%w: no time left for another attempt", rocketmq.ErrTimeout)

// jitter returns d plus a random part of up to half of it, so that senders do not retry in
// step.
func jitter(d time.Duration) time.Duration { return d + chance.New().N(d/2+1) }

// contextError returns the error for a wait that ended with ctx: ErrTimeout for a
// deadline, otherwise the cause.
func contextError(ctx context.Context) error {
	if cause := context.Cause(ctx); cause != context.DeadlineExceeded {
		return cause
	}
	return rocketmq.ErrTimeout
}

// unanswered returns the error of an attempt that ctx has ended.
func unanswered(ctx context.Context) error {
	err := contextError(ctx)
	if errors.Is(err, rocketmq.ErrTimeout) {
		return err
	}
	return fmt.Errorf("%w: %w", errUnanswered, err)
}

var errUnanswered = errors.New("no answer by the time the context ended")

// sendError returns the error of a record.
func (s *operation) sendError(r *record, cause error) *rocketmq.SendError {
	if n := len(s.failed); n > 0 && mayMove(cause) && s.masterHangs(&s.failed[n-1]) {
		broker := s.failed[n-1].Queue.Broker
		if err := s.p.rt.NameServerOutage(); err != nil {
			cause = fmt.Errorf("%w: the master of %s does not answer, and its successor cannot be looked up: %w", cause, broker, err)
		} else {
			cause = fmt.Errorf("%w: the master of %s does not answer, and no replica has taken its place; an elected group needs a majority of its members",
				cause, broker)
		}
	}
	return &rocketmq.SendError{Topic: s.p.rt.Unwrap(r.m.Topic), Attempts: s.failed, Cause: s.explainWaiting(r, explain(cause))}
}

// masterHangs reports whether an attempt went to a master with replicas that is down and still listed.
func (s *operation) masterHangs(at *rocketmq.Attempt) bool {
	rt, ok := s.p.rt.CachedRoute(s.tb.topic.wire)
	return ok && rt.Brokers[at.Queue.Broker].Replicated() && rt.MasterOf(at.Queue.Broker) == at.Addr && s.p.rt.Down(at.Addr)
}
