package broker

import (
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// How a pull that found nothing waits for messages (long polling,
// PullRequestHoldService of Apache's broker). Package longpoll has the table.
//
// A pull returns when a matching message arrives or exactly at its deadline, while Apache checks deadlines every 5 s.
// A pull that has waited gets at most 256 KiB.

// wait parks a pull that found nothing. If it returns false the caller answers.
func (op *pullOp) wait(replier remoting.Replier) bool {
	wait := time.Duration(min(op.req.SuspendMillis, longpoll.MaxWait.Milliseconds())) * time.Millisecond
	if !op.b.cfg.LongPolling {
		wait = op.b.cfg.ShortPolling
	}
	if op.b.masterServes() {
		wait = min(wait, redirectAfter)
	}
	if wait <= 0 {
		return false
	}
	op.replier = replier
	op.poll.Conn, op.poll.Until = replier.Conn(), op.b.clock.Now().Add(wait)
	op.mem = longpoll.Own(op.mem, &op.req.Group, &op.req.Topic, &op.req.Subscription, &op.req.ExpressionType)
	op.req.BrokerName = nil
	return op.park()
}

func (op *pullOp) park() bool {
	b, offset := op.b, op.req.Offset
	place := longpoll.Place{Topic: op.topic.Name, Group: op.group.Name, Queue: op.req.QueueID}
	op.poll.Place, op.poll.Offset = place, offset
	if b.polls.Park(op, &op.poll) != longpoll.Parked {
		return false
	}
	// A message or a reset may have arrived since the read.
	if b.store.MaxOffset(place.Topic, place.Queue) > offset || b.offsets.ResetPending(place.Group, place.Topic, place.Queue) {
		b.polls.Wake(place)
	}
	return true
}

// Wants implements longpoll.Request.
func (op *pullOp) Wants(a store.Arrival) bool {
	return op.want.MatchCode(a.TagsCode) && op.want.matchProperties(a.Properties)
}

// Retry implements longpoll.Request. A pull that finds nothing but messages that do
// not match goes on waiting behind them.
func (op *pullOp) Retry() {
	if op.check() {
		op.read(op.replier.Conn(), true)
		nothing := op.code == wire.RespPullNotFound || op.remark == store.NoMatchedMessage.String()
		onward := op.resp.NextOffset > op.req.Offset || op.resp.NextOffset >= op.resp.MaxOffset // else it would spin
		if nothing && onward && !op.b.masterServes() {
			op.req.Offset = op.resp.NextOffset
			if op.park() {
				return
			}
		}
	}
	op.replier.ReplyAppend(op)
	op.release()
}

// Discard implements longpoll.Request.
func (op *pullOp) Discard() { op.release() }

// releasePulls lets all pulls that wait read again.
func (b *core) releasePulls() { b.polls.Recheck(func(longpoll.Place, int64) bool { return true }) }

// recheckPulls wakes the pulls that wait although their queue has messages: a queue's
// maximum may move without an arrival.
func (b *core) recheckPulls() {
	b.polls.Recheck(func(p longpoll.Place, offset int64) bool { return b.store.MaxOffset(p.Topic, p.Queue) > offset })
}
