package proxy

import (
	"cmp"
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// maxEntries limits the messages or handles in one call.
const maxEntries = 4096

func (s *session) sendMessage(ctx context.Context, req *pb.SendMessageRequest, resp *pb.SendMessageResponse) error {
	if n := len(req.Messages); n == 0 || n > maxEntries {
		return failf(pb.Code_MESSAGE_CORRUPTED, "a call must have 1 to %d messages", maxEntries)
	}
	if s.p.likeApache() {
		return s.sendLikeApache(ctx, req.Messages, resp)
	}
	decompressed, err := s.decompress(req.Messages)
	defer s.share.add(-decompressed)
	if err != nil {
		return err
	}
	topic := req.Messages[0].GetTopic().GetName()
	all, err := s.prepare(ctx, topic, req.Messages)
	if err != nil {
		return err
	}
	size := 1
	if batchable(all) {
		size = len(all)
	}
	results := make([]error, 0, 1)
	for batch := range slices.Chunk(all, size) {
		var at placement
		if err == nil { // later messages must not overtake one that has failed
			at, err = s.store(ctx, topic, batch)
		}
		results = append(results, err)
		for i, o := range batch {
			resp.Entries = append(resp.Entries, &pb.SendResultEntry{
				Status: statusOf(err), MessageId: o.system.MessageId, Offset: at.offset + int64(i), TransactionId: at.transaction, RecallHandle: at.recall,
			})
		}
	}
	return overall(results)
}

// prepare checks and converts all messages of a call.
func (s *session) prepare(ctx context.Context, topic string, messages []*pb.Message) ([]outgoing, error) {
	if err := checkTopic(topic); err != nil {
		return nil, err
	}
	if s.p.cfg.ValidateTypes { // only a topic that exists can be asked for its type
		if _, err := s.routeOrCreate(ctx, topic); err != nil {
			return nil, err
		}
	}
	want, err := s.requiredType(ctx, topic)
	if err != nil {
		return nil, err
	}
	all, size := make([]outgoing, len(messages)), 0
	for i, m := range messages {
		all[i], err = newOutgoing(m, m.GetSystemProperties().GetBodyEncoding() == pb.Encoding_GZIP)
		switch size += len(all[i].body); {
		case err != nil:
			return nil, err
		case m.GetTopic().GetName() != topic:
			return nil, failf(pb.Code_MESSAGE_CORRUPTED, "all messages of a call must have the same topic")
		case size > maxBody:
			return nil, failf(pb.Code_MESSAGE_BODY_TOO_LARGE, "the bodies together have more than %d bytes", maxBody)
		case want != anyType && all[i].kind != want:
			return nil, failf(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, "topic %s accepts %v messages, not %v", topic, want, all[i].kind)
		}
	}
	return all, nil
}

// batchable reports whether messages keep their meaning in a batch.
func batchable(all []outgoing) bool {
	return !slices.ContainsFunc(all, func(o outgoing) bool {
		return o.sysFlag != 0 || o.kind == pb.MessageType_DELAY || o.system.Priority != nil || o.kind == pb.MessageType_LITE || o.system.GetMessageGroup() != all[0].system.GetMessageGroup()
	})
}

// placement says where a message is stored.
type placement struct {
	offset              int64
	transaction, recall string
}

func (s *session) store(ctx context.Context, topic string, batch []outgoing) (at placement, err error) {
	first := &batch[0]
	q, err := s.chooseQueue(ctx, topic, cmp.Or(first.system.GetMessageGroup(), first.system.GetLiteTopic()))
	if err != nil {
		return at, err
	}
	if st := s.stream.Load(); st != nil && first.kind == pb.MessageType_TRANSACTION && !s.p.likeApache() {
		if err := st.publish(ctx, topic); err != nil {
			return at, err
		}
	}
	var check masterCheck
	if first.kind == pb.MessageType_DELAY {
		check = s.requireTimers
	}
	f, err := s.callChecked(ctx, topic, q.Broker, s.sendCommand(q, batch), check)
	if first.kind == pb.MessageType_DELAY && refused(err, wire.RespMessageIllegal) {
		return at, failf(pb.Code_ILLEGAL_DELIVERY_TIME, "%v", err)
	}
	if err != nil {
		return at, err
	}
	var h wire.SendResponse
	if err := h.DecodeExt(f); err != nil {
		return at, err
	}
	at = placement{offset: h.QueueOffset, recall: string(h.RecallHandle)}
	if first.kind == pb.MessageType_TRANSACTION {
		id := transactionID{broker: q.Broker, queueOffset: h.QueueOffset}
		_, id.logOffset, err = wire.ParseOffsetMsgID(h.OffsetMsgID)
		at.transaction = id.encode()
	}
	return at, err
}

// requireTimers is the [masterCheck] of a delayed message.
func (s *session) requireTimers(ctx context.Context, addr string) error {
	server, err := s.rt.ReleaseAt(ctx, addr)
	if err != nil {
		return err
	}
	if !server.Has(release.Timers) {
		return failf(pb.Code_NOT_IMPLEMENTED, "delayed messages need a broker of %s or later, and the version of the broker at %s is %s", release.Timers.Since(), addr, server)
	}
	return nil
}

func (s *session) sendCommand(q client.Queue, batch []outgoing) *wire.Command {
	first, topic := &batch[0], []byte(q.Topic)
	h := &wire.SendRequest{
		Group: topic, Topic: topic, DefaultTopic: []byte(wire.TopicDefault), DefaultTopicQueues: autoQueues,
		QueueID: q.ID, SysFlag: first.sysFlag, BornTime: first.system.BornTimestamp.AsTime().UnixMilli(), Properties: first.properties,
	}
	if h.BornTime <= 0 || first.kind == pb.MessageType_TRANSACTION { // brokers time their checks by it
		h.BornTime = s.now()
	}
	if len(batch) == 1 {
		return &wire.Command{Code: wire.ReqSendMessageV2, Ext: h, Body: first.body}
	}
	var body []byte
	for _, o := range batch {
		body = wire.AppendBatchItem(body, 0, o.body, o.properties)
	}
	h.Batch, h.Properties = true, wire.AppendProperty(nil, wire.PropWait, "true")
	return &wire.Command{Code: wire.ReqSendBatchMessage, Ext: h, Body: body}
}

// chooseQueue returns the queue of a message group or lite topic, or else the next one whose broker responds.
func (s *session) chooseQueue(ctx context.Context, topic, group string) (q client.Queue, err error) {
	route, err := s.routeOrCreate(ctx, topic)
	if err == nil && len(route.Publish) == 0 {
		route, err = s.rt.AwaitMaster(ctx, route)
	}
	if err != nil {
		return q, err
	}
	if len(route.Publish) == 0 {
		return q, failf(pb.Code_FORBIDDEN, "topic %s has no writable queue", topic)
	}
	if group != "" {
		queues := route.Keyed
		if s.p.likeApache() { // which moves the keys of a broker that is down
			queues = keyedQueues(route)
		}
		return queues[wire.JumpIndex(group, len(queues))], nil
	}
	for range route.Publish {
		q = route.Publish[s.nextQueue.Add(1)%uint32(len(route.Publish))]
		if addr := route.MasterOf(q.Broker); !s.rt.Down(addr) && s.rt.RetryAt(addr).IsZero() {
			break
		}
	}
	return q, nil
}

func (s *session) recallMessage(ctx context.Context, req *pb.RecallMessageRequest, resp *pb.RecallMessageResponse) error {
	topic := req.GetTopic().GetName()
	if err := checkTopic(topic); err != nil {
		return err
	}
	if s.p.likeApache() {
		if err := s.p.cfg.Apache.checkType(ctx, topic, pb.MessageType_DELAY); err != nil {
			return err
		}
	}
	handle, err := wire.ParseRecallHandle(req.RecallHandle)
	if err != nil {
		return failf(pb.Code_BAD_REQUEST, "%v", err)
	}
	f, err := s.call(ctx, topic, handle.Broker, &wire.Command{Code: wire.ReqRecallMessage, Ext: &wire.RecallRequest{
		Group: topic, Topic: topic, Handle: req.RecallHandle, BrokerName: handle.Broker,
	}})
	if err != nil {
		return err
	}
	var h wire.RecallResponse
	err = h.DecodeExt(f)
	resp.MessageId = validText(h.MsgID)
	return err
}
