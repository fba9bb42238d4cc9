package broker

import (
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/offsets"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Pulling: PULL_MESSAGE (11) and LITE_PULL_MESSAGE (361).
//
// Fields read: all of wire.PullRequest but bname. maxMsgBytes only counts in pulls for more than 32
// messages, which get larger pages than from Apache's broker.
//
// Answers: 0 with records; 19 no messages, after the long poll; 20 no message matches the
// filter; 21 offset out of range or reset; all of these with the four offsets and both
// sysFlags, and the store's status as the remark. 1 malformed header, or SQL filters are
// disabled; 2 the broker is a slave, see handle_pull_slave.go; 16 with forbiddenType: 1 broker, 2 group, 3 topic, 4 broadcasting,
// 5 this topic for this group; 17 no such topic; 23 invalid expression; 24 group offline or not subscribed; 25 subscription newer than
// the last heartbeat; 26 no such group; 27 the SQL expression of the heartbeat does not
// compile, 28 only an older one does; 29 queue out of range.
//
// Unlike Apache: a pull that waits is not answered when only messages arrive that do not match.
// It continues to wait behind them until its time is up. A damaged record gets an answer of its own:
// 20 with wire.RemarkDamaged, and a next offset that is one more than that of the record.

// pullHeader is a pull's response header.
type pullHeader struct {
	wire.PullResponse
	topicSysFlag, groupSysFlag int32
}

// EncodeExt implements wire.ExtEncoder.
func (h *pullHeader) EncodeExt(e *wire.Encoder) {
	h.PullResponse.EncodeExt(e)
	e.Int("topicSysFlag", int64(h.topicSysFlag))
	e.Int("groupSysFlag", int64(h.groupSysFlag))
}

// pullOp is one pull. Ops are reused. While a pull waits it belongs to [Broker.polls].
type pullOp struct {
	b      *Broker
	req    wire.PullRequest
	resp   pullHeader
	code   int32
	remark string
	found  store.Selection // records of the answer

	topic *topics.Topic
	group *wire.SubscriptionGroup
	want  pullFilter

	// Of a pull that waits.
	replier remoting.Replier
	poll    longpoll.Wait
	mem     []byte // what the request points to
}

// handlePull runs on the connection's reader.
func (b *Broker) handlePull(r *remoting.Request) {
	op := b.pulls.Get().(*pullOp)
	if err := op.req.DecodeExt(r.Frame()); err != nil {
		op.fail(wire.RespSystemError, err.Error())
	} else if ok := op.check(); ok && len(op.req.LiteTopic) > 0 {
		b.asMaster(func(r *remoting.Request) { b.pullLite(r, &op.req) })(r)
		op.release()
		return
	} else if ok {
		op.read(r.Conn(), false)
		if op.req.SysFlag&wire.PullCommitOffset != 0 && !b.follows() {
			b.offsets.Commit(op.req.Group, op.req.Topic, op.req.QueueID, op.req.CommitOffset)
			b.dropOffsetsIfDeleted(op.req.Topic)
		}
		if op.code == wire.RespPullNotFound && op.req.SysFlag&wire.PullSuspend != 0 && !r.Frame().IsOneway() &&
			op.wait(r.Replier()) {
			return
		}
	}
	if op.code != wire.RespSuccess {
		b.logRefused(r.Conn(), r.Frame().Code, op.code, op.remark)
	}
	r.ReplyAppend(op)
	op.release()
}

func (op *pullOp) release() {
	op.found.Release()
	*op = pullOp{b: op.b, found: op.found, mem: op.mem[:0]}
	op.b.pulls.Put(op)
}

// fail sets the answer and returns false, for the convenience of its callers.
func (op *pullOp) fail(code int32, remark string) bool {
	op.code, op.remark = code, remark
	return false
}

// forbid is like fail, with code 16 and the kind of the missing permission.
func (op *pullOp) forbid(kind int32, remark string) bool {
	op.resp.ForbiddenType = kind
	return op.fail(wire.RespNoPermission, remark)
}

// AppendResponse implements remoting.Responder.
func (op *pullOp) AppendResponse(dst []byte, h wire.Head) []byte {
	h.Code, h.Remark = op.code, op.remark
	e := wire.Begin(dst, h)
	switch op.code {
	case wire.RespSuccess, wire.RespPullNotFound, wire.RespPullRetryImmediately, wire.RespPullOffsetMoved:
		op.resp.EncodeExt(&e)
	case wire.RespNoPermission:
		e.Int("forbiddenType", int64(op.resp.ForbiddenType))
	}
	return e.FinishFunc(op.found.Size(), op.found.AppendTo)
}

// ResponseCode implements remoting.Responder.
func (op *pullOp) ResponseCode() int32 { return op.code }

// check checks the request in the same order as Apache.
func (op *pullOp) check() bool {
	b, req := op.b, &op.req
	if b.refusesPulls() {
		return op.fail(wire.RespSystemBusy, "the broker["+b.addr+"] is a slave and does not serve consumers: slaveReadEnable is false")
	}
	if b.node == nil && b.roleState.Role() == config.Slave && b.lastMaster.diverged.Load() { // its offsets stand for other messages
		return op.fail(wire.RespSystemBusy, "the broker["+b.addr+"] is a slave and does not serve consumers: its log differs from the master's")
	}
	if b.current().Permission&wire.PermRead == 0 {
		return op.forbid(1, "the broker["+b.addr+"] does not allow reading at present")
	}
	if b.follows() && (b.roleState.ID() == 0 || b.topics.Get(req.Topic) == nil) {
		return op.fail(wire.RespSystemBusy, "the broker["+b.addr+"] is not the master, and may not have the newest topics")
	}
	g := op.findGroup()
	if g == nil {
		return op.fail(wire.RespSubscriptionGroupNotExist, "group "+string(req.Group)+" does not exist; create it first")
	}
	op.group = g
	if !g.ConsumeEnable {
		return op.forbid(2, "group "+g.Name+" is not allowed to consume")
	}
	t := b.topics.Get(req.Topic)
	if t == nil {
		return op.fail(wire.RespTopicNotExist, "topic "+string(req.Topic)+" does not exist; create it first")
	}
	op.topic = t
	if !t.Readable() {
		return op.forbid(3, "topic "+t.Name+" does not allow reading")
	}
	if req.QueueID < 0 || req.QueueID >= t.ReadQueues {
		return op.fail(wire.RespInvalidParameter, "queue "+strconv.Itoa(int(req.QueueID))+" is out of range: topic "+t.Name+
			" has "+strconv.Itoa(int(t.ReadQueues))+" read queues")
	}
	if !b.groups.Readable(g.Name, t.Name) {
		return op.forbid(5, "group "+g.Name+" is not allowed to read topic "+t.Name)
	}
	op.want = pullFilter{any: req.SysFlag&wire.PullClassFilter != 0, keyed: b.imitatesCompaction(t)}
	if req.SysFlag&wire.PullSubscription != 0 {
		return op.subscription()
	}
	return op.subscribed()
}

// findGroup returns the group of the pull, or nil. Only the first check may create the group.
// Otherwise a pull that has waited would bring back a group that was deleted meanwhile.
func (op *pullOp) findGroup() *wire.SubscriptionGroup {
	if op.group != nil {
		return op.b.groups.Lookup(op.group.Name)
	}
	g, created := op.b.groups.Get(op.req.Group)
	if created {
		op.b.groupCreated(string(op.req.Group))
	}
	return g
}

// read reads the records from the store and sets the answer.
func (op *pullOp) read(conn *remoting.Conn, held bool) {
	b, req := op.b, &op.req
	op.found.Release()
	op.resp = pullHeader{topicSysFlag: op.topic.SysFlag, groupSysFlag: op.group.SysFlag}
	if off, reset := b.offsets.BeginPull(&offsets.Pull{
		Group: req.Group, Topic: req.Topic, QueueID: req.QueueID, Offset: req.Offset, Conn: conn, Held: held,
	}); reset {
		op.code, op.remark = wire.RespPullOffsetMoved, wire.RemarkOffsetReset
		op.resp.NextOffset = off
		op.resp.MinOffset = b.store.MinOffset(op.topic.Name, req.QueueID)
		op.resp.MaxOffset = b.store.MaxOffset(op.topic.Name, req.QueueID)
		return
	}
	timing := b.stats.GetLatency.Begin(b.cfg.Liveness)
	res := b.store.Select(&op.found, store.GetRequest{
		Topic: req.Topic, QueueID: req.QueueID, Offset: req.Offset, MaxMsgs: req.MaxMsgs, MaxBytes: op.maxBytes(held),
		Filter: &op.want, DamageAlone: true, Verify: op.group.Name == wire.GroupTools,
	})
	b.stats.GetLatency.End(b.cfg.Liveness, timing)
	op.code, op.remark = pullCode(res.Status, req.Offset), res.Status.String()
	if res.Damaged > 0 {
		op.remark = wire.RemarkDamaged
	}
	op.resp.NextOffset, op.resp.MinOffset, op.resp.MaxOffset = res.NextOffset, res.MinOffset, res.MaxOffset
	b.pop.Pulled(op.topic.Name, op.group.Name, req.QueueID, res.NextOffset)
	if b.current().SlaveRead {
		op.resp.SuggestBrokerID = op.group.BrokerID
		if res.SuggestSlave {
			op.resp.SuggestBrokerID = op.group.WhichBrokerWhenConsumeSlowly
		}
	}
	if op.code == wire.RespPullOffsetMoved && b.roleState.Role() == config.Slave && !b.cfg.OffsetCheckInSlave {
		op.keepOffset(&res)
	}
	if op.code == wire.RespSuccess {
		b.countGot(op.topic, op.group.Name, int64(res.Count), int64(op.found.Size()))
	} else {
		b.stats.Missed.Add(b.clock.Now().UnixMilli(), 1, 0)
	}
}

// maxBytes returns how many bytes a pull for a large page can take, and 0 for other pulls.
func (op *pullOp) maxBytes(held bool) int {
	if op.req.MaxMsgs <= store.PageCount {
		return 0
	}
	cfg := &op.b.cfg
	n := cfg.MaxFrame - min(cfg.MaxFrame/2, 4<<10) // the header needs room too
	if op.req.MaxMsgBytes > 0 {
		n = min(n, int(op.req.MaxMsgBytes))
	}
	if held { // many may wake at once, and a slow reader does not hold their answers back
		n = min(n, max(store.PageBytes, cfg.Store.MemoryTransferBytes))
	}
	return n
}

func pullCode(s store.GetStatus, requested int64) int32 {
	switch s {
	case store.Found:
		return wire.RespSuccess
	case store.NoMatchedMessage, store.MessageWasRemoving:
		return wire.RespPullRetryImmediately
	case store.NoMessageInQueue, store.NoMatchedLogicQueue:
		if requested != 0 {
			return wire.RespPullOffsetMoved
		}
		return wire.RespPullNotFound
	case store.OffsetFoundNull, store.OffsetOverflowOne:
		return wire.RespPullNotFound
	case store.OffsetOverflowBadly, store.OffsetTooSmall:
		return wire.RespPullOffsetMoved
	default:
		return wire.RespSystemError
	}
}
