package link

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// send stores the messages of a request. The caller knows which may share one.
func (l *link) send(ctx context.Context, f *wire.Frame) (wire.Command, error) {
	var h wire.SendRequest
	if err := h.DecodeExt(f); err != nil {
		return wire.Command{}, err
	}
	messages, err := l.messagesOf(&h, f.Body)
	if err == nil && h.SysFlag&wire.SysTranPrepared != 0 {
		err = l.requireChecks(ctx, string(h.Topic))
	}
	if err == nil && len(messages) > 1 {
		err = l.requireBatches(ctx)
	}
	if err != nil {
		return wire.Command{}, err
	}
	resp, err := call(ctx, l, l.methods.send, l.cfg.ClientID, &pb.SendMessageRequest{Messages: messages})
	if resp == nil || len(resp.Msg.Entries) == 0 {
		return wire.Command{}, cmp.Or(err, errors.New("the proxy has answered without a result"))
	}
	// Apache's proxy has one entry for a batch, and others have one for each message. The worst counts.
	err = nil
	for _, e := range resp.Msg.Entries {
		if r, ok := errors.AsType[*refused](l.refusal("SendMessage", e.GetStatus())); ok {
			if err = r; !stored(r.code) {
				return wire.Command{}, err
			}
		}
	}
	first := resp.Msg.Entries[0]
	if len(messages) > len(resp.Msg.Entries) && !strings.Contains(first.GetMessageId(), ",") { // a packed batch has one id
		if _, known := l.packed.Swap(string(h.Topic), nil); !known {
			l.cfg.Logger.Warn("the topic has queue.type=BatchCQ and packs the messages of a request, which the official gRPC clients cannot read; "+
				"use producer.WithAutoBatch(false) and no SendBatch", "topic", string(h.Topic))
		}
	}
	return wire.Command{Ext: &wire.SendResponse{
		QueueID: wire.AnyQueue, QueueOffset: first.GetOffset(), TraceOn: true,
		TransactionID: []byte(first.GetTransactionId()), RecallHandle: []byte(first.GetRecallHandle()),
	}}, err
}

// requireBatches refuses a batch, which the client then divides, unless the proxy has a method of 5.5. Older brokers
// write the id, tag, keys and properties of the first message of a call over those of the others.
func (l *link) requireBatches(ctx context.Context) error {
	if l.batches.Load() == nil {
		resp, err := call(ctx, l, l.methods.lite, l.cfg.ClientID, new(pb.SyncLiteSubscriptionRequest))
		if _, answered := errors.AsType[*refused](err); resp != nil || answered {
			l.batches.Store(new(resp != nil))
		}
	}
	if may := l.batches.Load(); may == nil || !*may {
		return l.unsupported("messages cannot share a call before RocketMQ 5.5")
	}
	return nil
}

func (l *link) messagesOf(h *wire.SendRequest, body []byte) (all []*pb.Message, _ error) {
	topic := l.resource(string(h.Topic))
	if !h.Batch {
		m, err := l.toMessage(h, topic, wire.BatchItem{Flag: h.Flag, Body: body, Properties: h.Properties})
		return []*pb.Message{m}, err
	}
	for items := wire.Batch(body); ; {
		item, ok, err := items.Next()
		if !ok {
			return all, err
		}
		m, err := l.toMessage(h, topic, item)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
}

func (l *link) endTransaction(ctx context.Context, f *wire.Frame) error {
	var h wire.EndTransactionRequest
	if err := h.DecodeExt(f); err != nil {
		return err
	}
	req := &pb.EndTransactionRequest{Topic: l.resource(h.Topic), MessageId: h.MsgID, TransactionId: h.TransactionID, Source: pb.TransactionSource_SOURCE_CLIENT}
	id := l.cfg.ClientID
	if h.FromCheck {
		id = cmp.Or(l.producerID(h.Group), id) // a balancer may choose the proxy by it, and only one knows of the check
		req.Source = pb.TransactionSource_SOURCE_SERVER_CHECK
	}
	switch h.CommitOrRollback {
	case wire.SysTranCommit:
		req.Resolution = pb.TransactionResolution_COMMIT
	case wire.SysTranRollback:
		req.Resolution = pb.TransactionResolution_ROLLBACK
	default:
		return nil // the broker asks again in any case
	}
	_, err := call(ctx, l, l.methods.end, id, req)
	return err
}

// passCheck gives the client a check, as a broker would. A proxy sends it to any producer of the topic, and a
// checker would take another service's transaction for one that has failed. So only the group that is named in the
// message gets it. If nobody answers, the broker asks again.
func (l *link) passCheck(cmd *pb.RecoverOrphanedTransactionCommand) {
	m := cmd.GetMessage()
	group, id := m.GetUserProperties()[wire.PropTransactionGroup], m.GetSystemProperties().GetMessageId()
	topic := m.GetTopic().GetName()
	if ns := m.GetTopic().GetResourceNamespace(); ns != "" && ns != l.cfg.Namespace { // Apache's proxy takes a name apart at a %
		topic = ns + "%" + topic
	}
	r := toRecord(m, topic)
	r.Properties = wire.AppendProperty(r.Properties, wire.PropProducerGroup, group)
	if len(r.Properties) > wire.MaxProperties || len(topic) > wire.MaxTopicV2 {
		l.cfg.Logger.Warn("ignoring a check about a message that no broker can have stored", "id", id)
		return
	}
	if l.producerID(group) == "" {
		l.cfg.Logger.Warn("ignoring a check about a transaction of another producer group; over gRPC, each group needs a topic of its own",
			"topic", topic, "id", id, "producerGroup", group)
		return
	}
	l.notify(wire.Command{
		Code: wire.ReqCheckTransactionState, Ext: &wire.CheckTransactionRequest{MsgID: id, TransactionID: cmd.TransactionId},
		Body: wire.AppendRecord(nil, &r),
	})
}

func (l *link) recall(ctx context.Context, f *wire.Frame) (wire.Command, error) {
	var h wire.RecallRequest
	if err := h.DecodeExt(f); err != nil {
		return wire.Command{}, err
	}
	resp, err := call(ctx, l, l.methods.recall, l.cfg.ClientID, &pb.RecallMessageRequest{Topic: l.resource(h.Topic), RecallHandle: h.Handle})
	if err != nil {
		return wire.Command{}, err
	}
	return wire.Command{Ext: &wire.RecallResponse{MsgID: resp.Msg.MessageId}}, nil
}
