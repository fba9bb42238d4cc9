package broker

import (
	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/broker/trans"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// propScan has those properties of a message that matter to the broker.
type propScan struct {
	id     []byte // UNIQ_KEY
	lite   []byte // its lite topic
	half   bool   // TRAN_MSG=true
	group  bool   // PGROUP is set
	fifo   bool   // has a sharding key
	level  int64  // DELAY
	bad    bool   // DELAY is not a number
	timer  delay.Time
	timed  bool // a timer has delivered the message, so its times do not matter any more
	noWait bool // WAIT=false
	dirty  bool // has properties that only the broker may set

	prioritized bool // has a valid priority
	priority    int64
}

func scan(p wire.Properties) (s propScan) {
	p.Each(func(k, v []byte) bool {
		switch string(k) {
		case wire.PropUniqKey:
			s.id = v
		case wire.PropTranMsg:
			s.half = wire.ParseBool(v)
		case wire.PropProducerGroup:
			s.group = len(v) > 0
		case wire.PropShardingKey:
			s.fifo = true
		case wire.PropLiteTopic:
			s.lite = v
		case wire.PropPriority:
			n, ok := wire.ParseInt(v)
			s.priority, s.prioritized = n, ok && n >= 0
		case wire.PropWait:
			s.noWait = !wire.ParseBool(v)
		case wire.PropDelay:
			n, ok := wire.ParseInt(v)
			s.level, s.bad = n, !ok
		case wire.PropTimerDelaySec, wire.PropTimerDelayMs, wire.PropTimerDeliverMs:
			s.timer.Set(string(k), v)
		case wire.PropTimerDelUniqKey:
			s.timer.Recall = true
		case wire.PropTimerOutMs:
			s.timed = true
		case wire.PropCluster, wire.PropMsgRegion, wire.PropTraceOn, wire.PropPopCK:
			s.dirty = true
		}
		return true
	})
	return s
}

// prepare completes the message with times, hosts, and the properties that a broker of 5.3
// stores.
//
// It sets CLUSTER, MSG_REGION and TRACE_ON, and UNIQ_KEY if that is missing. It removes POP_CK and keeps WAIT. DELAY
// takes precedence over the timer properties.
func (op *sendOp) prepare(r *remoting.Request) bool {
	b, req := op.b, &op.req
	s := scan(req.Properties)
	level := max(s.level, 0)
	timer := s.timer.IsSet() && !s.timed && level == 0 && !op.dead && b.cfg.Has(release.Timers)
	if op.dead {
		level = 0
	}
	half := s.half && !op.retried // a retried message has been committed
	switch {
	case op.batch && (s.half || level > 0 || timer):
		return op.fail(wire.RespMessageIllegal, "a batch cannot be transactional or delayed")
	case half && b.current().RejectTransactions:
		return op.fail(wire.RespNoPermission, "the broker["+b.addr+"] accepts no transactional messages (rejectTransactionMessage)")
	case half && !s.group:
		return op.fail(wire.RespMessageIllegal, "a transactional message needs property "+wire.PropProducerGroup+", the group that decides")
	case s.bad:
		return op.fail(wire.RespMessageIllegal, "property "+wire.PropDelay+" is not a number")
	case half && timer: // later, when it is committed, it is too late to refuse it
		if _, _, code, remark := b.timers.Check(&s.timer); code != 0 {
			return op.fail(code, remark)
		}
	}
	if !op.checkLite(s.lite, half || level > 0 || timer) {
		return false
	}
	op.kind = kindOf(half, level > 0 || timer, s.fifo)
	if s.prioritized && !op.batch && !op.retried && b.cfg.Has(release.Priorities) {
		op.prioritize(s.priority)
	}
	if !op.batch { // each message of a batch has properties of its own
		op.props = appendStored(op.props, req.Properties, s.dirty)
	}
	if !op.batch || !b.cfg.OmitBatchProperties {
		op.props = append(op.props, b.tail...)
	}
	if s.id == nil {
		op.tx = b.ids.Append(op.tx[:0], b.clock.Now())
		if !op.batch {
			op.props = wire.AppendProperty(op.props, wire.PropUniqKey, op.tx)
		}
	} else {
		op.tx = append(op.tx[:0], s.id...)
	}
	op.msg.Properties = op.props
	op.handle = op.handle[:0]
	switch {
	case op.dead:
		op.parked = appendDead(op.parked[:0], op.props)
		op.msg.Properties = op.parked
	case half: // a delay starts when it is committed
		op.parked = trans.AppendHalf(op.parked[:0], op.props, op.tx, op.msg.Topic, op.msg.QueueID)
		op.msg.Properties = op.parked
		op.msg.Topic, op.msg.QueueID, op.msg.SysFlag = []byte(wire.TopicHalf), 0, op.msg.SysFlag&^wire.SysTranMask
	case level > 0:
		op.parked = b.delays.Park(op.parked[:0], &op.msg, level)
	case timer:
		parked, slot, code, remark := b.timers.Park(op.parked[:0], &op.msg, &s.timer)
		if op.parked = parked; code != 0 {
			return op.fail(code, remark)
		}
		if slot > 0 && !op.retried && b.cfg.Has(release.Recall) {
			h := wire.RecallHandle{Topic: string(req.Topic), Broker: b.cfg.Name, DeliverTime: slot + 1, MessageID: string(op.tx)}
			op.handle = h.Append(op.handle)
		}
	}
	if op.dead || half || level > 0 || timer {
		op.topic = b.topics.Get(op.msg.Topic)
	}
	op.msg.NoWait = s.noWait
	op.msg.Flag = req.Flag
	op.msg.ReconsumeTimes = req.ReconsumeTimes
	op.msg.BornTime = req.BornTime
	op.msg.BornHost = b.bornHost(r.Conn())
	return true
}

// prioritize chooses the queue for a priority. As in Apache, the type of the topic does not
// matter, and transactional, delayed and FIFO messages lose their priority.
func (op *sendOp) prioritize(priority int64) {
	if op.kind != stats.Normal {
		op.parked = op.req.Properties.Without(op.parked[:0], wire.PropPriority) // copied before parked is used again
		op.req.Properties = op.parked
		return
	}
	op.queueID = int32(min(priority, int64(max(op.topic.WriteQueues-1, 0))))
	op.msg.QueueID = op.queueID
}

func kindOf(half, delayed, fifo bool) stats.Kind {
	switch {
	case half:
		return stats.Transactional
	case delayed:
		return stats.Delayed
	case fifo:
		return stats.FIFO
	}
	return stats.Normal
}

// appendStored appends the client's properties and a separator, without those that only the
// broker may set.
func appendStored(dst []byte, p wire.Properties, dirty bool) []byte {
	if dirty {
		return p.Without(dst, wire.PropCluster, wire.PropMsgRegion, wire.PropTraceOn, wire.PropPopCK)
	}
	dst = append(dst, p...)
	if n := len(p); n > 0 && p[n-1] != propEnd {
		dst = append(dst, propEnd)
	}
	return dst
}

// propEnd is the separator after each property.
const propEnd = 2
