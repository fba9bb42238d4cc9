package broker

import (
	"math/rand/v2"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Sending: SEND_MESSAGE (10), SEND_MESSAGE_V2 (310), SEND_BATCH_MESSAGE (320).
//
// Fields read: all of wire.SendRequest but unitMode and bname. The field m says whether the body
// is a batch, not the request code.
//
// Answers: 0; 1 malformed header, too early (startAcceptSendRequestTimeStamp), store failure; 13
// too large, a delayed batch, an invalid level or time of delivery; 14 store not writable, or not
// the master; 16 reserved topic, read-only broker with an order topic, half message with
// rejectTransactionMessage; 17 no such topic, and it cannot be created; 26 retry topic of an
// unknown group; 29 invalid topic name or queue. All carry MSG_REGION and TRACE_ON, answer 0 also
// the rest of wire.SendResponse.
//
// Unlike in Apache 5.3.3 the messages of a batch keep their own UNIQ_KEY. 5.3.3 appends that of the
// batch to each, so they are not found by the ids that its client returns.
//
// A message of a transaction is stored as a half message (package trans), a delayed message in a
// system topic until it is due, and a message to a retry topic may become a dead letter (handle_send_retry.go).
//
// Code 29 is that of Apache since 5.3.2; 4.9 answers 1. A send that creates its topic is answered when the name
// servers list the topic, or after a second; Apache answers earlier. Flow control is code 2: [PC_SYNCHRONIZED] if the
// log cannot keep up, and for other requests [OVERLOAD]. Sends are never queued, so Apache's [TIMEOUT_CLEAN_QUEUE]
// and [PCBUSY_CLEAN_QUEUE] do not occur. As in 5.x, the transactionId of the answer is the UNIQ_KEY.

// sendOp is one send under way. Ops are reused. An op whose message waits for the disk belongs to
// the store.
type sendOp struct {
	b       *Broker
	req     wire.SendRequest
	msg     store.Message
	resp    wire.SendResponse
	lite    string // the lite topic of the message, if its topic has them
	replier remoting.Replier
	code    int32
	remark  string
	batch   bool
	queueID int32  // for the answer: the queue from which the message will be consumed
	retried bool   // sent to a retry topic
	early   bool   // the name servers may not know the topic yet, so the answer has to wait
	dead    bool   // sent to a retry topic once too often
	props   []byte // the message's properties as stored
	parked  []byte // the properties of a delayed message or a dead letter
	tx      []byte // its unique id
	ids     []byte // offset ids of the answer
	handle  []byte // for recalling a timer message
	phy     []int64

	// For the statistics.
	topic   *topics.Topic // in which the message is stored
	kind    stats.Kind
	failure failure // if retried
	timing  stats.Timing
}

var _ store.Waiter = (*sendOp)(nil)

// handleSend runs on the connection's reader.
func (b *Broker) handleSend(r *remoting.Request) {
	op := b.sends.Get().(*sendOp)
	f := r.Frame()
	if err := op.req.DecodeExt(f); err != nil {
		op.fail(wire.RespSystemError, err.Error())
	} else if op.check() && op.prepare(r) {
		op.replier = r.Replier()
		op.msg.Body = f.Body
		var res store.PutResult
		later := false
		op.timing = b.stats.PutLatency.Begin(b.cfg.Liveness)
		if op.batch {
			res, later = b.store.PutBatch(&op.msg, op.phy[:0], op)
		} else if op.lite != "" {
			res, later = b.pop.Lites().Put(&op.msg, op.lite, op)
		} else {
			res, later = b.store.Put(&op.msg, op)
		}
		if later {
			return // to Stored
		}
		op.stored(res)
		if op.early && b.announcer.After(op.answer) {
			return
		}
	}
	if !op.isStored() {
		b.logRefused(r.Conn(), f.Code, op.code, op.remark)
	}
	r.ReplyAppend(op)
	op.release()
}

// Stored implements store.Waiter: the late answer.
func (op *sendOp) Stored(res store.PutResult) {
	op.stored(res)
	if !op.isStored() {
		op.b.logRefused(op.replier.Conn(), wire.ReqSendMessageV2, op.code, op.remark)
	}
	if !op.early || !op.b.announcer.After(op.answer) {
		op.answer()
	}
}

// answer sends a late answer.
func (op *sendOp) answer() {
	op.replier.ReplyAppend(op)
	op.release()
}

func (op *sendOp) release() {
	const keep = 64 << 10 // a large property string must not stay for ever
	if cap(op.props) > keep || cap(op.parked) > keep || cap(op.ids) > keep {
		op.props, op.parked, op.ids, op.phy = nil, nil, nil, nil
	}
	op.msg = store.Message{}
	op.req = wire.SendRequest{}
	op.replier = remoting.Replier{}
	op.b.sends.Put(op)
}

// fail sets the answer and returns false, for the convenience of its callers.
func (op *sendOp) fail(code int32, remark string) bool {
	op.code, op.remark = code, remark
	return false
}

// isStored reports whether the answer says that the message is stored.
func (op *sendOp) isStored() bool {
	switch op.code {
	case wire.RespSuccess, wire.RespFlushDiskTimeout, wire.RespFlushSlaveTimeout, wire.RespSlaveNotAvailable:
		return true
	}
	return false
}

// AppendResponse implements remoting.Responder.
func (op *sendOp) AppendResponse(dst []byte, h wire.Head) []byte {
	h.Code, h.Remark = op.code, op.remark
	e := wire.Begin(dst, h)
	if op.isStored() {
		op.resp.EncodeExt(&e)
	} else {
		e.Bytes("MSG_REGION", op.b.region)
		e.Bool("TRACE_ON", op.b.cfg.TraceOn)
	}
	return e.Finish(nil)
}

// ResponseCode implements remoting.Responder.
func (op *sendOp) ResponseCode() int32 { return op.code }

// check checks the request in the same order as Apache and chooses the topic and the queue.
func (op *sendOp) check() bool {
	b, req := op.b, &op.req
	if !b.cfg.AcceptSendFrom.IsZero() && b.clock.Now().Before(b.cfg.AcceptSendFrom) {
		return op.fail(wire.RespSystemError, "broker does not accept messages before "+b.cfg.AcceptSendFrom.String())
	}
	t := b.topics.Get(req.Topic)
	if t != nil && t.Order && b.current().Permission&wire.PermWrite == 0 {
		return op.fail(wire.RespNoPermission, "the broker["+b.addr+"] accepts no messages at present, its permission is read only")
	}
	if t == nil {
		if t = op.createMissing(); t == nil {
			return false
		}
	}
	if err := b.writePrerequisites(); err != nil {
		return op.fail(wire.RespServiceNotAvailable, err.Error())
	}
	if t.NoSend {
		return op.fail(wire.RespNoPermission, "topic "+t.Name+" is reserved for the broker, clients cannot send to it")
	}
	if req.QueueID >= t.Queues() {
		return op.fail(wire.RespInvalidParameter, "queue "+strconv.Itoa(int(req.QueueID))+" is out of range: topic "+t.Name+
			" has "+strconv.Itoa(int(t.ReadQueues))+" read and "+strconv.Itoa(int(t.WriteQueues))+" write queues")
	}
	op.topic, op.msg.Topic = t, req.Topic
	op.msg.QueueID = req.QueueID
	if req.QueueID < 0 {
		op.msg.QueueID = rand.Int32N(max(t.WriteQueues, 1))
	}
	op.queueID = op.msg.QueueID
	op.batch, op.early = req.Batch, t.Unlisted
	if op.batch && (len(req.Topic) > 127 || t.Retry) {
		return op.fail(wire.RespMessageIllegal, "a batch cannot go to topic "+t.Name+": its name is too long or it is a retry topic")
	}
	if !op.batch && b.imitatesCompaction(t) && !hasKeys(req.Properties) {
		return op.fail(wire.RespMessageIllegal, "Required message key is missing") // Apache's words
	}
	op.msg.SysFlag = req.SysFlag
	if t.FilterType == wire.FilterMultiTag {
		op.msg.SysFlag |= wire.SysMultiTags
	}
	op.props = op.props[:0]
	op.retried, op.dead = t.Retry, false
	if t.Retry {
		return op.retry(t)
	}
	return true
}

// createMissing creates the topic of the request, or returns nil and sets the answer.
func (op *sendOp) createMissing() *topics.Topic {
	b := op.b
	name := string(op.req.Topic)
	if err := wire.ValidateTopic(name); err != nil {
		op.fail(wire.RespInvalidParameter, err.Error())
		return nil
	}
	if !wire.MaySendTo(name) {
		op.fail(wire.RespNoPermission, "topic "+name+" is reserved for the broker, clients cannot send to it")
		return nil
	}
	if wire.IsRetryTopic(name) {
		return op.create(name, 1, wire.PermRead|wire.PermWrite)
	}
	like := b.topics.Get(op.req.DefaultTopic)
	if like == nil || like.Perm&wire.PermInherit == 0 {
		op.fail(wire.RespTopicNotExist, "topic "+name+" does not exist and cannot be created by sending to it; create it first")
		return nil
	}
	queues := max(min(op.req.DefaultTopicQueues, like.WriteQueues), 0)
	return op.create(name, queues, like.Perm&^wire.PermInherit)
}

// create creates a topic if the store can take its name. A delayed message would otherwise be refused only when it is due.
func (op *sendOp) create(name string, queues, perm int32) *topics.Topic {
	if err := op.b.store.ClaimTopic(name); err != nil {
		op.fail(wire.RespMessageIllegal, err.Error())
		return nil
	}
	return op.b.createTopic(name, queues, perm, 0)
}

// createTopic creates a topic unless it exists. The topic is saved and registered in the
// background. As long as it is unlisted, answers that depend on it are delayed by
// [registrar.Announcer.After].
func (b *core) createTopic(name string, queues, perm, sysFlag int32) *topics.Topic {
	t, created := b.topics.Create(wire.TopicConfig{Name: name, ReadQueues: queues, WriteQueues: queues, Perm: perm, SysFlag: sysFlag})
	if created {
		b.log.With("topic", name).Info("topic created", "queues", queues)
		b.topicChanged(name)
		b.announcer.Topic(name)
	}
	_ = b.writePrerequisites() // if the store refuses this, it refuses messages too
	return t
}

// stored sets the answer according to the store's result.
func (op *sendOp) stored(res store.PutResult) {
	op.count(&res)
	op.code, op.remark = sendCode(res.Status), ""
	if !res.Status.Stored() {
		op.remark = op.reason(res)
		return
	}
	b := op.b
	op.ids = wire.AppendOffsetMsgID(op.ids[:0], b.host, res.PhyOffset)
	if op.batch {
		op.phy = res.PhyOffsets
		op.ids = appendNextIDs(op.ids, op.phy[1:])
	}
	op.resp = wire.SendResponse{
		OffsetMsgID: op.ids, QueueID: op.queueID, QueueOffset: res.QueueOffset, TransactionID: op.tx,
		Region: b.region, TraceOn: b.cfg.TraceOn, RecallHandle: op.handle,
	}
}

// appendNextIDs appends to an offset id those of further log positions at the same host.
func appendNextIDs(id []byte, positions []int64) []byte {
	const digits = 16 // of the position, at the end of an id
	ids := id
	for _, phy := range positions {
		ids = append(append(ids, ','), id...)
		// Positions grow, so leading zeros are in place already.
		for at := ids[len(ids)-digits:]; phy > 0; at, phy = at[:len(at)-1], phy>>4 {
			at[len(at)-1] = "0123456789ABCDEF"[phy&15]
		}
	}
	return ids
}

// count updates the statistics.
func (op *sendOp) count(res *store.PutResult) {
	b := op.b
	b.stats.PutLatency.End(b.cfg.Liveness, op.timing)
	b.countPut(op.topic, op.kind, int64(max(len(res.PhyOffsets), 1)), res)
	if op.retried && res.Status.Stored() {
		b.countFailure(op.failure)
	}
}

// reason returns the remark for a message that was not stored. Operators search for the prefix
// of code 2.
func (op *sendOp) reason(res store.PutResult) string {
	s := res.Status.String()
	if res.Status == store.OSPageCacheBusy {
		s = "[PC_SYNCHRONIZED]broker busy, the log cannot keep up at present"
	}
	if res.Err != nil {
		s += ": " + res.Err.Error()
	}
	return s
}

func sendCode(s store.Status) int32 {
	switch s {
	case store.PutOK:
		return wire.RespSuccess
	case store.FlushDiskTimeout:
		return wire.RespFlushDiskTimeout
	case store.FlushSlaveTimeout:
		return wire.RespFlushSlaveTimeout
	case store.SlaveNotAvailable:
		return wire.RespSlaveNotAvailable
	case store.ServiceNotAvailable:
		return wire.RespServiceNotAvailable
	case store.MessageIllegal, store.PropertiesSizeExceeded:
		return wire.RespMessageIllegal
	case store.OSPageCacheBusy:
		return wire.RespSystemBusy
	default:
		return wire.RespSystemError
	}
}
