package send

// The life of a send:
//
//	record -> order of its key -> buffer of its queue -> operation -> attempt -> outcome
//	                                                         ^           |
//	                                                         +-- retry --+
//
// Each message becomes a record. A record has one owner at a time: its caller, a key order, a buffer
// or an operation. Pipeline.mu guards key orders and buffers. An operation needs no lock, because it
// belongs to one goroutine, or to a connection while its request is on its way.
//
// The invariant: the unfinished asynchronous records of a key are in one operation or wait behind it, in
// the order of their calls, and an operation has one request on its way.
//
// A synchronous caller runs its operation itself. Other operations have no goroutine, but pass on:
//
//	caller      makes the first attempt if nothing blocks it
//	starter     does that for a record that has waited for its key
//	dispatcher  does that for the records of a buffer
//	reader      receives the answer
//	helpers     do everything that blocks: routes, connections, pauses between attempts
//	deliverer   runs the callbacks

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// Send sends a message and waits for the answer, including retries.
func (p *Pipeline) Send(ctx context.Context, m *rocketmq.Message, o Options) (rocketmq.SendResult, error) {
	return p.send(ctx, m, &o, false)
}

// SendOneway sends a message without waiting for an answer. It tries other brokers until a
// connection has accepted the request. A message with a key waits for its answer.
func (p *Pipeline) SendOneway(ctx context.Context, m *rocketmq.Message, o Options) error {
	_, err := p.send(ctx, m, &o, true)
	return err
}

func (p *Pipeline) send(ctx context.Context, m *rocketmq.Message, o *Options, oneway bool) (rocketmq.SendResult, error) {
	if !p.admit(o) {
		return rocketmq.SendResult{}, rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	if err := p.validate(m); err != nil {
		return rocketmq.SendResult{}, p.Reject(ctx, err, m)
	}
	r := p.newRecord(ctx, m, o)
	r.oneway = oneway && !hasKey(m) // only the answer keeps the next message of a key from overtaking it
	if now, err := p.awaitEarlier(&p.keys, r.call, m); err != nil {
		r.err = p.notSent(m, err)
	} else if r.err = p.encode(r, 0); r.err == nil {
		s := p.newOperation(now, r)
		if c := s.prepare(); c != nil && s.worthBatching() {
			r = s.share(c)
		} else {
			s.run(c)
		}
	}
	p.report(r)
	res, err := *r.res, r.err
	p.recycle(r)
	return res, err
}

// run makes the attempts of s on the goroutine of its caller. c is the result of [operation.prepare].
func (s *operation) run(c *remoting.Conn) {
	for ; c != nil; c = s.prepare() {
		s.form()
		if s.records[0].oneway {
			if s.to.isLink() {
				s.startUnawaited(s.records[0].ctx, c)
			} else {
				s.a.oneway(s.records[0].ctx, c, s.until())
			}
			s.conclude()
			continue
		}
		to := s.to
		to.beginRequest()
		s.a.do(s.records[0].ctx, c, s.until())
		s.conclude()
		s.p.endRequest(to)
	}
	s.recycle()
}

// share is run for a synchronous send that first waits for others in the buffer of its queue. It
// returns the record with the outcome.
func (s *operation) share(c *remoting.Conn) *record {
	p, r := s.p, s.records[0]
	ctx, m := r.ctx, r.m
	r.detach()
	if !p.hold(&s.to.waiting, r, s.began, remoting.Try) {
		r.attach(m)
		s.run(c)
		return r
	}
	var alone *operation
	select {
	case alone = <-r.ended:
	case <-ctx.Done():
		// r stays where it is. A record with the same id takes the outcome.
		left := p.newRecord(ctx, m, &r.opts)
		left.id, left.start = r.id, r.start
		s.records[0], s.failure = left, unanswered(ctx)
		s.run(s.prepare())
		return left
	}
	r.attach(m)
	s.recycle()
	if alone != nil { // see handOff
		alone.run(alone.prepare())
	}
	return r
}

// SendAsync sends a message without waiting for the answer. It calls done exactly once.
func (p *Pipeline) SendAsync(ctx context.Context, m *rocketmq.Message, o Options, done func(rocketmq.SendResult, error)) {
	r := p.newRecord(ctx, m, &o)
	r.async, r.done, r.epoch = true, done, p.inProgress.enter()
	if r.admitted = p.admit(&o); !r.admitted {
		r.reported = true
		p.fail(r, rocketmq.ErrClosed)
		return
	}
	if p.wrapper == nil || m == nil { // middleware may complete a message
		if err := p.validate(m); err != nil {
			r.reported = true
			p.fail(r, p.Reject(ctx, err, m))
			return
		}
	}
	now, room := r.start, len(m.Body)+overhead
	if err := p.leaveRoomToOthers(m); err != nil {
		p.fail(r, p.notSent(m, err))
		return
	}
	if !p.window.tryAcquire(room) {
		if err := p.awaitRoom(r, room); err != nil {
			p.fail(r, p.notSent(m, err))
			return
		}
		now = time.Now()
	}
	if r.room = room; p.wrapper != nil {
		p.wrapper.add(r)
		return
	}
	_ = p.launch(r, now) // the callback gets it
}

// overhead is the approximate memory in bytes that a message takes in addition to its
// body.
const overhead = 512

// launch takes an asynchronous record as far as it gets without waiting. Only a full output buffer of
// the connection blocks it. If the record is invalid, it also returns the error.
func (p *Pipeline) launch(r *record, now time.Time) error {
	if err := p.encode(r, 0); err != nil {
		p.fail(r, err)
		return err
	}
	if id := p.orderOf(r.m, &r.opts); id != (orderID{}) {
		p.mu.Lock()
		// A record that must not be sent still takes its turn, so that its callback does.
		r.behind = cmp.Or(r.behind, r.outer.causeOfTurn(), p.unreported.byID[id].cause)
		k, turn := p.keys.enter(id, r)
		var full *operation
		if b := k.buffer; !turn && b != nil && !b.fill(k, now) { // those before it have not left yet
			full = p.take(b)
		}
		p.mu.Unlock()
		if !turn {
			full.start(remoting.Later)
			p.unblockSenders()
			return nil
		}
	}
	p.submit(r, now, remoting.Later)
	return nil
}

// takeTurn continues a record that has waited for its key. It runs on the starter, which serves all
// keys and so must not block.
func (p *Pipeline) takeTurn(r *record) { p.submit(r, time.Now(), remoting.Try) }

// submit puts a record into a buffer, or starts an operation for it. In both cases it takes along
// those that wait behind it.
func (p *Pipeline) submit(r *record, now time.Time, mode remoting.Mode) {
	tb := p.knownTable(r.m.Topic)
	shares := tb != nil && r.shareable && r.late(now) == nil
	switch {
	case !shares:
	case r.way == lingering && p.anyQueue(r):
		p.hold(&tb.lingering, r, now, mode)
		return
	case p.choose(tb, r, nil, now) != nil: // a helper reports why
		shares = false
	case r.way == lingering:
		p.hold(&r.to.lingering, r, now, mode)
		return
	case !r.to.sharing.allows(r, now) || r.to.sharing.checkDue(r, now):
		shares = false
	case p.othersWillJoin(r.to) && mayWait(r, r.to) && p.hold(&r.to.waiting, r, now, mode):
		return
	}
	s := p.newOperation(now, r)
	s.tb, s.to = tb, r.to
	if shares && r.order != nil {
		p.mu.Lock()
		s.fill(r.order, nil, now)
		p.mu.Unlock()
	}
	s.startAt(now, mode)
}

// start sends the records of a buffer. s may be nil.
func (s *operation) start(mode remoting.Mode) {
	if s != nil {
		s.startAt(time.Now(), mode)
	}
}

// startAt makes the first attempt of s, or leaves it to the helpers if that would block.
func (s *operation) startAt(now time.Time, mode remoting.Mode) {
	s.since, s.began = now, now
	if c := s.connected(); c != nil {
		s.form()
		s.to.beginRequest()
		s.transmit(c, mode)
		return
	}
	s.handOff(false)
}

// transmit passes the request to c. Afterwards s must not be used any more.
func (s *operation) transmit(c *remoting.Conn, mode remoting.Mode) {
	if !s.a.start(c, s.until(), mode) {
		s.congested = c
		s.p.helpers.add(s)
	}
}

// help takes s as far as its next request. It runs on a goroutine of the helpers.
func (s *operation) help() {
	if c := s.congested; c != nil {
		s.congested = nil
		s.transmit(c, remoting.Later)
		return
	}
	if s.failure == nil {
		s.began = time.Now()
	}
	c := s.prepare()
	if c == nil {
		s.recycle()
		return
	}
	// The helper waits for the answer of a busy broker, which limits how many retries that gets at once.
	if n := len(s.failed); n > 0 && errors.Is(s.failed[n-1].Err, rocketmq.ErrBusy) {
		answered := make(chan struct{})
		s.paced = answered
		defer func() { <-answered }()
	}
	s.form()
	s.to.beginRequest()
	s.transmit(c, remoting.Later)
}

// prepare waits until s can make its next attempt, and returns the connection for it. It returns nil
// when all records have ended.
func (s *operation) prepare() *remoting.Conn {
	for {
		if s.failure != nil {
			s.retry()
		}
		s.completeLate()
		if !s.dropLate() {
			return nil
		}
		ctx := s.context()
		if err := s.setUp(ctx); err != nil {
			if !s.completeLate() {
				s.giveUp(err)
			}
			continue
		}
		c, err := s.connect(ctx)
		if s.failure, s.unsent, s.refused = err, err != nil, false; err == nil && !s.completeLate() {
			return c
		}
	}
}

// retry decides what follows a failed attempt. It ends the records, or pauses and chooses the queue.
func (s *operation) retry() {
	failure := s.failure
	s.failure = nil
	for _, r := range s.records {
		r.to, r.owed = nil, false
	}
	s.setDeadline()
	if s.completeLate() {
		return
	}
	if err := s.nextStep(s.context(), failure); err != nil {
		s.awaitOverdue(s.context())
		if s.completeLate() {
			return
		}
		s.fail(err, func(*record) bool { return true })
	}
	for len(s.records) > 0 {
		err := s.next(s.context(), failure)
		if err != nil {
			s.awaitOverdue(s.context())
		}
		if s.completeLate() || err == nil {
			return
		}
		s.giveUp(err)
	}
}

// form makes the next request, of as many of the first records as may share it. No other function
// makes a batch. Records that belong to another queue go on by themselves.
func (s *operation) form() {
	s.records[0].to = s.to
	if len(s.records) > 1 {
		s.divide()
	}
	s.sent = s.sharers()
	if r := s.records[0]; s.sent == 1 {
		s.p.compress(r)
	}
	s.a.encode(s.records[:s.sent], s.to, s.maxDeadline())
	s.supervise()
	s.warnOfTimer()
	if s.repeats {
		s.repeats = false
		s.warnOfRepeat(s.began)
	}
}

// answered continues an asynchronous operation whose request has ended. It does not block.
func (s *operation) answered() {
	if s.paced != nil {
		close(s.paced)
		s.paced = nil
	}
	p, to := s.p, s.to
	s.handOff(s.conclude())
	p.endRequest(to) // last, so that what the answer releases can still join the buffer
}

// conclude ends the records that the outcome of a request decides, or leaves a failure for retry. It
// reports whether the broker has refused something that the remaining records may not be to blame for.
func (s *operation) conclude() (refused bool) {
	a, first := s.a, s.records[0]
	defer a.release()
	if first.oneway && a.err == nil {
		first.res.Queue = s.to.Queue
		s.remove(time.Time{}, func(int, *record) bool { return true })
		return false
	}
	now, err := time.Now(), a.err
	if s.refused = err == nil && !a.stored(); s.refused {
		err = s.refusal()
	}
	if s.sent == 1 && a.err == nil {
		s.to.sharing.noteAlone(first, err, s.began)
	}
	switch {
	case err == nil:
		err = s.stored(now)
		a.results(s.records[:s.sent])
		s.remove(now, func(i int, r *record) bool {
			if i < s.sent {
				r.err = err
			}
			return i < s.sent
		})
	case s.sent > 1 && refusedAsBatch(err):
		s.halve(err, now)
		return true
	case len(s.records) > 1 && refusedAsMessage(err):
		s.noteAttempt(err, now)
		s.failFirst(err)
		s.limit, refused = 0, true
	default:
		a.noteOverdue()
		s.failure, s.failedAt = err, now
		return false
	}
	s.restart(now)
	return refused
}

// handOff passes an asynchronous operation on to goroutines that may block. From here on only records
// that would go the same way stay together. A synchronous one returns to its caller, because a selector
// needs the message, and the caller may have left.
func (s *operation) handOff(refused bool) {
	p := s.p
	if len(s.records) == 0 {
		s.recycle()
		return
	}
	type path struct {
		alone           *record
		order           *keyOrder
		anyQueue, fixed bool
	}
	for _, f := range append(split(s, func(r *record) path {
		switch {
		case !r.async, refused && r.order == nil:
			return path{alone: r}
		case refused: // keys do not wait for each other while they look for the cause
			return path{order: r.order}
		}
		return path{anyQueue: p.anyQueue(r), fixed: r.opts.Fixed}
	}), s) {
		switch r := f.records[0]; {
		case !r.async:
			r.ended <- f // does not block
		case (len(r.overdue) > 0 || r.to.isDown()) && p.goroutines.Go(func(context.Context) { f.help() }):
			// It may wait for a broker that is paused or down, and must not keep the helpers from other brokers.
		default:
			p.helpers.add(f)
		}
	}
}

// divide chooses the queues of the records behind the first, and passes on those for other queues. The
// records of a key stay together, whatever a selector says.
func (s *operation) divide() {
	p, apart := s.p, false
	for _, r := range s.records[1:] {
		if p.anyQueue(r) || r.way == given && (r.opts.Fixed || !hasKey(r.m)) {
			r.to = s.to
		} else if !r.hasQueueIn(s.tb) {
			_ = p.choose(s.tb, r, s.failed, s.began) // it is asked again when r is the first
		}
		apart = apart || r.to != s.to
	}
	if !apart {
		return
	}
	queues := map[orderID]*queue{}
	for _, f := range split(s, func(r *record) *queue {
		id := p.orderOf(r.m, &r.opts)
		if _, known := queues[id]; !known || id == (orderID{}) {
			queues[id] = r.to
		}
		return queues[id]
	}) {
		if r := f.records[0]; r.way == given {
			r.batch.pending = append(r.batch.pending, f)
		} else {
			f.handOff(false)
		}
	}
	s.setDeadline()
}

// split keeps the records that have the same value as the first, and returns an operation for each other
// value. These have the same history as s.
func split[K comparable](s *operation, value func(r *record) K) (others []*operation) {
	if len(s.records) == 1 {
		return nil
	}
	groups := groupBy(s.records, value)
	for _, rs := range groups[1:] {
		others = append(others, s.fork(rs))
	}
	s.records = append(s.records[:0], groups[0]...)
	return others
}

// groupBy returns the records for each value, in the order in which they come.
func groupBy[K comparable](rs []*record, value func(r *record) K) (groups [][]*record) {
	index := map[K]int{}
	for _, r := range rs {
		v := value(r)
		i, known := index[v]
		if !known {
			i = len(groups)
			index[v], groups = i, append(groups, nil)
		}
		groups[i] = append(groups[i], r)
	}
	return groups
}

// dropLate ends the records that have waited beyond their context or their deadline, and reports whether
// any are left. That says nothing about the broker, so it is no progress of their keys.
func (s *operation) dropLate() bool {
	if slices.ContainsFunc(s.records, func(r *record) bool { return r.late(s.began) != nil }) {
		s.remove(time.Time{}, func(_ int, r *record) bool {
			err := r.late(s.began)
			if err != nil {
				r.err = s.sendError(r, err)
			}
			return err != nil
		})
	}
	s.setDeadline()
	return len(s.records) > 0
}

// giveUp ends the records for which no attempt can be prepared. If time has run out, that applies only
// to those with the earliest deadline.
func (s *operation) giveUp(cause error) {
	if _, ok := errors.AsType[*selectorError](cause); ok && s.records[0].way != given {
		s.failFirst(cause)
		return
	}
	limit := s.deadline.Add(s.p.cfg.Total / closeEnough)
	if !time.Now().Before(s.deadline) {
		limit = s.deadline
	}
	s.fail(cause, func(r *record) bool { return !r.deadline.After(limit) })
}

// failFirst ends the first record for a reason of its own. In a SendBatch with an order all others
// end too, because the caller could not repeat the first without breaking that order.
func (s *operation) failFirst(cause error) {
	first := s.records[0]
	s.fail(cause, func(r *record) bool { return r == first })
	if len(s.records) > 0 && s.records[0].way == given && ordered(first) {
		s.skip(first.err)
	}
}

// fail ends some records with an error.
func (s *operation) fail(cause error, which func(r *record) bool) {
	first, now := s.records[0], time.Now()
	err, moved := s.sendError(first, cause), now
	if s.context().Err() != nil || rocketmq.IsRetryable(err) || !now.Before(s.deadline) {
		moved = time.Time{}
	}
	s.remove(moved, func(_ int, r *record) bool {
		if which(r) {
			r.err = err
		}
		return r.err != nil
	})
	s.setDeadline()
}

// remove completes the records for which ended returns true, and those behind one that has failed. Only then
// does it let the next records of their keys go on, so that the callbacks of a key are in order.
func (s *operation) remove(moved time.Time, ended func(i int, r *record) bool) {
	p, kept, orders := s.p, s.records[:0], s.orders[:0]
	var gaps map[*keyOrder]error
	for i, r := range s.records {
		switch {
		case ended(i, r):
		case gaps[r.order] != nil:
			r.err = p.notSent(r.m, gaps[r.order])
		default:
			kept = append(kept, r)
			continue
		}
		if r.order != nil && r.notStored() && r.behind == nil && gaps[r.order] == nil {
			if gaps == nil {
				gaps = map[*keyOrder]error{}
			}
			gaps[r.order] = behindFailure(r.err)
			p.noteUnreported(r)
			p.failBehind(r.order, gaps[r.order])
		}
		if r.attempts = len(s.failed); s.to != nil && !r.storedLate {
			r.to = s.to
		}
		if r.order != nil {
			orders = append(orders, r.order)
		}
		p.complete(r)
	}
	clear(s.records[len(kept):])
	if s.records, s.orders = kept, orders; len(orders) > 0 {
		p.keys.leave(moved, orders...)
	}
}

// fail ends an asynchronous record that is in no operation.
func (p *Pipeline) fail(r *record, err error) {
	r.err = err
	p.complete(r)
}

// complete passes on a record that has its outcome. Afterwards it must not be used any more.
func (p *Pipeline) complete(r *record) {
	switch {
	case r.awaited:
		r.ended <- nil // does not block
	case r.async:
		p.noteUnreported(r)
		p.deliverer.add(r)
	}
}

// deliver releases the room in the window and runs the callback. It runs on the deliverer.
func (p *Pipeline) deliver(r *record) {
	if p.wrapper == nil {
		p.window.adapt(r.quick())
	}
	if r.room > 0 {
		p.window.release(r.room)
		p.unblockSenders()
	}
	defer p.callBack(r) // also if a hook ends the goroutine
	p.report(r)
}

// callBack runs the callback of a record, and ends its send. A mistake of the callback is logged, and affects no other send.
func (p *Pipeline) callBack(r *record) {
	p.noteReported(r)
	done, res, err, epoch, admitted := r.done, *r.res, r.err, r.epoch, r.admitted
	p.recycle(r)
	failure := errCallbackExited
	defer func() {
		if failure != nil {
			guard.Log(p.cfg.Handle.Logger, failure, "panic in the callback of an asynchronous send")
		}
		if admitted {
			p.gate.Leave()
		}
		p.inProgress.leave(epoch)
	}()
	failure = guard.Inline[guard.Panic](func() error {
		done(res, err)
		return nil
	})
}

var errCallbackExited error = &guard.Panic{Value: guard.Exited}
