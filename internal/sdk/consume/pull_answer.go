package consume

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	emptyAtOnce    = 50 * time.Millisecond // an empty answer sooner than this was no long poll
	emptiesAllowed = 3
	// pullsOfDamaged is how often a record that cannot be decoded is pulled. Only the
	// answer may have been damaged, and not the record.
	pullsOfDamaged = 3
)

var emptyRetry = retry.Policy{Min: 100 * time.Millisecond, Max: time.Second}

// pullRequest is a cursor's own pull, for the offset at which it continues.
type pullRequest struct {
	cur      *cursor
	pulling  context.Context // of the cursor, which gets another one if its queue is taken back
	h        wire.PullRequest
	reserved atomic.Int64 // of the client's budget, for the answer
	answers  chan answer  // one slot
}

// An answer is what the goroutine gets of a response.
type answer struct {
	readahead.Page
	err     error // there was none that can be read
	code    int32
	remark  string
	isPage  bool  // see [readahead.IsPage]
	dropped int64 // the size of a body for which the budget had no room
}

var _ remoting.Exchange = (*pullRequest)(nil)

// AppendFrame implements [remoting.Exchange].
func (x *pullRequest) AppendFrame(dst []byte, opaque int32) []byte {
	rt := x.cur.q.c.cfg.Runtime
	h := rt.Head()
	h.Encoding, h.Code, h.Opaque = rt.Encoding(), wire.ReqPullMessage, opaque
	if x.h.SysFlag&wire.PullCommitOffset != 0 && (x.cur.Stopped() || !x.cur.commits.Raise(x.h.CommitOffset)) {
		// A newer offset was encoded after this pull was prepared, or the cursor was
		// stopped and its last commit may be on the wire. The broker keeps what comes
		// last, so this pull must not carry an offset.
		x.h.SysFlag &^= wire.PullCommitOffset
	}
	e := wire.Begin(dst, h)
	x.h.EncodeExt(&e)
	return e.Finish(nil)
}

// Latest implements [remoting.Extendable]: another pull would only ask for the same bytes again.
func (x *pullRequest) Latest() time.Time { return time.Time{} }

// Done implements [remoting.Exchange]. It runs on the connection's reader, possibly after the cursor has ended.
func (x *pullRequest) Done(f *wire.Frame, err error) {
	a := answer{err: err}
	if err == nil {
		x.read(&a, f)
	}
	x.answers <- a
	if x.pulling.Err() != nil {
		x.abandon()
	}
}

// read keeps a response if the budget has room for it. It obeys a reset at once, because brokers
// announce one only once.
func (x *pullRequest) read(a *answer, f *wire.Frame) {
	a.From, a.code, a.remark = x.h.Offset, f.Code, knownRemark(f)
	if !answersPull(f.Code) {
		return
	}
	if err := a.Header.DecodeExt(f); err != nil {
		a.err = fmt.Errorf("answer to a pull: %w", err)
		return
	}
	a.isPage = readahead.IsPage(f, a.From, &a.Header)
	switch {
	case f.Code == wire.RespSuccess:
		charge := int64(len(f.Body)) + int64(view.Count(f.Body))*cache.ChargePerMessage
		if x.cur.Limits.Budget.Admit(x.reserved.Swap(0), charge) {
			a.Body, a.Charge = f.KeepBody(), charge
		} else {
			a.dropped = charge
		}
	case f.Code == wire.RespPullOffsetMoved && a.remark == wire.RemarkOffsetReset:
		x.cur.q.resetAnnounced(x.cur, a.Header.NextOffset)
	}
}

// knownRemark returns the remark of a response, without a copy of the one that every page has.
func knownRemark(f *wire.Frame) string {
	if f.Code == wire.RespSuccess {
		return ""
	}
	return string(f.Remark)
}

// answersPull reports whether a response with this code has the header of one.
func answersPull(code int32) bool {
	return code == wire.RespSuccess || code == wire.RespPullNotFound || code == wire.RespPullRetryImmediately || code == wire.RespPullOffsetMoved
}

func (x *pullRequest) unreserve() { x.cur.Limits.Budget.Release(x.reserved.Swap(0)) }

// abandon frees what a cursor that has ended holds of the budget for its pull.
func (x *pullRequest) abandon() {
	x.unreserve()
	select {
	case a := <-x.answers:
		x.cur.Limits.Budget.Release(a.Charge)
	default:
	}
}

// handle acts on an answer. An error is a failure of the pull.
func (p *puller) handle(a *answer) error {
	q, h := p.q, &a.Header
	p.request.unreserve()
	switch {
	case !answersPull(a.code):
		return p.refused(a)
	case a.code == wire.RespPullOffsetMoved:
		p.resetWindow()
		return p.outside(a)
	case !p.Stopped():
		q.reportExpired(a.From, h)
	}
	if a.dropped > 0 {
		p.pageSize, h.MaxOffset = a.dropped, max(h.MaxOffset, a.From+1) // so that the next pull reserves
		p.resetWindow()                                                 // it expects the queue to continue after the page
		p.accept(nil, 0, h, a.From)
		return nil
	}
	if a.isPage {
		p.tellWindow(&a.Page)
	}
	if a.code == wire.RespSuccess {
		p.pageSize, p.empties = a.Charge, 0
		return p.store(&a.Page, a.From)
	}
	if offset := h.NextOffset - 1; a.remark == wire.RemarkDamaged {
		// The bundled broker says when it leaves out a record. The application learns of it as of any message that
		// cannot be read, except in the retry topic: it is not known whose handler a retry was for.
		q.c.log.Error("skipping a message that is damaged in the broker's store", "queue", q.key, "offset", offset)
		q.c.reportSkip(q.key, max(offset, a.From), h.NextOffset, rocketmq.SkipDamaged)
		if !q.topic.retry && offset >= a.From {
			p.accept(cache.Damaged(q.key, offset), 0, h, h.NextOffset)
			return nil
		}
	}

	// There is nothing new, or nothing that the subscription wants. Either may advance the offset.
	asked := p.suggested
	p.accept(nil, 0, h, p.holdTail(h, a.From, h.NextOffset))
	if p.empties++; h.NextOffset > a.From || p.suggested != asked || a.Took >= emptyAtOnce {
		p.empties = 0
	}
	if over := p.empties - emptiesAllowed; over > 0 { // a broker that does not hold pulls must not be asked in a tight loop
		p.pause(emptyRetry.Delay(over - 1))
	}
	return nil
}

// store takes ownership of an answer, and puts its messages from the offset asked on into the cache.
func (p *puller) store(a *readahead.Page, asked int64) error {
	q, h := p.q, &a.Header
	at := cache.Range{From: asked, Next: h.NextOffset, Min: h.MinOffset, Max: h.MaxOffset, Delta: h.OffsetDelta, Final: p.damaged >= pullsOfDamaged-1, Overlap: asked - a.From}
	page, resume, err := cache.Decode(q.key, a.Body, at, q.c.publicName, p.keep)
	q.topic.restoreOrigin(page)
	if p.damaged++; err == nil || resume >= 0 {
		p.damaged = 0
	}
	next := max(h.NextOffset, resume)
	if err != nil {
		next = resume // after the last message that could be read
		q.c.log.Error("pulled messages cannot be decoded, pulling again", "queue", q.key, "from", max(resume, asked), "err", err)
	} else if next <= asked {
		err = fmt.Errorf("the broker answered a pull from offset %d with next offset %d", asked, h.NextOffset)
	}
	page, stop, left := p.leaveToOthers(page)
	switch {
	case left != nil && stop <= asked:
		p.Limits.Budget.Release(a.Charge)
		p.noteEnd(h.MaxOffset)
		return left // It is pulled again after a pause, so that a reset is noticed.
	case left != nil:
		next, err = stop, nil
		p.resetWindow()
	}
	marked := asked
	if n := len(page.Views); n > 0 {
		marked = page.Views[n-1].Offset + 1
		p.setMark(offset.MarkOf(page.Views[n-1].Offset, page.Views[n-1].StoredAt))
		p.untilSync -= n
		q.topic.stats.gotPage(n, a.Took)
		if q.topic.retry && q.ordered() {
			for _, v := range page.Views {
				v.Attempt = 1 // A dead letter that the broker has copied still has its count; see admin.Client.Resend.
			}
		}
	}
	if list := p.inheritedList(); asked < list.End() {
		page = page.Without(list.Has)
	}
	if q.topic.isOverflow() {
		page = p.withoutSecondCopies(page)
	}
	if err == nil {
		next = p.holdTail(h, marked, next)
	}
	p.accept(page, a.Charge, h, next)
	return err
}

func (p *puller) noteEnd(end int64) {
	p.q.mu.Lock()
	defer p.q.mu.Unlock()
	p.status.max = max(p.status.max, end)
}

// accept notes what every successful answer says, delivers its page, which may be nil, and continues at next.
func (p *puller) accept(page *cache.Page, charge int64, h *wire.PullResponse, next int64) {
	q, s, now, from := p.q, &p.status, time.Now(), p.Next()
	if p.suggested, p.unmoved = h.SuggestBrokerID, false; now.Before(p.noReplica) {
		p.suggested = client.MasterID
	}
	next = max(next, from)
	if next <= h.MinOffset {
		p.markedAt = next // There is no earlier message to mark.
	}
	q.answeredAt = now
	wanted := page != nil && len(page.Views) > 0 && p.pulling.Err() == nil
	q.mu.Lock()
	s.answeredAt, s.err, s.failures, s.deleted = now, nil, 0, false
	if s.unsure = s.replica && q.withoutMaster(); !s.unsure || h.MaxOffset > s.max {
		s.max = h.MaxOffset
	}
	if s.unsure && h.MaxOffset < from {
		s.err = fmt.Errorf("%w: no master answers, and the replica at %s is %d messages behind this consumer",
			rocketmq.ErrUnavailable, s.connAddr, from-h.MaxOffset)
	}
	if wanted {
		p.polled.skipped(from, page.Views[0].Offset)
		p.Add(page, charge, next)
	} else if p.pulling.Err() == nil {
		p.skipLocked(next)
	}
	q.mu.Unlock()
	if wanted {
		q.c.delivery.deliver(p.cursor, page)
	} else {
		p.Limits.Budget.Release(charge)
	}
}

// outside handles code 21: the offset is outside of the queue, or an operator has reset it. The master
// decides where to continue, forwards and backwards.
func (p *puller) outside(a *answer) error {
	q, s, h, asked := p.q, &p.status, &a.Header, a.From
	outside := &rocketmq.OffsetError{Queue: q.key, Asked: asked, Min: h.MinOffset, Max: h.MaxOffset}
	reset, recreated := a.remark == wire.RemarkOffsetReset, s.deleted
	switch {
	case p.pulling.Err() != nil, p.commits.Voided():
		return errInterrupted
	case reset:
		// A group that was reset while it had no members reads the new offset when it starts.
		// The broker announces the reset once more. Any other has replaced the cursor.
		recreated = false
	case s.replica && (h.NextOffset < asked || q.topic.masterOnly(q.host()) != ""):
		return outside // a replica may be behind: what it lacks is not lost
	case recreated: // all messages of the topic are new
		h.NextOffset = h.MinOffset
	case h.MinOffset < h.NextOffset && h.NextOffset < asked:
		restart, err := p.findRestart(h)
		if err != nil {
			return err
		}
		h.NextOffset = restart
	}
	next := h.NextOffset
	if !reset && (recreated || next < asked) {
		q.forgetMarks()
	}
	expired := !recreated && q.reportExpired(asked, h)
	if !reset && next > max(asked, h.MinOffset) {
		q.c.reportSkip(q.key, max(asked, h.MinOffset), next, rocketmq.SkipOutOfRange)
	}
	if (next != asked || p.Count() > 0) && !expired {
		q.c.log.Warn("the broker moved the offset", "queue", q.key, "asked", asked, "next", next, "min", h.MinOffset, "max", h.MaxOffset)
	}
	if next < asked || p.Count() > 0 { // cached messages are void
		if expired { // They are gone from the broker, too.
			q.c.reportSkip(q.key, p.Lowest(), asked, rocketmq.SkipExpired)
		}
		q.move(p.cursor, next, func(cur *cursor) { cur.polled.noteReset(p.cursor) })
		p.stopPulling() // if the queue was stopped meanwhile
		return errInterrupted
	}
	again := p.unmoved
	p.accept(nil, 0, h, next)
	p.commits.Forget()
	if p.unmoved = next == asked; !p.unmoved {
		q.c.commitAtOnce()
	} else if again {
		return outside
	}
	return nil
}

// refused handles any other answer.
func (p *puller) refused(a *answer) error {
	q := p.q
	switch a.code {
	case wire.RespSubscriptionNotExist, wire.RespSubscriptionNotLatest,
		wire.RespFilterDataNotExist, wire.RespFilterDataNotLatest:
		q.c.heartbeatSoon() // the broker has not had the latest one
	case wire.RespTopicNotExist:
		q.mu.Lock()
		p.status.deleted = p.status.deleted || !p.status.replica
		q.mu.Unlock()
		q.markCheckedOn = nil // The topic may be created again, and be longer than before by the next pull.
		q.c.rebalanceSoon()
	}
	p.rt.NoteRefusal(q.topic.wireName, p.status.connAddr, client.RefusalOf(a.code, a.remark))
	return p.rt.BrokerError(wire.ReqPullMessage, p.status.connAddr, a.code, a.remark)
}
