package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// transactionID locates a half message, so any proxy can end the transaction.
type transactionID struct {
	logOffset, queueOffset int64
	broker                 string
}

func (t transactionID) encode() string {
	return string(appendNumbers(nil, t.logOffset, t.queueOffset)) + t.broker
}

func parseTransactionID(text string) (t transactionID, err error) {
	if t.logOffset, t.queueOffset, t.broker = cutNumbers(text); t.broker == "" {
		return t, failf(pb.Code_INVALID_TRANSACTION_ID, "malformed transaction id %.64q", text)
	}
	return t, nil
}

func (s *session) endTransaction(ctx context.Context, req *pb.EndTransactionRequest, _ *pb.EndTransactionResponse) error {
	topic := req.GetTopic().GetName()
	id, err := parseTransactionID(req.TransactionId)
	if s.p.likeApache() {
		id, err = s.p.locate(topic, req.TransactionId)
	}
	if err := cmp.Or(checkTopic(topic), err); err != nil {
		return err
	}
	h := &wire.EndTransactionRequest{
		Group: topic, Topic: topic, BrokerName: id.broker, TranStateOffset: id.queueOffset, CommitLogOffset: id.logOffset,
		FromCheck: req.Source == pb.TransactionSource_SOURCE_SERVER_CHECK, MsgID: req.MessageId, TransactionID: req.MessageId,
	}
	switch req.Resolution {
	case pb.TransactionResolution_COMMIT:
		h.CommitOrRollback = wire.SysTranCommit
	case pb.TransactionResolution_ROLLBACK:
		h.CommitOrRollback = wire.SysTranRollback
	default:
		return nil // the broker will ask again
	}
	cmd := &wire.Command{Code: wire.ReqEndTransaction, Ext: h}
	if s.p.likeApache() {
		return s.tell(ctx, topic, id.broker, cmd)
	}
	_, err = s.call(ctx, topic, id.broker, cmd)
	return err
}

// publish makes brokers ask this stream about the transactions of a topic. The producer group is the topic.
func (st *stream) publish(ctx context.Context, topic string) error {
	if !st.s.mayPublish(topic) {
		return nil // the broker refuses its sends
	}
	if p := st.s.p; p.likeApache() && p.cfg.Apache.TypeOf(ctx, topic) != pb.MessageType_TRANSACTION.String() {
		return nil
	}
	if err := st.register(topic); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, client.DefaultAttemptTimeout)
	defer cancel()
	st.s.rt.EnsureKnownToMasters(ctx, topic)
	return nil
}

func (s *session) mayPublish(topic string) bool {
	if s.p.cfg.MayPublish == nil {
		return true
	}
	var user string
	if s.key.signer != nil {
		user, _, _ = s.key.signer.Sign()
	}
	return s.p.cfg.MayPublish(user, topic)
}

func (st *stream) register(topic string) error {
	st.registering.Take()
	defer st.registering.Release()
	if st.producers[topic] != nil || st.tasks.Context().Err() != nil {
		return nil
	}
	if st.s.share.exhausted() {
		return errQuota
	}
	st.s.share.add(entryCost)
	st.producers[topic] = st.s.rt.RegisterProducer(topic, client.ProducerHooks{
		CheckTransaction: func(addr string, f *wire.Frame) { st.queueCheck(check{topic, addr, f}) },
	})
	return nil
}

// check is a broker's question about a transaction.
type check struct {
	topic, addr string
	frame       *wire.Frame
}

// Limits of the checks that wait for a client.
const (
	maxChecks     = 1024
	maxCheckBytes = 4 * maxBody
)

func (st *stream) queueCheck(c check) {
	size := int64(max(len(c.frame.Body), maxCheckBytes/maxChecks))
	if st.checkBytes.Add(size) > maxCheckBytes {
		st.checkBytes.Add(-size)
		st.s.log.Warn("gRPC producer is too slow for transaction checks, the broker will ask again", "client", st.s.key.id)
		return
	}
	st.tasks.Go(func(ctx context.Context) {
		defer st.checkBytes.Add(-size)
		err := st.sendFunc(ctx, func() (*pb.TelemetryCommand, error) { return st.s.checkCommand(ctx, c) })
		if err != nil && ctx.Err() == nil {
			st.s.log.Warn("transaction check not passed on", "client", st.s.key.id, "topic", c.topic, "err", err)
		}
	})
}

func (s *session) checkCommand(ctx context.Context, c check) (*pb.TelemetryCommand, error) {
	if !s.mayPublish(c.topic) {
		return nil, errors.New("its user may no longer send to the topic")
	}
	var h wire.CheckTransactionRequest
	if err := h.DecodeExt(c.frame); err != nil {
		return nil, err
	}
	id := transactionID{h.CommitLogOffset, h.TranStateOffset, cmp.Or(s.brokerAt(ctx, c.topic, c.addr), h.BrokerName)}
	if id.broker == "" {
		return nil, fmt.Errorf("%s is not a master of the topic", c.addr)
	}
	m, err := s.p.decodeMessage(c.frame.Body)
	if err != nil {
		return nil, err
	}
	m.Topic.Name = c.topic
	text := id.encode()
	if s.p.likeApache() {
		text = s.p.remember(c.topic, m.SystemProperties.MessageId, text)
	}
	return &pb.TelemetryCommand{Command: &pb.TelemetryCommand_RecoverOrphanedTransactionCommand{
		RecoverOrphanedTransactionCommand: &pb.RecoverOrphanedTransactionCommand{Message: m, TransactionId: text},
	}}, nil
}

// brokerAt returns the name of the master at the other end of a connection, or "".
func (s *session) brokerAt(ctx context.Context, topic, remote string) string {
	if route, ok := s.rt.CachedRoute(topic); ok {
		for name, b := range route.Brokers {
			if c := s.rt.Connected(ctx, b.Master()); c != nil && c.Remote() == remote {
				return name
			}
		}
	}
	return ""
}
