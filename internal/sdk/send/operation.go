package send

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/selector"
)

// operation is the state of one send with all its attempts. It sends one message, or
// several in one request. For synchronous sends it is on the stack of the caller.
type operation struct {
	p        *Pipeline
	m        *rocketmq.Message   // the first message of a batch
	batch    []*rocketmq.Message // nil if it is a single message
	opts     Options
	start    time.Time
	deadline time.Time // for all attempts

	t  *topic
	tb *table

	// The attempt under way, or the last one.
	r     ref
	last  rocketmq.Queue
	began time.Time // without the time spent waiting for a route or connection

	failedAt time.Time // of an asynchronous request, which may have waited for a helper since

	unsent   bool   // the last attempt had no connection
	tries    int    // failed requests, except the first GO_AWAY
	avoid    string // broker of the last failed attempt
	goneAway bool
	failed   []rocketmq.Attempt
}

// begin sets the deadline.
func (s *operation) begin(ctx context.Context, now time.Time) {
	s.start, s.began = now, now
	s.deadline = now.Add(s.p.cfg.Total)
	if d, ok := ctx.Deadline(); ok && d.Before(s.deadline) {
		s.deadline = d
	}
	if by := s.opts.By; !by.IsZero() && by.Before(s.deadline) {
		s.deadline = by
	}
}

// run looks up the route and makes attempts until one succeeds or no further attempt is
// worthwhile. If stored is true, the answer is in a, and an error means that the
// message is not durable.
func (s *operation) run(ctx context.Context, a *attempt) (stored bool, err error) {
	if err := s.findRoute(ctx); err != nil {
		return false, err
	}
	if err := s.setUp(ctx, a); err != nil {
		return false, err
	}
	return s.try(ctx, a)
}

// findRoute is the first step of a send. Its error is that of the send.
func (s *operation) findRoute(ctx context.Context) error {
	if ctx.Err() != nil {
		return s.fail(contextError(ctx))
	}
	if err := s.route(ctx); err != nil {
		return s.fail(err)
	}
	return nil
}

// setUp prepares the first attempt and chooses its queue. Its error is that of the send.
func (s *operation) setUp(ctx context.Context, a *attempt) error {
	s.p.announce()
	if err := s.prepare(a); err != nil {
		return s.fail(err)
	}
	if err := s.pick(ctx); err != nil {
		return s.fail(err)
	}
	return nil
}

// prepare encodes the request. It fails if the message is too large as it would be stored.
func (s *operation) prepare(a *attempt) error {
	if s.batch != nil {
		a.prepareBatch(s.batch, s.t, s.tb.batchKey(s.m), s.start)
		return nil
	}
	a.prepare(s.m, &s.opts, s.t, s.start)
	a.compress()
	if isTimer(s.m) {
		return a.checkTimerSize()
	}
	return nil
}

// topic returns the topic of the message without the namespace.
func (s *operation) topic() string { return s.p.rt.Unwrap(s.m.Topic) }

// known looks up the queues of the topic and returns false if that would block.
func (s *operation) known() bool {
	if t := s.p.topics.find(s.topic()); t != nil {
		if tb := t.table.Load(); tb != nil && !tb.borrowed && s.p.rt.Use(tb.route) {
			s.t, s.tb = t, tb
			return true
		}
	}
	return false
}

// route looks up the queues of the topic. After an error, those known before remain. It only
// creates a context if it has to wait.
func (s *operation) route(ctx context.Context) error {
	if s.known() {
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, s.deadline)
	defer cancel()
	t, tb, err := s.p.table(ctx, s.m.Topic)
	switch {
	case err == nil:
		s.t, s.tb = t, tb
	case errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, rocketmq.ErrTimeout):
		err = errNoRouteInTime
	}
	s.began = time.Now()
	return err
}

var errNoRouteInTime = fmt.Errorf("%w: no name server has given a route in time", rocketmq.ErrTimeout)

// try makes an attempt at the chosen queue, and further ones as long as they are
// worthwhile.
func (s *operation) try(ctx context.Context, a *attempt) (stored bool, err error) {
	for again := true; again; {
		stored, again, err = s.nextStep(ctx, a, s.attempt(ctx, a))
	}
	return stored, err
}

// attempt sends one request. It returns nil if the broker has answered, whatever the
// answer.
func (s *operation) attempt(ctx context.Context, a *attempt) error {
	c, by, err := s.connect(ctx, a)
	if err != nil {
		return err
	}
	return s.exchange(ctx, a, c, by)
}

// connect prepares a for the chosen queue. It returns the connection to the broker and
// the deadline of the attempt.
func (s *operation) connect(ctx context.Context, a *attempt) (c *remoting.Conn, _ time.Time, err error) {
	if isTimer(s.m) {
		c, err = s.connectForTimer(ctx)
	} else {
		c, err = s.connection(ctx)
	}
	if s.unsent = err != nil; err == nil {
		a.setQueue(&s.r, s.patience(s.deadline))
	}
	return c, s.until(), err
}

// connection returns the connection to the broker of the chosen queue.
func (s *operation) connection(ctx context.Context) (*remoting.Conn, error) {
	if c := s.p.rt.Connected(ctx, s.r.addr); c != nil {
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
		if s.r.addr == "" {
			if err := s.p.rt.NameServerOutage(); err != nil {
				return nil, fmt.Errorf("%w: no master of broker %q is known: %w", rocketmq.ErrUnavailable, s.r.name, err)
			}
			return nil, fmt.Errorf("%w: broker %q has no master, start it again or promote a replica; an elected group needs a majority of its members", rocketmq.ErrUnavailable, s.r.name)
		}
		c, err := s.p.rt.ConnBy(ctx, s.r.addr, s.until())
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
	at := s.p.rt.RetryAt(s.r.addr)
	if at.IsZero() {
		return nil
	}
	s.noteFailure(verdict{avoid: time.Until(at), refresh: true}, time.Now())
	for {
		if err := s.pick(ctx); err != nil {
			return err
		}
		if at = s.p.rt.RetryAt(s.r.addr); at.IsZero() || at.After(s.deadline) {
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
	if p.cfg.Patient && retries >= p.cfg.Retries {
		return p.cfg.Total
	}
	return p.cfg.Attempt
}

// patience says how long a slow line may delay an attempt.
type patience struct {
	until      time.Time
	unlessDown string // the broker's address, if a retry could go to another one
}

// patience returns that of the attempt that begins now. The retries keep their time.
func (s *operation) patience(deadline time.Time) (p patience) {
	if !s.p.cfg.Patient {
		return patience{until: s.began}
	}
	retries := s.p.cfg.Retries - s.tries
	if retries > 0 && len(s.tb.route.Brokers) > 1 && s.anyQueue() {
		p.unlessDown = s.r.addr
	}
	p.until = deadline.Add(-time.Duration(retries) * s.p.cfg.Attempt)
	return p
}

// nextStep decides what follows an attempt, depending on err or the answer in a. If
// again is true, it has already paused and chosen the queue for the next attempt.
func (s *operation) nextStep(ctx context.Context, a *attempt, err error) (stored, again bool, _ error) {
	if err == nil && a.stored() {
		return true, false, s.stored(a)
	}
	now, answered := time.Now(), err == nil
	if answered {
		err = s.refusal(a)
		s.r.broker.noteAnswer()
	}
	s.failed = append(s.failed, rocketmq.Attempt{Queue: s.last, Addr: s.r.addr, Took: now.Sub(s.began), Err: err})
	v := classify(err)
	s.noteFailure(v, now)
	if answered && (v.away || v.stale && errors.Is(err, rocketmq.ErrBusy)) {
		s.p.rt.NotServing(s.r.addr)
	}
	switch {
	case ctx.Err() != nil:
		return false, false, s.fail(contextError(ctx))
	case !v.retry:
		return false, false, s.fail(err)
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
		return false, false, s.fail(err)
	default:
		s.tries++
	}
	if err := s.next(ctx, err); err != nil {
		return false, false, s.fail(err)
	}
	return false, true, nil
}

// mayGetMaster reports whether a broker that refuses messages may get another master. It
// does not if it has no replicas and the name servers still list it: then its disk is full, for
// example.
func (s *operation) mayGetMaster(now time.Time) bool {
	rt, ok := s.p.rt.CachedRoute(s.t.wire)
	return !ok || rt.MasterOf(string(s.r.name)) != s.r.addr || s.p.cfg.Retries > 0 &&
		(now.Sub(s.start) < client.ElectionTime || rt.Brokers[string(s.r.name)].Replicated())
}

// mayGetRoute reports whether to wait for the route that a refusal suggests. A broker that calls
// itself busy may have become a replica, but only if it has any, and that would be known soon.
func (s *operation) mayGetRoute(now time.Time, refusal error) bool {
	return s.p.cfg.Retries > 0 && (!errors.Is(refusal, rocketmq.ErrBusy) ||
		s.tb.route.Brokers[string(s.r.name)].Replicated() && now.Sub(s.start) < 2*client.ElectionTime)
}

// next chooses the queue after a failure. If its broker has already failed in this
// send, next pauses first, or gives up if the broker would only reject the message
// again. A new master ends the pause.
func (s *operation) next(ctx context.Context, failure error) error {
	s.avoid = s.last.Broker
	if err := s.pick(ctx); err != nil {
		return err
	}
	if n, final, last := s.failures(s.last.Broker, s.r.addr); n > 0 {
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
	if s.began = time.Now(); !s.began.Before(s.deadline) {
		return errNoTimeLeft
	}
	return nil
}

// pauseUntil returns when the chosen broker may be tried again after n failures, zero for
// now.
func (s *operation) pauseUntil(ctx context.Context, n int, last error) time.Time {
	dial := s.p.rt.RetryAt(s.r.addr)
	switch {
	case dial.After(s.deadline):
		return dial
	case !dial.IsZero(): // awaitDial waits for it
		return time.Time{}
	case n == 1 && errors.Is(last, rocketmq.ErrConnection) && s.p.rt.Connected(ctx, s.r.addr) != nil: // it is back
		return time.Time{}
	}
	from := time.Now()
	if !s.failedAt.Before(s.began) {
		from = s.failedAt
	}
	if errors.Is(last, rocketmq.ErrUnavailable) && !classify(last).stale && s.tb.route.Brokers[string(s.r.name)].Replicated() {
		// No route shows it if the same master is elected again.
		return from.Add(jitter(client.SeekPause(from.Sub(s.start))))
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
	for {
		if s.t.table.Load() != s.tb {
			if err := s.route(ctx); err != nil {
				return err
			}
		}
		err := s.choose()
		if !errors.Is(err, rocketmq.ErrNoQueue) || !s.opts.Fixed || !s.mayReturn(s.opts.Queue.Broker) {
			return err
		}
		s.p.rt.RefreshRoute(s.t.wire)
		s.waitForRoute(ctx, time.Now().Add(awaitQueue))
		switch {
		case ctx.Err() != nil:
			return contextError(ctx)
		case s.p.rt.Closed():
			return rocketmq.ErrClosed
		case !time.Now().Before(s.deadline):
			return &noMasterError{[]string{s.opts.Queue.Broker}, s.p.rt.NameServerOutage()}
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

// failures returns how often a broker's master at addr has failed in this send, whether its
// rejection was final, and its last error. The first GO_AWAY does not count.
func (s *operation) failures(broker, addr string) (n int, final bool, last error) {
	pardon := true
	for i := range s.failed {
		switch at := &s.failed[i]; {
		case at.Addr != addr || at.Queue.Broker != broker:
		case pardon && errors.Is(at.Err, remoting.ErrGoAway):
			pardon = false
		default:
			n, last = n+1, at.Err
			final = final || classify(last).final
		}
	}
	return n, final, last
}

// stored ends a send whose message the broker has stored.
func (s *operation) stored(a *attempt) error {
	s.noteSuccess(time.Now())
	if st := statusOf(a.code); st == rocketmq.SendOK || s.p.cfg.WeakAck {
		return nil
	}
	err := &rocketmq.BrokerError{Op: a.opName(), Addr: s.r.addr, Code: a.code, Remark: a.remark}
	s.failed = append(s.failed, rocketmq.Attempt{Queue: s.last, Addr: s.r.addr, Took: time.Since(s.began), Err: err})
	return s.fail(err)
}

// noteSuccess records for later sends that the broker has answered.
func (s *operation) noteSuccess(now time.Time) {
	s.r.broker.noteSuccess(s.p.cfg.AvoidFor, now, now.Sub(s.began))
	if s.tb.borrowed {
		s.p.rt.RefreshRoute(s.t.wire) // the broker has created the topic
	}
}

// noteFailure records for later sends what a failure means for the broker and the
// route.
func (s *operation) noteFailure(v verdict, now time.Time) {
	if v.silent && s.r.broker.noteNoAnswer(s.began, now) < min(s.p.cfg.Attempt, longSilence) {
		v.avoid = 0 // the deadline of the caller may have been too short
	}
	if v.avoid > 0 {
		s.r.broker.fastest.Store(0) // it may come back by another way
		s.r.broker.avoid(now.Add(v.avoid))
	}
	if v.refresh {
		s.p.rt.RefreshRoute(s.t.wire)
	}
}

// choose chooses the queue of the next attempt.
func (s *operation) choose() (err error) {
	tb, sel := s.tb, s.opts.Selector
	if sel == nil {
		sel = s.p.cfg.Selector
	}
	if tb.keyed != nil && !s.opts.Fixed && (sel != nil || s.m.ShardingKey != "") && time.Now().Before(tb.route.KeyedUntil) {
		tb = tb.keyed
	}
	var i int
	switch {
	case s.opts.Fixed:
		i, err = s.fixedQueue()
	case sel != nil:
		i, err = s.selectedQueue(sel, tb.queues)
	case s.m.ShardingKey != "":
		i = selector.HashIndex(s.m.ShardingKey, len(tb.queues))
	default:
		i = s.roundRobin()
	}
	if err == nil {
		s.last, s.r = tb.queues[i], tb.refs[i]
	}
	return err
}

// roundRobin returns the index of the next queue in turn. It prefers brokers that are
// not avoided, and among these the ones with the fewest failures in this send. Brokers
// whose rejection was final come last.
func (s *operation) roundRobin() int {
	start := int(s.t.turn.Add(1)-1) % len(s.tb.refs)
	if i, ok := s.leastFailed(start, false); ok {
		return i
	}
	i, _ := s.leastFailed(start, true)
	return i
}

func (s *operation) leastFailed(start int, avoided bool) (best int, ok bool) {
	refs := s.tb.refs
	fewest := math.MaxInt
	for i, left := start, len(refs); left > 0 && fewest > 0; left-- {
		n, final, _ := s.failures(s.tb.queues[i].Broker, refs[i].addr)
		if final {
			n += len(s.failed) // more failures than any other broker can have
		}
		if n < fewest && (avoided || refs[i].broker.usable(s.began, s.p.cfg.Attempt)) {
			best, fewest, ok = i, n, true
		}
		if i++; i == len(refs) {
			i = 0
		}
	}
	return best, ok
}

// fixedQueue returns the index of the queue that the caller chose.
func (s *operation) fixedQueue() (int, error) {
	q := s.opts.Queue
	switch {
	case q.Topic != "" && s.p.rt.Unwrap(q.Topic) != s.topic():
		return 0, fmt.Errorf("%w: queue %s is of another topic than the message", rocketmq.ErrInvalidMessage, q)
	case q.ID < 0:
		return 0, fmt.Errorf("%w: queue %s has a negative id", rocketmq.ErrInvalidMessage, q)
	}
	q.Topic = s.topic()
	if i := slices.Index(s.tb.queues, q); i >= 0 {
		return i, nil
	}
	return 0, fmt.Errorf("%w: queue %s is not in the topic's route", rocketmq.ErrNoQueue, q)
}

// selectedQueue returns the index of the queue that the selector chooses.
func (s *operation) selectedQueue(sel selector.QueueSelector, queues []rocketmq.Queue) (int, error) {
	i, err := sel.Select(s.m, queues, s.avoid)
	if err != nil {
		return 0, fmt.Errorf("queue selector: %w", err)
	}
	if i < 0 || i >= len(queues) {
		return 0, fmt.Errorf("queue selector: index %d is outside of the %d queues", i, len(queues))
	}
	return i, nil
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
func jitter(d time.Duration) time.Duration { return d + chance.N(d/2+1) }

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

// fail returns the error of a send.
func (s *operation) fail(cause error) error {
	if n := len(s.failed); n > 0 && mayMove(cause) && s.masterHangs(&s.failed[n-1]) {
		broker := s.failed[n-1].Queue.Broker
		if err := s.p.rt.NameServerOutage(); err != nil {
			cause = fmt.Errorf("%w: the master of %s does not answer, and its successor cannot be looked up: %w", cause, broker, err)
		} else {
			cause = fmt.Errorf("%w: the master of %s does not answer, and no replica has taken its place; an elected group needs a majority of its members",
				cause, broker)
		}
	}
	return &rocketmq.SendError{Topic: s.topic(), Attempts: s.failed, Cause: explain(cause)}
}

// masterHangs reports whether an attempt went to a master with replicas that is down and still listed.
func (s *operation) masterHangs(at *rocketmq.Attempt) bool {
	rt, ok := s.p.rt.CachedRoute(s.t.wire)
	return ok && rt.Brokers[at.Queue.Broker].Replicated() && rt.MasterOf(at.Queue.Broker) == at.Addr && s.p.rt.Down(at.Addr)
}

// report calls the hooks with the outcome of one message.
func (s *operation) report(ctx context.Context, m *rocketmq.Message, id string, took time.Duration, err error) {
	info := rocketmq.SendInfo{
		Topic: s.p.rt.Unwrap(m.Topic), MessageID: id, Queue: s.last, Addr: s.r.addr,
		Bytes: len(m.Body), Attempts: len(s.failed), Took: took, Err: err,
	}
	if err == nil {
		info.Attempts++
	}
	bridge.CallHooks(s.p.log, s.p.hooks, func(h rocketmq.HookSend) { h.OnSend(ctx, info) })
}
