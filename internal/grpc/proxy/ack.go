package proxy

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func (s *session) ackMessage(ctx context.Context, req *pb.AckMessageRequest, resp *pb.AckMessageResponse) error {
	if n := len(req.Entries); n == 0 || n > maxEntries {
		return failf(pb.Code_BAD_REQUEST, "a call must have 1 to %d entries", maxEntries)
	}
	results := each(ctx, req.Entries, func(ctx context.Context, e *pb.AckMessageEntry) error {
		return s.settle(ctx, req.Group.GetName(), req.Topic.GetName(), e.GetLiteTopic(), e.ReceiptHandle, s.ack)
	})
	for i, e := range req.Entries {
		resp.Entries = append(resp.Entries, &pb.AckMessageResultEntry{MessageId: e.MessageId, ReceiptHandle: e.ReceiptHandle, Status: statusOf(results[i])})
	}
	return overall(results)
}

func (s *session) changeInvisible(ctx context.Context, req *pb.ChangeInvisibleDurationRequest, resp *pb.ChangeInvisibleDurationResponse) error {
	resp.ReceiptHandle = req.ReceiptHandle // clients may adopt it even after a failure
	d := req.InvisibleDuration.AsDuration()
	if d < 0 || d > maxInvisible {
		return failf(pb.Code_ILLEGAL_INVISIBLE_TIME, "the invisible time must be from 0 to %v", maxInvisible)
	}
	return s.settle(ctx, req.Group.GetName(), req.Topic.GetName(), req.GetLiteTopic(), req.ReceiptHandle, func(ctx context.Context, r *receipt) error {
		old := *r
		if err := s.hide(ctx, r, d, req.GetSuspend()); err != nil {
			return err
		}
		if !old.leased && !old.apache && old.pop.PopTime != r.pop.PopTime { // the handle of a FIFO message stays valid
			s.leases.replace(old.encode(), old.expires)
		}
		r.leased = false
		resp.ReceiptHandle = r.encode()
		return nil
	})
}

func (s *session) forward(ctx context.Context, req *pb.ForwardMessageToDeadLetterQueueRequest, _ *pb.ForwardMessageToDeadLetterQueueResponse) error {
	return s.settle(ctx, req.Group.GetName(), req.Topic.GetName(), req.GetLiteTopic(), req.ReceiptHandle, s.deadLetter)
}

// settle calls f with the latest receipt for a client's handle, and ends its renewal. Push consumers repeat
// their call until it succeeds or the handle is invalid, so permanent failures must return INVALID_RECEIPT_HANDLE.
//
// That is also the status if a push consumer's handle is from before a restart or was used already, and if
// ChangeInvisibleDuration has replaced that of a simple consumer. For the latter, a proxy that did not make the
// change, or has restarted since, returns OK without an effect.
func (s *session) settle(ctx context.Context, group, topic, lite, handle string, f func(context.Context, *receipt) error) error {
	parse := parseReceipt
	madeByClient := lite != "" && !strings.Contains(handle, ":") // as to set the start of a lite topic
	if s.p.likeApache() || madeByClient {
		parse = parseApacheReceipt
	}
	r, err := parse(group, topic, handle)
	if err := cmp.Or(checkTopic(topic), checkGroup(group), err); err != nil {
		return err
	}
	r.lite = lite
	l := s.leases.take(handle)
	if l != nil {
		r = l.receipt
		s.leases.arrived(l.sent)
	} else if s.leases.isReplaced(handle) {
		return failf(pb.Code_INVALID_RECEIPT_HANDLE, "the receipt handle was replaced; use the one that ChangeInvisibleDuration has returned")
	}
	orphaned := l == nil && r.leased // f only has an effect if the lease was never renewed or given back
	if s.now() > r.expires {
		return failf(pb.Code_INVALID_RECEIPT_HANDLE, "the receipt handle has expired; the message will be delivered again")
	}
	err = f(ctx, &r)
	if errors.Is(err, client.ErrTopicNotFound) || refused(err, wire.RespNoMessage, wire.RespMessageIllegal, wire.RespTopicNotExist) {
		return failf(pb.Code_INVALID_RECEIPT_HANDLE, "%v", err)
	}
	if err != nil && l != nil {
		s.leases.restore(handle, l)
	}
	if err == nil && orphaned {
		return failf(pb.Code_INVALID_RECEIPT_HANDLE, "the receipt handle was used before, or the server has restarted; the message may be delivered again")
	}
	return err
}

func (s *session) ack(ctx context.Context, r *receipt) error {
	_, err := s.call(ctx, r.topic, r.pop.Broker, &wire.Command{Code: wire.ReqAckMessage, Ext: r.request()})
	return err
}

// hide sets the invisible time of a message, and updates r. With suspend, the delivery is not an attempt.
func (s *session) hide(ctx context.Context, r *receipt, d time.Duration, suspend bool) error {
	req := r.request()
	req.InvisibleMillis, req.Suspend = max(d.Milliseconds(), 1), suspend
	f, err := s.call(ctx, r.topic, r.pop.Broker, &wire.Command{Code: wire.ReqChangeMessageInvisibletime, Ext: req})
	if err != nil {
		return err
	}
	var h wire.ChangeInvisibleResponse
	if err := h.DecodeExt(f); err != nil {
		return err
	}
	r.pop.Start, r.pop.PopTime, r.pop.InvisibleMillis, r.pop.ReviveQueue = r.pop.Offset, h.PopTime, h.InvisibleMillis, h.ReviveQueue
	r.expires = s.now() + req.InvisibleMillis
	return nil
}

func (s *session) deadLetter(ctx context.Context, r *receipt) error {
	_, err := s.call(ctx, r.topic, r.pop.Broker, &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: r.logOffset, Group: r.group, DelayLevel: -1, PopTime: r.pop.PopTime, OriginTopic: wire.PopTopic(r.pop.Retry, r.group, r.topic),
	}})
	if err != nil {
		return err
	}
	return s.ack(ctx, r)
}
