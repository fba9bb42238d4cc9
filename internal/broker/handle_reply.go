package broker

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Replies to requests: SEND_REPLY_MESSAGE (324), SEND_REPLY_MESSAGE_V2 (325);
// sends PUSH_REPLY_MESSAGE_TO_CLIENT (326).
//
// Fields read: those of a send, and the property REPLY_TO_CLIENT, the id of the client that gets
// the reply. That client must have a producer.
//
// Answers: those of a send if the message is refused; 2 too many replies are under way; 0 the
// client has received the reply; 1 it has not, and the remark says why. 0 and 1 come with
// wire.SendResponse, whose msgId is 0 if the reply was not stored.
//
// The reply is sent to the client and stored at the same time, independently of each other. With
// storeReplyMessageEnable=false it is not stored. No goroutine waits for the client: the reader
// of its connection answers the request. Unlike in Apache 5.3.3 a reply may have no body.

const (
	pushReplyTimeout = 10 * time.Second
	// maxReplies limits the replies that wait for an answer of their clients
	// (replyThreadPoolQueueCapacity).
	maxReplies = 10_000
)

// replyOp is one reply. Sending it to the client and storing it are two steps; the last one to
// finish answers the request.
type replyOp struct {
	sendOp
	to      string // client id
	header  wire.PushReplyRequest
	pending atomic.Int32 // steps that have not finished
	fault   string       // why the client did not receive it; empty if it did
}

// handleReply runs on the connection's reader.
func (b *Broker) handleReply(r *remoting.Request) {
	op := &replyOp{b: b}
	f := r.Frame()
	if err := op.req.DecodeExt(f); err != nil {
		op.fail(wire.RespSystemError, err.Error())
		r.ReplyAppend(&op.sendOp)
		return
	}
	op.req.Batch = false
	if !op.check() || !op.prepare(r) || !op.admit() {
		r.ReplyAppend(&op.sendOp)
		return
	}
	op.replier = r.Replier()
	if op.msg.Body = f.Body; op.msg.Body == nil {
		op.msg.Body = []byte{}
	}
	op.resp = wire.SendResponse{
		OffsetMsgID: []byte("0"), QueueID: op.msg.QueueID, TransactionID: op.tx, Region: b.region, TraceOn: b.cfg.TraceOn,
	}
	op.pending.Store(2)
	op.push()
	if !b.cfg.StoreReplies {
		op.stepDone()
	} else if res, later := b.store.Put(&op.msg, op); !later {
		op.Stored(res)
	}
	// The memory of the request must not be kept until the client answers.
	op.req, op.msg, op.props, op.header = wire.SendRequest{}, store.Message{}, nil, wire.PushReplyRequest{}
}

// admit limits the replies under way.
func (op *replyOp) admit() bool {
	if op.b.replies.Add(1) > maxReplies {
		op.b.replies.Add(-1)
		return op.fail(wire.RespSystemBusy, remoting.Overloaded)
	}
	return true
}

// push sends the reply to the client that waits for it. The frame is encoded before push returns.
func (op *replyOp) push() {
	id, _ := op.req.Properties.Lookup(wire.PropReplyToClient)
	if len(id) == 0 {
		op.pushed(wire.PropReplyToClient + " is null, can not reply message")
		return
	}
	op.to = string(id)
	c, _ := op.b.clients.Sender(id).(*remoting.Conn)
	if c == nil {
		op.pushed("push reply message fail, channel of <" + op.to + "> not found.")
		return
	}
	op.setHeader()
	// connections use the system clock
	if _, err := c.Start(op, clock.Real().Now().Add(pushReplyTimeout), remoting.Try); err != nil {
		op.Done(nil, err)
	}
}

// setHeader sets the header of the request to the client: that of the reply, and the time.
func (op *replyOp) setHeader() {
	b, req := op.b, &op.req
	now := b.clock.Now().UnixMilli()
	props := appendStored(make([]byte, 0, len(req.Properties)+64), req.Properties, false)
	props = wire.AppendProperty(props, wire.PropPushReplyTime, strconv.FormatInt(now, 10))
	op.header = wire.PushReplyRequest{
		Group: string(req.Group), Topic: string(req.Topic), DefaultTopic: string(req.DefaultTopic),
		DefaultTopicQueues: req.DefaultTopicQueues, QueueID: op.msg.QueueID, SysFlag: req.SysFlag, Flag: req.Flag,
		ReconsumeTimes: req.ReconsumeTimes, BornTime: req.BornTime, StoreTime: now,
		Properties: string(props), UnitMode: req.UnitMode, BornHost: op.msg.BornHost.String(), StoreHost: b.host.String(),
	}
}

// AppendFrame implements remoting.Exchange.
func (op *replyOp) AppendFrame(dst []byte, opaque int32) []byte {
	cmd := wire.Command{Code: wire.ReqPushReplyMessageToClient, Ext: &op.header, Body: op.msg.Body}
	return cmd.Append(dst, wire.Head{Opaque: opaque})
}

// Done implements remoting.Exchange: the client's answer.
func (op *replyOp) Done(f *wire.Frame, err error) {
	fault := ""
	switch {
	case err != nil:
		fault = "push reply message to " + op.to + " fail: " + err.Error()
	case f.Code != wire.RespSuccess:
		fault = "push reply message to " + op.to + " fail: it answered " + strconv.Itoa(int(f.Code)) + " " + string(f.Remark)
	}
	op.pushed(fault)
}

func (op *replyOp) pushed(fault string) {
	op.fault = fault
	op.stepDone()
}

// Stored implements store.Waiter. The client may have received the reply even if it could not be
// stored.
func (op *replyOp) Stored(res store.PutResult) {
	op.count(&res)
	if res.Status.Stored() {
		op.resp.OffsetMsgID = wire.AppendOffsetMsgID(nil, op.b.host, res.PhyOffset)
		op.resp.QueueOffset = res.QueueOffset
	} else {
		op.b.log.Warn("reply not stored", "client", op.to, "reason", op.reason(res))
	}
	op.stepDone()
}

// stepDone answers the request after both steps.
func (op *replyOp) stepDone() {
	if op.pending.Add(-1) > 0 {
		return
	}
	op.b.replies.Add(-1)
	op.code, op.remark = wire.RespSuccess, ""
	if op.fault != "" {
		op.code, op.remark = wire.RespSystemError, op.fault
	}
	op.replier.ReplyAppend(op)
}

// AppendResponse implements remoting.Responder.
func (op *replyOp) AppendResponse(dst []byte, h wire.Head) []byte {
	h.Code, h.Remark = op.code, op.remark
	e := wire.Begin(dst, h)
	op.resp.EncodeExt(&e)
	return e.Finish(nil)
}
