package proxy

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	maxBatch     = 32 // brokers pop no more
	maxInvisible = 12 * time.Hour
	pollMargin   = time.Second // of a call's deadline, left for the response
)

// reception is one ReceiveMessage call.
type reception struct {
	p          *Proxy
	s          *session
	req        *pb.ReceiveMessageRequest
	out        *connect.ServerStream[pb.ReceiveMessageResponse]
	sub        *subscription
	group      *wire.SubscriptionGroup
	invisible  time.Duration
	statusSent bool
	conn       string // the client's address
}

func (p *Proxy) receiveMessage(ctx context.Context, req *connect.Request[pb.ReceiveMessageRequest], out *connect.ServerStream[pb.ReceiveMessageResponse]) error {
	s, err := p.enter(ctx, req.Header(), req.Peer().Addr)
	r := reception{p: p, s: s, req: req.Msg, out: out, conn: req.Peer().Addr}
	if err == nil {
		defer s.leave()
		err = r.serve(ctx)
	}
	if r.statusSent {
		return err
	}
	return cmp.Or(r.sendStatus(cmp.Or(err, errNoMessage)), r.sendTimestamp())
}

// sendTimestamp sends the last part of a response.
func (r *reception) sendTimestamp() error {
	return r.out.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_DeliveryTimestamp{DeliveryTimestamp: timestamppb.Now()}})
}

func (r *reception) sendStatus(err error) error {
	r.statusSent = true
	return r.out.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Status{Status: r.p.status(err)}})
}

func (r *reception) serve(ctx context.Context) error {
	if !r.s.receptions.Enter() {
		return errNoMessage
	}
	defer r.s.receptions.Leave()
	r.s.share.add(pollCost)
	defer r.s.share.add(-pollCost)
	sent := r.response()
	r.s.leases.polled(sent)
	if err := r.prepare(ctx); err != nil {
		return err
	}
	all, err := r.pop(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(m popped) bool {
		if m.items != nil {
			r.unpack(ctx, &m)
		}
		return m.items != nil
	})
	if r.s.share.exhausted() { // by other polls, while this one has waited
		r.giveBack(context.WithoutCancel(ctx), all)
		return errQuota
	}
	cost := batchCost(all)
	r.s.share.add(cost)
	defer r.s.share.add(-cost)
	if r.req.AutoRenew {
		r.s.leases.addAll(all, sent)
	}
	if err = r.deliverAll(ctx, all); err != nil {
		r.giveBack(context.WithoutCancel(ctx), all) // clients drop a response that is incomplete
	}
	if !r.statusSent {
		return errNoMessage
	}
	return err
}

func (r *reception) response() *response {
	q := r.req.GetMessageQueue()
	sent := &response{source: source{r.req.GetGroup().GetName(), q.GetTopic().GetName(), q.GetBroker().GetName(), q.GetId()}, conn: r.conn}
	if id := r.req.GetAttemptId(); len(id) <= maxAttemptID {
		sent.attempt = id
	}
	return sent
}

// deliverAll writes and flushes the whole response, unless there is no message for the client.
func (r *reception) deliverAll(ctx context.Context, all []popped) error {
	for i := range all {
		if err := cmp.Or(ctx.Err(), r.s.life.Err()); err != nil {
			return err
		}
		if err := r.deliver(ctx, &all[i]); err != nil {
			return err
		}
	}
	if !r.statusSent {
		return nil
	}
	if err := r.sendTimestamp(); err != nil {
		return err
	}
	return http.NewResponseController(ctx.Value(writerKey{}).(http.ResponseWriter)).Flush()
}

func (r *reception) prepare(ctx context.Context) error {
	if r.invisible = r.req.InvisibleDuration.AsDuration(); r.req.AutoRenew {
		r.invisible = leaseTime
	}
	if r.p.likeApache() {
		if err := r.checkLikeApache(ctx); err != nil {
			return err
		}
	}
	switch {
	case r.invisible < time.Millisecond || r.invisible > maxInvisible:
		return failf(pb.Code_ILLEGAL_INVISIBLE_TIME, "the invisible time must be from 1ms to %v", maxInvisible)
	case r.req.LongPollingTimeout.AsDuration() < 0:
		return failf(pb.Code_ILLEGAL_POLLING_TIME, "the polling time must not be negative")
	case r.req.BatchSize <= 0:
		return failf(pb.Code_BAD_REQUEST, "the batch size must be at least 1")
	case r.s.leases.full():
		return failf(pb.Code_TOO_MANY_REQUESTS, "the client holds %d messages; acknowledge some first", maxLeases)
	case r.s.share.exhausted():
		return errQuota
	}
	m, err := r.s.join(r.req.GetGroup().GetName())
	if err != nil {
		return err
	}
	if r.sub, err = m.subscribe(ctx, r.req.GetMessageQueue().GetTopic().GetName(), r.req.FilterExpression); err != nil {
		return err
	}
	if r.p.likeApache() {
		r.group, err = r.groupOfSettings(ctx)
	} else {
		r.group, err = m.config(ctx, r.sub.Topic)
	}
	return err
}

func (r *reception) pollTime(ctx context.Context) time.Duration {
	poll := r.s.p.cfg.LongPoll
	if wanted := r.req.LongPollingTimeout; wanted != nil && !r.p.likeApache() {
		poll = min(poll, wanted.AsDuration())
	}
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		poll = min(poll, max(left-pollMargin, left/2, 0))
	}
	return poll
}

// pop continues if the client goes away. A POP cannot be cancelled, and its messages have to be given back.
func (r *reception) pop(ctx context.Context) ([]popped, error) {
	s, poll, broker := r.s, r.pollTime(ctx), r.req.MessageQueue.GetBroker().GetName()
	h := &wire.PopRequest{
		Group: []byte(r.req.Group.Name), Topic: []byte(r.sub.Topic), QueueID: wire.AnyQueue, MaxMsgs: min(r.req.BatchSize, maxBatch),
		InvisibleMillis: r.invisible.Milliseconds(), PollMillis: poll.Milliseconds(), InitMode: wire.PopFromMax,
		ExprType: []byte(r.sub.ExprType), Expr: []byte(r.sub.Expr), Order: r.group.ConsumeMessageOrderly,
		BornTime: time.Now().UnixMilli(), // with access control, Apache's brokers take 0 for a request that has expired
	}
	if h.Order && r.p.likeApache() {
		if r.p.cfg.Apache.Release.Has(release.ProxyAttemptIDs) {
			h.AttemptID = []byte(r.req.GetAttemptId())
		}
	} else if h.Order && r.req.AutoRenew { // simple consumers poll one queue at a time, so they read from any
		h.QueueID, h.AttemptID = r.req.MessageQueue.Id, []byte(r.req.GetAttemptId())
	}
	cmd, lite := &wire.Command{Code: wire.ReqPopMessage, Ext: h}, r.group.Attributes[wire.AttrLiteParent] != ""
	if lite {
		if err := s.checkLiteConn(ctx, r.sub.Topic, broker); err != nil {
			return nil, err
		}
		cmd = &wire.Command{Code: wire.ReqPopLiteMessage, Ext: &wire.PopLiteRequest{
			ClientID: s.key.id, Group: r.req.Group.Name, Topic: r.sub.Topic, MaxMsgs: h.MaxMsgs,
			InvisibleMillis: h.InvisibleMillis, PollMillis: h.PollMillis, BornTime: h.BornTime, AttemptID: r.req.GetAttemptId(),
		}}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), poll+s.rt.RequestTimeout())
	defer cancel()
	f, err := s.call(ctx, r.sub.Topic, broker, cmd)
	if foundNothing(err) || err != nil && s.life.Err() != nil {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	all, err := decodePopped(f, lite, receipt{
		group: r.req.Group.Name, topic: r.sub.Topic, expires: s.now() + h.InvisibleMillis, leased: r.req.AutoRenew, apache: r.p.likeApache(), pop: wire.PopHandle{Broker: broker},
	})
	if err != nil && len(all) > 0 {
		s.log.Error("cannot decode popped messages, they will be popped again", "topic", r.sub.Topic, "broker", broker, "err", err)
		err = nil
	}
	if h.Order && slices.ContainsFunc(all, func(m popped) bool { return m.items != nil }) {
		return nil, failf(pb.Code_UNSUPPORTED, "topic %s has packed batches (queue.type=BatchCQ), which a FIFO group cannot receive", r.sub.Topic)
	}
	return all, err
}

// unpack replaces a packed batch by single messages in the group's retry topic, from where they are
// popped next. A batch has only one receipt, and Apache's brokers never deliver it again.
func (r *reception) unpack(ctx context.Context, m *popped) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.s.rt.RequestTimeout()*time.Duration(len(m.items)+1))
	defer cancel()
	batch := &m.receipt
	var err error
	for i := 0; i < len(m.items) && err == nil; i++ {
		c := view.PoppedCopy{Record: &m.items[i], Group: batch.group, Topic: batch.topic, Broker: batch.pop.Broker, PopTime: batch.pop.PopTime, Attempts: int(m.record.ReconsumeTimes)}
		_, err = r.s.call(ctx, batch.topic, batch.pop.Broker, c.Retry())
	}
	if err == nil {
		err = r.s.ack(ctx, batch)
	}
	if err != nil {
		r.s.log.Error("cannot unpack a batch, and the broker may not deliver it again",
			"group", batch.group, "topic", batch.topic, "queue", batch.pop.QueueID, "offset", batch.pop.Offset, "err", err)
	}
}

func foundNothing(err error) bool {
	return refused(err, wire.RespPollingTimeout, wire.RespPullNotFound)
}

// deliver writes a message to the client, unless it is unwanted, unreadable or has had all its attempts.
func (r *reception) deliver(ctx context.Context, m *popped) error {
	if !r.sub.tags.Match(m.record.Properties.Text(wire.PropTags)) { // brokers only compare hashes
		r.discard(ctx, m, r.s.ack)
		return nil
	}
	dead := wire.IsDLQTopic(r.sub.Topic)
	if m.record.ReconsumeTimes >= maxAttempts(r.group) && !dead {
		r.discard(ctx, m, r.s.deadLetter)
		return nil
	}
	body, err := r.s.p.content(&m.record)
	if errors.Is(err, compress.ErrTooLarge) {
		oversized := &r.s.p.oversized
		if err := r.awaitSlot(ctx, m); err != nil {
			return err
		}
		defer func() { <-oversized.slot }()
		body, err = oversized.inflater.Inflate(m.record.Body, m.record.SysFlag)
	}
	switch {
	case err != nil && dead:
		r.s.log.Error("cannot read a dead letter, skipping it", "topic", r.sub.Topic, "id", m.record.Properties.Text(wire.PropUniqKey), "err", err)
		r.discard(ctx, m, r.s.ack)
	case err != nil:
		r.s.log.Error("cannot read a message, sending it to the dead-letter topic", "topic", r.sub.Topic, "id", m.record.Properties.Text(wire.PropUniqKey), "err", err)
		r.discard(ctx, m, r.s.deadLetter)
	default:
		msg := r.p.labelBody(toMessage(&m.record, body, r.req.MessageQueue.Topic), &m.record)
		r.warnIfUnordered(msg)
		msg.SystemProperties.ReceiptHandle, msg.SystemProperties.InvisibleDuration = &m.handle, durationpb.New(r.invisible)
		return r.send(msg)
	}
	return nil
}

var errSlotBusy = errors.New("another client is receiving a message of more than 4 MiB; try again")

// awaitSlot takes the slot for oversized messages, which need hundreds of megabytes until they are written. It waits
// for half of the remaining invisible time. The messages can then still be given back without losing an attempt.
func (r *reception) awaitSlot(ctx context.Context, m *popped) error {
	slot := r.s.p.oversized.slot
	select {
	case slot <- struct{}{}:
		return nil
	default:
	}
	limit := time.NewTimer(time.Duration(m.receipt.expires-r.s.now()) * time.Millisecond / 2)
	defer limit.Stop()
	select {
	case slot <- struct{}{}:
		return nil
	case <-limit.C:
		return errSlotBusy
	case <-ctx.Done():
		return ctx.Err()
	case <-r.s.life.Done():
		return r.s.life.Err()
	}
}

// warnIfUnordered logs the first FIFO message of a subscription whose group does not keep the order.
func (r *reception) warnIfUnordered(msg *pb.Message) {
	if r.group.ConsumeMessageOrderly || msg.SystemProperties.GetMessageGroup() == "" || wire.IsDLQTopic(r.sub.Topic) {
		return
	}
	if !r.sub.warnedOfOrder.Swap(true) {
		r.s.log.Warn("FIFO messages may arrive out of order; to keep it, run rmq group update GROUP --ordered and restart the consumers",
			"group", r.req.Group.Name, "topic", r.sub.Topic)
	}
}

func (r *reception) send(msg *pb.Message) error {
	if !r.statusSent {
		if err := r.sendStatus(nil); err != nil {
			return err
		}
	}
	return r.out.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Message{Message: msg}})
}

func (r *reception) discard(ctx context.Context, m *popped, how func(context.Context, *receipt) error) {
	if err := how(ctx, r.withdraw(m)); err != nil {
		r.s.log.Warn("cannot discard a message, it will be popped again", "group", m.receipt.group, "topic", m.receipt.topic, "err", err)
	}
}

// withdraw returns the latest receipt of a message that the client will not get.
func (r *reception) withdraw(m *popped) *receipt {
	if l := r.s.leases.take(m.handle); l != nil {
		m.receipt = l.receipt
	}
	m.handle = ""
	return &m.receipt
}

func (r *reception) giveBack(ctx context.Context, all []popped) {
	var receipts []*receipt
	for i := range all {
		if m := &all[i]; m.handle != "" {
			receipts = append(receipts, r.withdraw(m))
		}
	}
	if len(receipts) > 0 { // Apache's brokers take a change in the millisecond of the POP for an acknowledgement
		clock.Sleep(ctx, clock.Real(), 2*time.Millisecond)
	}
	r.s.release(ctx, receipts)
}
