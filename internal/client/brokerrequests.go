package client

import (
	"context"
	"errors"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// serve handles the requests that brokers send over the client's connections:
//
//	 39  CHECK_TRANSACTION_STATE         one-way; to a producer
//	 40  NOTIFY_CONSUMER_IDS_CHANGED     one-way
//	220  RESET_CONSUMER_CLIENT_OFFSET    one-way
//	221  GET_CONSUMER_STATUS_FROM_CLIENT
//	307  GET_CONSUMER_RUNNING_INFO
//	309  CONSUME_MESSAGE_DIRECTLY
//	326  PUSH_REPLY_MESSAGE_TO_CLIENT    to the requester
//	200073  NOTIFY_UNSUBSCRIBE_LITE      one-way
//
// The response to any other code is REQUEST_CODE_NOT_SUPPORTED (3). serve runs on the
// connection's reader, so requests that may take long are handled on a goroutine.
func (r *Runtime) serve(q *remoting.Request) {
	var err error
	switch f := q.Frame(); f.Code {
	case wire.ReqCheckTransactionState:
		r.serveCheck(q)
	case wire.ReqNotifyConsumerIdsChanged:
		err = r.serveIDsChanged(q)
	case wire.ReqResetConsumerClientOffset:
		err = r.serveReset(q)
	case wire.ReqGetConsumerStatusFromClient:
		err = r.serveStatus(q)
	case wire.ReqGetConsumerRunningInfo:
		err = r.serveRunningInfo(q)
	case wire.ReqConsumeMessageDirectly:
		err = r.serveConsume(q)
	case wire.ReqPushReplyMessageToClient:
		err = r.serveReply(q)
	case wire.ReqNotifyUnsubscribeLite:
		err = r.serveLiteLoss(q)
	default:
		q.Reply(wire.RespRequestCodeNotSupported, " request type "+strconv.Itoa(int(f.Code))+" not supported", nil, nil)
	}
	if err != nil {
		r.cfg.Logger.Warn("request from a broker refused", "addr", q.Conn().Remote(), "op", opName(q.Frame().Code), "err", err)
		q.Reply(wire.RespSystemError, err.Error(), nil, nil)
	}
}

func (r *Runtime) serveCheck(q *remoting.Request) {
	f := q.Frame()
	if p := r.members.producer(producerGroupOf(f)); p != nil && p.CheckTransaction != nil {
		addr := q.Conn().Dialed() // only that proxy can pass the answer on
		if !r.IsLink(addr) {
			addr = q.Conn().Remote()
		}
		p.CheckTransaction(addr, f.Clone())
	}
	q.Drop() // the answer is END_TRANSACTION, not a response
}

// producerGroupOf returns the producer group of the half message in the body.
func producerGroupOf(f *wire.Frame) string {
	var rec wire.Record
	if _, err := wire.DecodeRecord(f.Body, &rec); err != nil {
		return ""
	}
	g, _ := rec.Properties.Lookup(wire.PropProducerGroup)
	return string(g)
}

func (r *Runtime) serveIDsChanged(q *remoting.Request) error {
	var h wire.GroupRequest
	if err := h.DecodeExt(q.Frame()); err != nil {
		return err
	}
	if c := r.members.consumer(h.Group); c != nil {
		c.IDsChanged()
	}
	q.Reply(wire.RespSuccess, "", nil, nil)
	return nil
}

func (r *Runtime) serveReset(q *remoting.Request) error {
	var h wire.ResetOffsetRequest
	if err := h.DecodeExt(q.Frame()); err != nil {
		return err
	}
	table, err := wire.DecodeOffsetTable(q.Frame().Body)
	if err != nil {
		return err
	}
	if c := r.members.consumer(h.Group); c != nil {
		r.group.Go(func(ctx context.Context) { c.ResetOffsets(ctx, h.Topic, table.Offsets) })
	}
	q.Reply(wire.RespSuccess, "", nil, nil)
	return nil
}

func (r *Runtime) serveStatus(q *remoting.Request) error {
	var h wire.ConsumerStatusRequest
	if err := h.DecodeExt(q.Frame()); err != nil {
		return err
	}
	r.answer(q, h.Group, func(_ context.Context, c Consumer) ([]byte, error) {
		st := wire.ConsumerStatus{Queues: c.Offsets(h.Topic)}
		return st.AppendJSON(nil), nil
	})
	return nil
}

func (r *Runtime) serveRunningInfo(q *remoting.Request) error {
	var h wire.RunningInfoRequest
	if err := h.DecodeExt(q.Frame()); err != nil {
		return err
	}
	r.answer(q, h.Group, func(ctx context.Context, c Consumer) ([]byte, error) { return c.RunningInfo(ctx, h.JStack) })
	return nil
}

func (r *Runtime) serveConsume(q *remoting.Request) error {
	var h wire.ConsumeDirectlyRequest
	if err := h.DecodeExt(q.Frame()); err != nil {
		return err
	}
	record := append([]byte(nil), q.Frame().Body...)
	r.answer(q, h.Group, func(ctx context.Context, c Consumer) ([]byte, error) {
		if !h.Skip {
			return c.ConsumeDirectly(ctx, h.BrokerName, record)
		}
		s, ok := c.(Skipper)
		if !ok {
			return nil, errors.New("a consumer without handlers cannot skip a message")
		}
		done := wire.ConsumeDirectlyResult{Result: wire.ResultSuccess, Remark: wire.RemarkSkipped}
		return done.AppendJSON(nil), s.Skip(ctx, h.MsgID, h.SkipOffset)
	})
	return nil
}

// answer calls f for the group's consumer on a goroutine and responds with the body that f
// returns.
func (r *Runtime) answer(q *remoting.Request, group string, f func(ctx context.Context, c Consumer) ([]byte, error)) {
	c := r.members.consumer(group)
	if c == nil {
		q.Reply(wire.RespSystemError, "the consumer group "+group+" has no member in this client", nil, nil)
		return
	}
	reply := q.Replier()
	started := r.group.Go(func(ctx context.Context) {
		body, err := f(ctx, c)
		if err != nil {
			reply.Reply(wire.RespSystemError, errtext.Redact(err.Error()), nil, nil)
			return
		}
		reply.Reply(wire.RespSuccess, "", nil, body)
	})
	if !started {
		reply.Reply(wire.RespSystemError, "the client is closing", nil, nil)
	}
}
