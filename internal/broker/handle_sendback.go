package broker

import (
	"math/rand/v2"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Messages that a consumer could not handle: CONSUMER_SEND_MSG_BACK (36). Fields read: offset,
// group, delayLevel, unitMode, maxReconsumeTimes (of clients since 3.4.9).
//
// A copy of the message goes to %RETRY%group after a delay, which is that of the requested level.
// Level 0 stands for 3 + reconsumeTimes, which is 10 s to 2 h. With a level below 0, or when
// reconsumeTimes have reached maxReconsumeTimes or the group's retryMaxTimes, the copy goes to
// %DLQ%group at once. Topics are created as needed.
//
// Answers: 0, also if nothing was done because the group's retryQueueNums are 0 or less; 1
// malformed header, no message at the offset, or not stored (the remark is the store's status);
// 16 broker or retry topic not writable; 26 no such group.
//
// Unlike Apache: with synchronous flush the answer waits until the copy is on disk, because the
// consumer forgets the message after it; copies only go to existing queues of the retry topic,
// even if retryQueueNums was increased after it was created; records that no consumer can have
// received are refused.

// firstWithMax is V3_4_9. Older clients do not set maxReconsumeTimes.
const firstWithMax = 121

// unitSub returns the flag of retry topics of clients in unit mode.
func unitSub(unitMode bool) int32 {
	if unitMode {
		return wire.TopicUnitSub
	}
	return 0
}

// sendBackOp is one such message. After it was passed to the store, it belongs to the store.
type sendBackOp struct {
	b       *Broker
	replier remoting.Replier
	early   bool // the name servers may not know the topic yet, so the answer has to wait

	// For the statistics.
	topic   *topics.Topic // in which the copy is stored
	kind    stats.Kind
	failure failure
}

func (b *Broker) handleSendBack(r *remoting.Request) {
	var req wire.SendBackRequest
	f := r.Frame()
	if malformed(r, req.DecodeExt(f)) || b.deniedMessage(r, acl.Sub, req.Offset) {
		return
	}
	g, created := b.groups.Get([]byte(req.Group))
	if created {
		b.groupCreated(req.Group)
	}
	switch {
	case g == nil:
		r.Reply(wire.RespSubscriptionGroupNotExist, "subscription group not exist, "+req.Group, nil, nil)
		return
	case b.current().Permission&wire.PermWrite == 0:
		r.Reply(wire.RespNoPermission, "the broker["+b.addr+"] sending message is forbidden", nil, nil)
		return
	case g.RetryQueues <= 0:
		r.Reply(wire.RespSuccess, "", nil, nil)
		return
	}
	t := b.createTopic(wire.RetryTopic(g.Name), g.RetryQueues, wire.PermRead|wire.PermWrite, unitSub(req.UnitMode))
	if !t.Writable() {
		r.Reply(wire.RespNoPermission, "the topic["+t.Name+"] sending message is forbidden", nil, nil)
		return
	}
	buf, ok := b.store.ViewMessage(nil, req.Offset)
	var rec wire.Record
	if ok {
		_, err := wire.DecodeRecord(buf, &rec)
		ok = err == nil && consumable(&rec)
	}
	if !ok {
		// Clients behind Apache's proxy create the retry topic this way, and look it up next.
		replier, remark := r.Replier(), "look message by offset failed, "+strconv.FormatInt(req.Offset, 10)
		answer := func() { replier.Reply(wire.RespSystemError, remark, nil, nil) }
		if !t.Unlisted || !b.announcer.After(answer) {
			answer()
		}
		return
	}
	limit := g.RetryMaxTimes
	if req.HasMax && f.Version >= firstWithMax {
		limit = req.MaxReconsumeTimes
	}
	op := &sendBackOp{b: b, replier: r.Replier()}
	queues := max(min(g.RetryQueues, t.ReadQueues), 1)
	m := store.Message{
		Topic: []byte(t.Name), QueueID: rand.Int32N(queues), Flag: rec.Flag, SysFlag: rec.SysFlag, ReconsumeTimes: rec.ReconsumeTimes + 1,
		BornTime: rec.BornTime, BornHost: rec.BornHost, Body: rec.Body,
	}
	if m.Body == nil {
		m.Body = []byte{}
	}
	m.Properties = sentBack(&rec, req.PopTime)
	dead := req.DelayLevel < 0 || rec.ReconsumeTimes >= limit
	if dead {
		t = b.deadLetters(g.Name)
		m.Topic, m.QueueID, op.early = []byte(t.Name), 0, t.Unlisted
		m.Properties = wire.AppendProperty(wire.Properties(m.Properties).Without(nil, wire.PropDelay), wire.PropDelay, "0")
	} else {
		level := int64(req.DelayLevel)
		if level == 0 {
			level = 3 + int64(rec.ReconsumeTimes)
		}
		b.delays.Park(nil, &m, level)
		op.kind = stats.Delayed
	}
	op.topic, op.failure = b.topics.Get(m.Topic), b.failureOf(m.Properties, g.Name, dead)
	if res, later := b.store.Put(&m, op); !later {
		op.Stored(res)
	}
}

// Stored implements store.Waiter.
func (op *sendBackOp) Stored(res store.PutResult) {
	op.b.countPut(op.topic, op.kind, 1, &res)
	if res.Status.Stored() {
		op.b.countFailure(op.failure)
	}
	switch res.Status {
	case store.PutOK, store.FlushSlaveTimeout, store.SlaveNotAvailable: // another copy would not help the slaves
		answer := func() { op.replier.Reply(wire.RespSuccess, "", nil, nil) }
		if !op.early || !op.b.announcer.After(answer) {
			answer()
		}
		return
	}
	remark := res.Status.String()
	if res.Err != nil {
		remark += ": " + res.Err.Error()
	}
	code := wire.RespSystemError
	if op.b.node != nil && res.Status == store.ServiceNotAvailable { // the next leader will accept it
		code = wire.RespServiceNotAvailable
	}
	op.replier.Reply(code, remark, nil, nil)
}

// consumable reports whether a consumer can have received a record.
func consumable(rec *wire.Record) bool {
	tran := rec.SysFlag & wire.SysTranMask
	return tran != wire.SysTranPrepared && tran != wire.SysTranRollback && delay.CanDeliverTo(rec.Topic)
}

// sentBack returns the properties of the copy: those of the message, with its original topic and
// id. A time of POP tells a resend which retry topic the group reads.
func sentBack(rec *wire.Record, popTime int64) []byte {
	p := rec.Properties.Without(make([]byte, 0, len(rec.Properties)+128), wire.PropWait)
	if _, ok := rec.Properties.Lookup(wire.PropRetryTopic); !ok {
		p = wire.AppendProperty(p, wire.PropRetryTopic, rec.Topic)
	}
	if origin, _ := rec.Properties.Lookup(wire.PropOriginMessageID); len(origin) == 0 {
		p = wire.AppendProperty(p, wire.PropOriginMessageID, wire.AppendOffsetMsgID(nil, rec.StoreHost, rec.PhyOffset))
	}
	if popTime != 0 && rec.Properties.Text(wire.PropFirstPopTime) == "" {
		p = wire.AppendProperty(p, wire.PropFirstPopTime, strconv.FormatInt(popTime, 10))
	}
	return wire.AppendProperty(p, wire.PropWait, "false")
}
