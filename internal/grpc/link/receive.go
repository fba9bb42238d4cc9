package link

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// briefPoll is asked for if the answer is wanted soon. Apache's proxy raises it to its minimum.
	briefPoll = time.Millisecond
	// busyLine is more than the bytes that heartbeats and empty polls bring during a timeout.
	busyLine = 8 << 10
	// maxAcks limits the entries of a call.
	maxAcks = 1024
)

// Receive implements [client.Link].
func (l *link) Receive(ctx context.Context, s client.Session, p client.Poll) (got []client.Received, err error) {
	for again := true; ; again = false {
		if _, err := l.Join(ctx, s, p.Subscription); err != nil {
			return nil, err
		}
		got, err = l.poll(ctx, s, &p)
		switch {
		case !again:
			return got, err
		case lacksSettings(err):
			l.lost(s.Name)
		case p.Brief && hasStatus(err, pb.Code_ILLEGAL_POLLING_TIME):
			p.Brief = false
		default:
			return got, err
		}
	}
}

// lacksSettings reports whether a poll has failed because the proxy does not know its session.
func lacksSettings(err error) bool {
	return hasStatus(err, pb.Code_UNRECOGNIZED_CLIENT_TYPE) ||
		hasStatus(err, pb.Code_INTERNAL_SERVER_ERROR) && strings.Contains(err.Error(), "NullPointerException")
}

func (l *link) poll(ctx context.Context, s client.Session, p *client.Poll) (got []client.Received, err error) {
	req := connect.NewRequest(&pb.ReceiveMessageRequest{
		Group:            l.resource(s.Group),
		MessageQueue:     &pb.MessageQueue{Topic: l.resource(p.Topic), Id: wire.AnyQueue, Permission: pb.Permission_READ, Broker: &pb.Broker{Name: p.Broker, Endpoints: l.endpoints()}},
		FilterExpression: filterOf(p.Subscription), BatchSize: int32(p.Limit),
		InvisibleDuration: durationpb.New(p.Invisible), LongPollingTimeout: durationpb.New(client.PollTime),
	})
	if p.Brief {
		req.Msg.LongPollingTimeout = durationpb.New(briefPoll)
	}
	if p.Attempt != "" {
		req.Msg.AttemptId = &p.Attempt
	}
	l.describe(req.Header(), l.idOf(s))

	// The answer must begin in time. On a slow line it may then take as long as its messages are invisible.
	ctx, end := context.WithTimeout(ctx, client.PollTime+l.cfg.Timeout+p.Invisible)
	defer end()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	began, answered := time.Now(), l.unlessBusy(client.PollTime+l.cfg.Timeout, func() { cancel(client.ErrTimeout) })
	defer answered()
	stream, err := l.methods.receive.CallServerStream(ctx, req)
	if err != nil {
		return nil, l.failure(ctx, "ReceiveMessage", began, err)
	}
	defer stream.Close()
	var status *pb.Status
	stream.ResponseHeader() // waits for it
	arrived := time.Now()
	for stream.Receive() {
		answered()
		status = cmp.Or(stream.Msg().GetStatus(), status)
		if m := stream.Msg().GetMessage(); m != nil && len(got) < p.Limit {
			r, sys := client.Received{Record: toRecord(m, p.Topic), Arrived: arrived}, m.GetSystemProperties()
			r.Receipt, r.Record.PhyOffset = parseReceipt(sys.GetMessageId(), sys.GetReceiptHandle())
			got = append(got, r)
		}
	}
	switch {
	case stream.Err() != nil:
		return got, l.failure(ctx, "ReceiveMessage", began, stream.Err())
	case status.GetCode() == pb.Code_MESSAGE_NOT_FOUND:
		return got, nil
	}
	return got, l.refusal("ReceiveMessage", status)
}

// unlessBusy calls f after d, unless stop is called. It waits longer while so much arrives that the awaited answer may
// be behind it.
func (l *link) unlessBusy(d time.Duration, f func()) (stop func()) {
	var stopped atomic.Bool
	var look func(before int64)
	look = func(before int64) {
		switch now := l.traffic.bytes.Load(); {
		case stopped.Load():
		case now-before < busyLine:
			f()
		default:
			time.AfterFunc(l.cfg.Timeout, func() { look(now) })
		}
	}
	before := l.traffic.bytes.Load()
	first := time.AfterFunc(d, func() { look(before) })
	return func() {
		if !stopped.Swap(true) {
			first.Stop()
		}
	}
}

// Ack implements [client.Link].
func (l *link) Ack(ctx context.Context, s client.Session, topic string, all []client.Receipt) []error {
	errs := make([]error, 0, len(all))
	for some := range slices.Chunk(all, maxAcks) {
		errs = append(errs, l.ack(ctx, s, topic, some)...)
	}
	return errs
}

var errNoEntry = errors.New("the proxy has not said whether the message is acknowledged")

func (l *link) ack(ctx context.Context, s client.Session, topic string, all []client.Receipt) []error {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	req := &pb.AckMessageRequest{Group: l.resource(s.Group), Topic: l.resource(topic), Entries: make([]*pb.AckMessageEntry, len(all))}
	for i, r := range all {
		req.Entries[i] = &pb.AckMessageEntry{MessageId: r.MessageID, ReceiptHandle: r.Handle, LiteTopic: optional(r.LiteTopic)}
	}
	resp, err := call(ctx, l, l.methods.ack, l.idOf(s), req)
	if err == nil || resp == nil || len(resp.Msg.Entries) == 0 {
		return slices.Repeat([]error{err}, len(all))
	}
	byHandle := make(map[string]*pb.Status, len(all)) // the entries may be in another order
	for _, e := range resp.Msg.Entries {
		byHandle[e.GetReceiptHandle()] = e.GetStatus()
	}
	errs := make([]error, len(all))
	for i, r := range all {
		if errs[i] = errNoEntry; byHandle[r.Handle] != nil {
			errs[i] = l.refusal("AckMessage", byHandle[r.Handle])
		}
	}
	return errs
}

// Hide implements [client.Link].
func (l *link) Hide(ctx context.Context, s client.Session, topic string, r client.Receipt, d time.Duration, suspend bool) (client.Receipt, error) {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	resp, err := call(ctx, l, l.methods.hide, l.idOf(s), &pb.ChangeInvisibleDurationRequest{
		Group: l.resource(s.Group), Topic: l.resource(topic), MessageId: r.MessageID, ReceiptHandle: r.Handle,
		InvisibleDuration: durationpb.New(d), Suspend: &suspend, LiteTopic: optional(r.LiteTopic),
	})
	if err == nil {
		r, _ = parseReceipt(r.MessageID, repaired(cmp.Or(resp.Msg.ReceiptHandle, r.Handle)))
	}
	return r, err
}

// DeadLetter implements [client.Link].
func (l *link) DeadLetter(ctx context.Context, s client.Session, topic string, r client.Receipt, attempt int) error {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	_, err := call(ctx, l, l.methods.forward, l.idOf(s), &pb.ForwardMessageToDeadLetterQueueRequest{
		Group: l.resource(s.Group), Topic: l.resource(topic), MessageId: r.MessageID, ReceiptHandle: r.Handle,
		DeliveryAttempt: int32(attempt), MaxDeliveryAttempts: int32(attempt), LiteTopic: optional(r.LiteTopic),
	})
	return err
}

// optional returns nil for "".
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
