package broker

import (
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Recalling a delayed message: RECALL_MESSAGE (370).
//
// Fields read: all of wire.RecallRequest but bname. A recall stores a timer message in the slot of
// the recalled one, which is dropped when the slot is due. So the answer does not say whether the
// message existed. A message with a delay level cannot be recalled, nor one whose slot has begun;
// that is up to a second before it is due.
//
// Answers: 0 with the message's id; 1 malformed header, store failure; 14 too early
// (startAcceptSendRequestTimeStamp), or not the master; 16 recallMessageEnable=false, which is
// Apache's default; 17 no such topic; 604 the handle is malformed or for another topic or broker, or
// the time has passed or is too far ahead. All carry MSG_REGION.
//
// A recall survives a restart and a change of the master, with one exception: the delay exceeds timerRollWindowSlot,
// and the broker is down from the time to store the message again until it is due.

const recallTag = "_RECALL_TAG_"

func (b *Broker) handleRecall(r *remoting.Request) {
	refuse := func(code int32, why string) { r.Reply(code, "recall failed, "+why, regionField{b.region}, nil) }
	var h wire.RecallRequest
	if err := h.DecodeExt(r.Frame()); err != nil {
		refuse(wire.RespSystemError, err.Error())
		return
	}
	now := b.clock.Now()
	switch {
	case !b.current().Recall:
		refuse(wire.RespNoPermission, "operation is forbidden; set recallMessageEnable=true in broker.conf")
		return
	case !b.cfg.AcceptSendFrom.IsZero() && now.Before(b.cfg.AcceptSendFrom):
		refuse(wire.RespServiceNotAvailable, "broker service not available")
		return
	case b.topics.Lookup(h.Topic) == nil:
		refuse(wire.RespTopicNotExist, "the topic["+h.Topic+"] not exist")
		return
	}
	handle, err := wire.ParseRecallHandle(h.Handle)
	left := handle.DeliverTime - now.UnixMilli()
	switch {
	case err != nil:
		refuse(wire.RespIllegalOperation, err.Error())
		return
	case strings.ContainsRune(handle.MessageID+h.Group, propEnd): // it would add properties, and could name another topic
		refuse(wire.RespIllegalOperation, "the message id or the group has a control character")
		return
	case handle.Topic != h.Topic:
		refuse(wire.RespIllegalOperation, "topic not match")
		return
	case handle.Broker != b.cfg.Name:
		refuse(wire.RespIllegalOperation, "broker service not available")
		return
	case left <= 0 || left >= b.cfg.TimerMaxDelay.Milliseconds():
		refuse(wire.RespIllegalOperation, "timestamp invalid")
		return
	}
	b.recall(r, &h, &handle)
}

// recall stores the message that recalls another one.
func (b *Broker) recall(r *remoting.Request, h *wire.RecallRequest, handle *wire.RecallHandle) {
	at := strconv.FormatInt(handle.DeliverTime, 10)
	var p []byte
	p = wire.AppendProperty(p, wire.PropTags, recallTag)
	p = wire.AppendProperty(p, wire.PropTimerDelUniqKey, handle.Topic+"+"+handle.MessageID)
	p = wire.AppendProperty(p, wire.PropUniqKey, handle.MessageID)
	p = wire.AppendProperty(p, wire.PropTimerDeliverMs, at)
	p = wire.AppendProperty(p, wire.PropProducerGroup, h.Group)
	m := store.Message{
		Topic: []byte(handle.Topic), Body: []byte("0"), BornTime: b.clock.Now().UnixMilli(), BornHost: b.bornHost(r.Conn()), Properties: p,
	}
	t := delay.Time{Recall: true}
	t.Set(wire.PropTimerDeliverMs, []byte(at))
	_, slot, code, _ := b.timers.Park(nil, &m, &t)
	op := &recallOp{b: b, id: handle.MessageID, replier: r.Replier()}
	if code != 0 || slot == 0 {
		op.Stored(store.PutResult{Status: store.MessageIllegal})
		return
	}
	if res, later := b.store.Put(&m, op); !later {
		op.Stored(res)
	}
}

// recallOp is a recall that is being stored.
type recallOp struct {
	b       *Broker
	id      string
	replier remoting.Replier
}

var _ store.Waiter = (*recallOp)(nil)

// Stored implements store.Waiter. It answers.
func (op *recallOp) Stored(res store.PutResult) {
	if !res.Status.Stored() {
		op.replier.Reply(wire.RespSystemError, "recall failed, execute error", regionField{op.b.region}, nil)
		return
	}
	op.replier.Reply(wire.RespSuccess, "", &wire.RecallResponse{MsgID: op.id, Region: string(op.b.region)}, nil)
}

// regionField is a response header with only MSG_REGION.
type regionField struct{ region []byte }

// EncodeExt implements wire.ExtEncoder.
func (x regionField) EncodeExt(e *wire.Encoder) { e.Bytes("MSG_REGION", x.region) }
