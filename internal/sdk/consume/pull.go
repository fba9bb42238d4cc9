package consume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Pulling as Java's push consumer does it: waiting up to 15 s at the broker, and at most 30 s in all.
const (
	pullSuspend  = 15 * time.Second
	pullDeadline = 30 * time.Second

	flowControlDelay = 20 * time.Millisecond // after code 215, as in Java
	emptyAtOnce      = 50 * time.Millisecond // an empty answer sooner than this was no long poll
	emptiesAllowed   = 3
	// replicaPause is how long a replica that failed is not asked again, whatever the
	// master suggests.
	replicaPause = 30 * time.Second
	// pullsOfDamaged is how often a record that cannot be decoded is pulled. Only the
	// answer may have been damaged, and not the record.
	pullsOfDamaged = 3
	// For settleTime a new master may refuse pulls, because it has not had a heartbeat yet. They
	// are repeated after settleDelay.
	settleTime  = time.Second
	settleDelay = 100 * time.Millisecond
)

var (
	pullRetry  = retry.Policy{Min: time.Second, Max: 5 * time.Second}
	emptyRetry = retry.Policy{Min: 100 * time.Millisecond, Max: time.Second}
)

var errReplicaDown = errors.New("the replica that the master suggests cannot be reached")

// pullRequest is the queue's own pull, for the offset at which it continues.
type pullRequest struct {
	q *queue
	h wire.PullRequest
}

var _ remoting.Exchange = (*pullRequest)(nil)

// AppendFrame implements [remoting.Exchange].
func (x *pullRequest) AppendFrame(dst []byte, opaque int32) []byte {
	h := x.q.c.head
	h.Encoding = x.q.c.cfg.Runtime.Encoding()
	h.Code, h.Opaque = wire.ReqPullMessage, opaque
	if x.h.SysFlag&wire.PullCommitOffset != 0 && (x.q.stopped.Load() || !x.q.raiseSent(x.h.CommitOffset)) {
		// A newer offset was encoded after this pull was prepared, or the queue was
		// stopped and its last commit may be on the wire. The broker keeps what comes
		// last, so this pull must not carry an offset.
		x.h.SysFlag &^= wire.PullCommitOffset
	}
	e := wire.Begin(dst, h)
	x.h.EncodeExt(&e)
	return e.Finish(nil)
}

// Latest implements [remoting.Patient]: another pull would only ask for the same bytes again.
func (x *pullRequest) Latest() time.Time { return time.Time{} }

// Done implements [remoting.Exchange]. It runs on the connection's reader.
func (x *pullRequest) Done(f *wire.Frame, err error) {
	q := x.q
	if err != nil || f.Code != wire.RespSuccess {
		q.unreserve()
	}
	if err != nil {
		q.pullFailed(err, 0)
		return
	}
	switch f.Code {
	case wire.RespSuccess, wire.RespPullNotFound, wire.RespPullRetryImmediately, wire.RespPullOffsetMoved:
		var h wire.PullResponse
		if err := h.DecodeExt(f); err != nil {
			q.pullFailed(fmt.Errorf("answer to a pull: %w", err), 0)
			return
		}
		if readahead.IsPage(f, x.h.Offset, &h) {
			q.tellWindow(&h, f.Body)
		} else if f.Code == wire.RespPullOffsetMoved {
			q.resetWindow()
		}
		if f.Code != wire.RespPullOffsetMoved && !q.stopped.Load() {
			q.warnExpired(x.h.Offset, &h)
		}
		switch f.Code {
		case wire.RespSuccess:
			q.pulled(&h, f.Body)
		case wire.RespPullOffsetMoved:
			if reset := string(f.Remark) == wire.RemarkOffsetReset; reset || !q.pulledBeyondEnd(h) {
				q.pulledOutside(&h, reset)
			}
		default:
			if string(f.Remark) == wire.RemarkDamaged {
				q.pulledDamaged(&h)
				return
			}
			q.pulledNothing(&h)
		}
	default:
		q.pullRefused(f)
	}
}

// startPull sends the next pull, unless one is under way, the queue was stopped, or its
// cache is full. It does not block: connections' readers and workers call it.
func (q *queue) startPull() {
	for q.pullOnce() {
	}
}

// pullOnce returns true if the window has made the pull unnecessary, and the next one is due.
func (q *queue) pullOnce() (again bool) {
	q.mu.Lock()
	if q.phase != phaseIdle {
		q.mu.Unlock()
		return false
	}
	if q.topic.paused.Load() {
		q.phase = phasePaused // resumePull looks at it after the pause has ended
		q.mu.Unlock()
		return false
	}
	if !q.hasRoomLocked() {
		q.phase = phaseFull
		q.full.Store(true)
		// A goroutine that made room before the flag was set has not seen it.
		if !q.hasRoomLocked() {
			q.mu.Unlock()
			return false
		}
		q.phase = phaseIdle
		q.full.Store(false)
	}
	addr, replica := q.sourceLocked()
	q.asked, q.replica, q.displaced = addr, replica, false
	if q.conn == nil || q.addr != addr || q.conn.Err() != nil {
		q.phase = phaseConnecting
		if q.lease == nil || q.lease.Addr != addr {
			q.lease.End(0)
			q.lease = q.c.cfg.Runtime.LeasePullConn(addr)
		}
		suggested, id := replica && q.source != client.MasterID, q.lease.ConnID
		q.mu.Unlock()
		if suggested && !q.c.cfg.Runtime.RetryAt(addr).IsZero() {
			q.connected(addr, nil, errReplicaDown) // ask the master instead of waiting for the next dial
			return false
		}
		q.c.connect(q, id)
		return false
	}
	w := q.ahead.Load()
	covered := w != nil && w.Covers(q.next)
	if !covered && !q.reserveLocked() {
		q.phase = phaseReserving
		q.mu.Unlock()
		q.topic.budget.Reserve(q.pageSize.Load(), q.granted)
		return false
	}
	conn := q.conn
	q.phase = phasePulling
	q.pulls++
	n := q.pulls
	q.token = remoting.Token{}
	q.sentAt = time.Now()
	if offset := q.next; covered {
		q.mu.Unlock()
		return q.takeAhead(w, conn, offset)
	}
	q.preparePullLocked()
	deadline := q.sentAt.Add(pullDeadline)
	// Apache's proxy can drop the answer if queues share a connection. So a pull that may meet a backlog is not
	// held, and can be repeated soon. Each repetition gets more time, in case the network is just slow.
	if q.topic.proxied() && (q.next < q.max || n == 1 || q.failures > 0) {
		q.pull.h.SysFlag, q.pull.h.SuspendMillis = q.pull.h.SysFlag&^wire.PullSuspend, 0
		deadline = q.sentAt.Add(retry.Policy{Min: q.c.cfg.Runtime.RequestTimeout(), Max: pullDeadline}.Delay(q.failures))
	}
	q.mu.Unlock()

	token, err := conn.Start(&q.pull, deadline, remoting.Try)
	if err != nil {
		q.unreserve()
		q.pullFailed(err, n)
		return false
	}
	q.mu.Lock()
	if q.pulls == n {
		q.token = token
	}
	stopped, displaced := q.phase == phaseStopped, q.displaced && q.pulls == n
	q.mu.Unlock()
	switch { // the token was not known when the queue was stopped, or its broker changed
	case stopped:
		q.cancelPull(conn, token)
	case displaced:
		q.redirectPull(conn, token, n)
	default:
		q.fillWindow()
	}
	return false
}

func (q *queue) preparePullLocked() {
	t := q.topic
	h := &q.pull.h
	q.pull.q = q
	broker := h.BrokerName
	if host := q.host(); string(broker) != host {
		broker = []byte(host)
	}
	// Each pull has the filter. Otherwise the broker would apply the group's subscription with the
	// highest version, which may be that of a former member whose clock was ahead.
	*h = wire.PullRequest{
		Group: q.c.groupWire, Topic: t.wireBytes, QueueID: int32(q.key.ID), BrokerName: broker, Offset: q.next,
		SysFlag: wire.PullSuspend | wire.PullSubscription, SuspendMillis: pullSuspend.Milliseconds(),
		Subscription: t.exprBytes, SubVersion: t.version, ExpressionType: t.exprType,
	}
	h.MaxMsgs, h.MaxMsgBytes = q.pageLimits()
	if offset, ok := q.offsetForPullLocked(); ok {
		h.CommitOffset = offset
		h.SysFlag |= wire.PullCommitOffset
	} else if q.topic.proxied() {
		q.c.commitSoon()
	}
}

// offsetForPullLocked returns the offset that may be committed where the queue is pulled.
func (q *queue) offsetForPullLocked() (offset int64, ok bool) {
	if q.replica || q.keeper != "" && q.keeper != q.addr {
		return 0, false // a commit compares the offsets first, see brokerOffsets.follow
	}
	if q.topic.proxied() {
		return 0, false // commits use another connection, so the pull could bring an older offset after one of them
	}
	if q.deleted {
		return 0, false // see brokerOffsets.uncommitted
	}
	// Apache's brokers may handle this pull after a later commit, and then go back to its offset. So while
	// messages are in progress, do not repeat an offset that the broker has confirmed.
	offset = q.c.offsets.withPullLocked(q)
	return offset, offset > 0 && (offset != q.confirmed || offset == q.next)
}

// pulled handles an answer with messages. It copies body.
func (q *queue) pulled(h *wire.PullResponse, body []byte) {
	charge, admitted := q.admit(body)
	if !admitted {
		q.mu.Lock()
		q.answeredLocked(h)
		q.max = max(q.max, q.next+1) // so that the next pull reserves
		q.mu.Unlock()
		q.resetWindow() // it expects the queue to continue after the page
		q.pullAgain()
		return
	}
	if q.store(&readahead.Page{From: q.pull.h.Offset, Header: *h, Body: bytes.Clone(body), Took: time.Since(q.sentAt), Charge: charge}, q.pull.h.Offset) {
		q.pullAgain()
	}
}

// store takes ownership of an answer, and puts its messages from the offset asked on into the
// cache. It reports whether the next pull may follow.
func (q *queue) store(a *readahead.Page, asked int64) bool {
	h := &a.Header
	at := pullRange{from: asked, next: h.NextOffset, delta: h.OffsetDelta, final: q.damaged.Load() >= pullsOfDamaged-1, overlap: asked - a.From}
	p, resume, err := decodePage(q, a.Body, at, q.c.publicName, q.topic.keep)
	if err != nil && resume < 0 {
		q.damaged.Add(1)
	} else {
		q.damaged.Store(0)
	}
	next := h.NextOffset
	if err != nil {
		next = resume // after the last message that could be read
		q.c.log.Error("pulled messages cannot be decoded, pulling again", "queue", q.key, "from", max(resume, asked), "err", err)
	}
	if next = max(next, resume); next <= asked && err == nil {
		err = fmt.Errorf("the broker answered a pull from offset %d with next offset %d", asked, h.NextOffset)
	}
	p.charge.Store(a.Charge)
	if !q.accept(p, h, next, a.Took) {
		return false
	}
	if err != nil {
		q.pullFailed(err, 0)
	}
	return err == nil
}

// accept puts a page into the cache, and continues at next. It returns false if the queue was stopped.
func (q *queue) accept(p *page, h *wire.PullResponse, next int64, took time.Duration) bool {
	n := len(p.views)
	size := int64(0)
	for i := range p.meta {
		size += int64(p.meta[i].size)
	}
	q.mu.Lock()
	if q.phase == phaseStopped {
		q.mu.Unlock()
		p.release()
		return false
	}
	q.answeredLocked(h)
	if n > 0 {
		q.state.skippedLocked(q.next, p.views[0].Offset)
		q.next = max(q.next, next)
		q.pages = append(q.pages, p)
		q.received += int64(n)
		q.newest = p.views[n-1].StoredAt
		q.topic.stats.gotPage(n, took)
		q.count.Add(int64(n))
		q.bytes.Add(size)
	} else {
		q.skipLocked(max(q.next, next))
	}
	q.mu.Unlock()
	if n > 0 {
		q.c.delivery.deliver(p)
	} else {
		p.release()
	}
	return true
}

// skipLocked continues at an offset before which there is no message that is wanted.
func (q *queue) skipLocked(next int64) {
	q.state.skippedLocked(q.next, next)
	q.next = next
}

// answeredLocked notes what every successful answer says.
func (q *queue) answeredLocked(h *wire.PullResponse) {
	q.lastPull, q.lastErr, q.failures, q.unmoved = time.Now(), nil, 0, false
	q.source, q.deleted = h.SuggestBrokerID, false
	if q.unsure = q.replica && q.withoutMaster(); !q.unsure || h.MaxOffset > q.max {
		q.max = h.MaxOffset
	}
	if q.unsure && h.MaxOffset < q.next {
		q.lastErr = fmt.Errorf("%w: no master answers, and the replica at %s is %d messages behind this consumer",
			rocketmq.ErrUnavailable, q.addr, q.next-h.MaxOffset)
	}
	if q.source != client.MasterID && q.lastPull.Before(q.noReplica) {
		q.source = client.MasterID
	}
}

// pullAgain sends the next pull after an answer.
func (q *queue) pullAgain() {
	if q.becomeIdle() {
		q.startPull()
	}
}

// becomeIdle ends a pull. It returns false if the queue was stopped.
func (q *queue) becomeIdle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.phase == phaseStopped {
		return false
	}
	q.phase, q.empties = phaseIdle, 0
	return true
}

// pulledNothing handles an answer without messages: there is nothing new, or nothing that
// the subscription wants. Either may advance the offset.
func (q *queue) pulledNothing(h *wire.PullResponse) {
	q.mu.Lock()
	if q.phase == phaseStopped {
		q.mu.Unlock()
		return
	}
	asked := q.source
	q.answeredLocked(h)
	progress := h.NextOffset > q.next || q.source != asked
	q.skipLocked(max(q.next, h.NextOffset))
	if progress || time.Since(q.sentAt) >= emptyAtOnce {
		q.empties = 0
	} else {
		q.empties++
	}
	// A broker that does not hold pulls must not be asked in a tight loop.
	wait := time.Duration(0)
	if over := q.empties - emptiesAllowed; over > 0 {
		wait = emptyRetry.Delay(over - 1)
	}
	if wait > 0 {
		q.phase = phaseWaiting
	} else {
		q.phase = phaseIdle
	}
	q.mu.Unlock()
	if wait > 0 {
		q.c.timers.after(wait, q.backoffOver)
		return
	}
	q.startPull()
}

// pulledBeyondEnd handles a queue that has become shorter at its master: the topic was created again, or the
// broker has lost messages. What was stored since is new, although its offsets are not, so the queue continues
// there. It returns false if it leaves the answer to pulledOutside.
func (q *queue) pulledBeyondEnd(h wire.PullResponse) bool {
	q.mu.Lock()
	asked, since, answered := q.pull.h.Offset, q.made, !q.lastPull.IsZero()
	if !q.newest.IsZero() {
		since = q.newest.Add(time.Millisecond)
	}
	skips := h.MinOffset < h.NextOffset && h.NextOffset < asked && !q.replica && !q.deleted && q.phase != phaseStopped
	q.mu.Unlock()
	if skips && !answered {
		q.c.log.Warn("the queue ends before the offset of the group; if its topic was created again or its broker has lost messages, "+
			"reset the group to get the newer ones", "queue", q.key, "offset", asked, "end", h.MaxOffset)
	}
	return skips && answered && q.c.group.Go(func(ctx context.Context) {
		first, err := askPosition(ctx, q.c.cfg.Runtime, q.topic.place(q.key), rocketmq.AtTime(since))
		if err != nil {
			q.pullFailed(err, 0)
			return
		}
		h.NextOffset = min(first, h.NextOffset)
		q.pulledOutside(&h, false)
	})
}

// pulledOutside handles code 21: the offset is outside of the queue, or an operator has reset
// it. The master decides where to continue, forwards and backwards. The queue is replaced
// if it has cached messages, which are void then.
func (q *queue) pulledOutside(h *wire.PullResponse, reset bool) {
	q.mu.Lock()
	if q.phase == phaseStopped {
		q.mu.Unlock()
		if reset {
			q.resetAnnounced(h.NextOffset)
		}
		return
	}
	asked, same := q.pull.h.Offset, q.unmoved
	outside := &rocketmq.OffsetError{Queue: q.key, Asked: asked, Min: h.MinOffset, Max: h.MaxOffset}
	// A replica may be behind: what it lacks is not lost. Only masters reset offsets,
	// so a replica that does has just taken over.
	if q.replica && !reset && (h.NextOffset < asked || q.topic.masterOnly(q.host()) != "") {
		q.mu.Unlock()
		q.pullFailed(outside, 0)
		return
	}
	recreated := q.deleted && !reset
	if recreated { // all messages of the topic are new
		h.NextOffset = h.MinOffset
	}
	q.answeredLocked(h)
	q.trimLocked()
	// Within one queue the offset only grows, see raiseSent. What polls have returned must not be
	// committed over a reset.
	anew := len(q.pages) > 0 || h.NextOffset < q.next || reset && q.resumeOffsetLocked() < q.next
	q.deleted = recreated && anew // until it is replaced, this queue has the offset of the old topic
	if !anew {
		q.skipLocked(h.NextOffset)
		q.committed = -1 // have it committed, also if it is lower
	}
	if !anew && h.NextOffset == asked {
		// A group that was reset while it had no members reads the new offset when it
		// starts. The broker announces the reset once more; that is expected.
		q.unmoved = true
		q.mu.Unlock()
		if same {
			q.pullFailed(outside, 0)
			return
		}
		q.pullAgain()
		return
	}
	q.mu.Unlock()
	if reset || recreated || !q.warnExpired(asked, h) {
		q.c.log.Warn("the broker moved the offset", "queue", q.key, "asked", asked, "next", h.NextOffset, "min", h.MinOffset, "max", h.MaxOffset)
	}
	if anew {
		q.c.ownership.restart(q, h.NextOffset)
		return
	}
	q.c.commitAtOnce()
	q.pullAgain()
}

// pullRefused handles any other answer.
func (q *queue) pullRefused(f *wire.Frame) {
	err := q.c.cfg.Runtime.RefusedAbout(q.topic.wireName, wire.ReqPullMessage, q.address(), f)
	switch f.Code {
	case wire.RespSubscriptionNotExist, wire.RespSubscriptionNotLatest,
		wire.RespFilterDataNotExist, wire.RespFilterDataNotLatest:
		q.c.heartbeatSoon() // the broker has not had the latest one
	case wire.RespTopicNotExist:
		q.mu.Lock()
		q.deleted = q.deleted || !q.replica
		q.mu.Unlock()
		q.c.rebalanceSoon()
	}
	q.pullFailed(err, 0)
}

func (q *queue) address() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.addr
}

// pullFailed backs off. started is the number of a pull that could not be started, else 0:
// a broken connection may have reported it through Done already, and it counts once.
func (q *queue) pullFailed(err error, started uint64) {
	q.mu.Lock()
	if q.phase == phaseStopped || started != 0 && (q.pulls != started || q.phase != phasePulling) {
		q.mu.Unlock()
		return
	}
	q.pullFailedUnlock(err)
}

// pullFailedUnlock is like pullFailed for a caller that holds mu, which it unlocks.
func (q *queue) pullFailedUnlock(err error) {
	wait := pullRetry.Delay(q.failures)
	q.failures++
	var be *rocketmq.BrokerError
	switch {
	case errors.Is(err, remoting.ErrGoAway):
		wait, q.conn = 0, nil // the broker restarts: connect again
	case errors.Is(err, remoting.ErrBusy):
		wait = flowControlDelay
	case errors.As(err, &be) && be.Code == rocketmq.CodeFlowControl:
		wait = flowControlDelay
	case errors.Is(err, remoting.ErrTimeout) && q.topic.proxied():
		wait = chance.N(wait) // or the answers to several queues would come together again
	case be != nil && !q.replica && time.Since(q.movedAt) < settleTime:
		wait, q.failures = settleDelay, 0
	}
	if next, _ := q.sourceLocked(); next != "" && next != q.asked {
		wait, q.failures = 0, 0 // the failure says nothing about that server
	}
	if q.source != client.MasterID {
		q.source, q.noReplica = client.MasterID, time.Now().Add(replicaPause)
		if next, _ := q.sourceLocked(); q.replica && next != q.asked {
			wait, q.failures = 0, 0 // the master has the messages, too
		}
	}
	broken, asked := q.conn == nil || q.conn.Err() != nil, q.asked
	dropped := !broken && q.phase == phasePulling && errors.Is(err, remoting.ErrTimeout) && q.lease.Shared()
	q.phase, q.lastErr = phaseWaiting, err
	q.mu.Unlock()
	q.resetWindow()
	if broken {
		q.c.cfg.Runtime.Suspect(asked)
		q.c.ownership.connectionLost(q.host())
	}
	if dropped {
		q.c.log.Warn("the proxy has not answered a pull, so a reset of the queue may be lost; "+
			"it can drop answers to a client with this many queues", "queue", q.key)
	}
	q.c.log.Debug("pull failed", "queue", q.key, "again_in", wait, "err", err)
	q.c.timers.after(wait, q.backoffOver)
}

func (q *queue) backoffOver() {
	q.mu.Lock()
	if q.phase == phaseWaiting {
		q.phase = phaseIdle
	}
	q.mu.Unlock()
	q.startPull()
}

// connected ends phaseConnecting.
func (q *queue) connected(addr string, conn *remoting.Conn, err error) {
	q.mu.Lock()
	if q.phase != phaseConnecting || q.asked != addr { // it was stopped, or has turned to another server
		q.mu.Unlock()
		return
	}
	if err != nil {
		q.pullFailedUnlock(err)
		return
	}
	again := q.conn != nil && q.conn != conn // the one before broke
	q.phase, q.conn, q.addr = phaseIdle, conn, addr
	if q.keeperConn == nil && addr == q.keeper {
		q.keeperConn = conn
	}
	q.mu.Unlock()
	if again {
		q.c.commitSoon()
		q.c.ownership.connectionLost(q.host())
	}
	q.startPull()
}

// resumePull pulls again if the queue did not because its topic was paused.
func (q *queue) resumePull() {
	q.mu.Lock()
	again := q.phase == phasePaused
	if again {
		q.phase = phaseIdle
	}
	q.mu.Unlock()
	if again {
		q.startPull()
	}
}
